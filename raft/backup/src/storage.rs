//! Stores and reads files in a local directory or through rclone, without interpreting them.

pub mod place;
pub(crate) mod temporary;
