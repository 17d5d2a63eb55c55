//! Requests, replies and errors as bytes. Must never know of a store.

pub mod arguments;
pub mod categories;
pub mod deferral;
pub mod error;
pub mod glob;
pub mod key_uses;
pub mod keys;
pub mod limits;
pub mod numbers;
pub mod reply;
pub mod scope;
pub mod scores;
pub mod user_id;
