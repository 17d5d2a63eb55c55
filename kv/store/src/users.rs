//! Users, and what each may do (docs/security.md). They are replicated state. A node checks a
//! client's password, and states the user in the scope of each request; the store checks the user's
//! permissions at the request's place in the log. Must never see a plain password.
//!
//! - [`rule`]: the words of `ACL SETUSER`; `permissions`: to commands, keys and channels; [`user`]:
//!   one user;
//! - `registry`: all users; `checks`: whether a request is executed;
//! - [`access_policy`]: the nodes' password, protected mode and TLS; [`node_passwords`]: what level
//!   14 records instead;
//! - [`mirror`]: the users as a node's server knows them; [`owner`]: whose reply a session keeps.

pub mod access_policy;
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

pub use crate::protocol::user_id::{PasswordTag, UserId};
