//! Users, and what each may do (docs/security.md). They are replicated state. A node checks a
//! client's password, and states the user in the scope of each request; the store checks the user's
//! permissions at the request's place in the log. Must never see a plain password.
//!
//! - [`rule`]: the words of `ACL SETUSER`; `permissions`: to commands, keys and channels; [`user`]:
//!   one user;
//! - `registry`: all users; `checks`: whether a request is executed;
//! - [`node_passwords`]: whether the password in each node's settings is required, or revoked;
//! - [`mirror`]: the users as a node's server knows them; [`owner`]: whose reply a session keeps.

pub(crate) mod checks;
pub mod mirror;
pub mod node_passwords;
pub mod owner;
mod permissions;
pub(crate) mod registry;
pub mod rule;
pub mod user;

pub use checks::{AccessRequest, Refusal};
pub use permissions::Permissions;
pub use registry::{DEFAULT_NAME, Users};

pub use crate::protocol::user_id::UserId;
