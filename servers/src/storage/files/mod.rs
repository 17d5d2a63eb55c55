//! The files of a data directory. No other module of this crate touches real files, except
//! [`outgoing`](crate::net::ephemeral_ports), which reads the system's settings.
//!
//! In reading order: [`disk`], the operations that the log needs, which the simulator provides,
//! too; `directory_disk`, the real implementation, and its parts `directory`, `lock`, `in_place`,
//! `direct_io` and `preallocation`; [`standalone_file`], a file outside of the directory; `quarantine` and
//! `unquarantine`, emptying the directory and undoing that; [`machine`], the directories of a state
//! machine on disk; [`outcome_file`], the results of an application's entries.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "files are touched here")]

pub(crate) mod direct_io;
pub(crate) mod directory;
pub(crate) mod directory_disk;
pub mod disk;
pub(crate) mod in_place;
pub(crate) mod lock;
pub mod machine;
pub mod outcome_file;
pub(crate) mod preallocation;
pub(super) mod quarantine;
pub mod standalone_file;
pub(super) mod unquarantine;
