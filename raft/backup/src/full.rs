//! Takes a full backup of a running cluster, compares it with the data of the other nodes, and
//! writes it to a file or a storage location.

pub mod comparison;
pub(crate) mod download;
pub mod existing;
pub mod file;
mod rdb;
pub mod scheduled;
