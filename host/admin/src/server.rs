//! The server side of the `RAFT.*` commands. [`Admin`](node::Admin) represents a running node.
//! [`Admin::dispatch`](node::Admin::dispatch) routes its commands, and the other modules implement
//! them, its metrics and its probes.

mod archives;
pub mod audit;
pub mod backup;
pub mod commands;
mod embedded;
mod embedded_requests;
pub(crate) mod forwarding;
pub(crate) mod frontend;
mod health;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "http")]
pub mod http_server;
pub mod metrics;
pub(crate) mod node;
pub mod record;
pub mod resp_server;
mod standby;
pub mod takeover;
mod witness;
