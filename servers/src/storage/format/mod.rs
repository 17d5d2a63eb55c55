//! The formats on disk, each in a file. A second version of a format belongs beside the first.

pub mod excerpt;
#[doc(hidden)]
pub mod record;
pub(crate) mod segment;
pub mod snapshot;
