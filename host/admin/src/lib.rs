//! The administration of a node with any state machine, by the `RAFT.*` commands. The Redis server
//! answers them at its port for clients, an embedded node at its administrative port. Must never
//! interpret a machine's data, and never hold credentials for the whole process.
//!
//! The package has three layers, and each uses only those before it:
//!
//! - [`protocol`]: the requests and replies;
//! - [`client`]: the [`Dialer`], which sends commands to nodes;
//! - [`server`]: [`Admin`], which executes them, and the small servers for RESP and HTTP.
//!
//! [`backup_file`] creates the file of a backup, for a node or for the program.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod backup_file;
pub mod client;
mod os;
pub mod protocol;
pub mod server;

pub use client::dialer::{Dialer, Unanswered};
pub use protocol::resp::Reply;
pub use server::forwarding::Caller;
pub use server::frontend::{Forwarding, Frontend, NotCaughtUp};
pub use server::node::{Admin, AdminSettings, Certificates, Present};
