//! The types of values. To add one, implement both traits of [`traits`] in a new file, and list it
//! in [`value`].

pub mod collection;
pub mod decoder;
pub mod expiring_hash;
pub mod export_target;
pub mod listpack;
pub mod packed;
pub mod rdb;
pub mod stream;
pub mod string;
pub mod traits;
pub mod value;
