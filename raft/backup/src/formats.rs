//! The content of a backup, and the files of an archive. `docs/internals/design.md` describes them.

pub(crate) mod catalog;
mod chunk_copy;
pub mod content;
pub(crate) mod damage;
pub mod digest;
pub(crate) mod full_backups;
pub(crate) mod head;
pub(crate) mod header;
pub mod partial_copy;
pub(crate) mod partial_imports;
pub(crate) mod pieces;
pub mod timeline;
