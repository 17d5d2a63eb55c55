//! What a key can hold. A new type is a file with the two traits of [`traits`], and a line in
//! [`value`].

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
