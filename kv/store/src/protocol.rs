//! The encoding of requests, replies and errors. This layer must not depend on the store.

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
