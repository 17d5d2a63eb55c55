//! The formats on disk, each in a file. A second version of a format belongs beside the first.

pub mod excerpt;
pub mod record;
pub(crate) mod segment;
pub mod snapshot;
