//! One Raft group on one node. Synchronous: no threads, sockets, clocks or files. A driver passes
//! in events and the time, and does what the outbox says.
//!
//! The [`server`] holds the Raft core (the `states` crate) and a number of parts. A part does not
//! know the server: it is given a `view` of the cluster and what else it must read, and returns
//! what is to be done, or adds that to the outbox. These make a replicated state machine:
//! - [`requests`]: clients' requests on their way to the log or to the leader;
//! - [`admission`]: how many writes may enter the log;
//! - [`apply`]: committed entries on their way to the state machine;
//! - [`snapshots`]: when to take one, receiving and sending;
//! - [`admin`]: requests for leadership transfers, membership changes and upgrades.
//!
//! These protect it:
//! - [`integrity`]: whether this node's data can be trusted;
//! - [`health`]: which members are healthy;
//! - [`leadership`]: which voter should lead;
//! - [`outcomes`] and [`deploys`]: whether an application's program reproduces what was
//!   acknowledged, and what a node does if it does not.
//!
//! The rest is the server's interface: [`api`] for clients, and the [`outbox`] for the driver, with
//! tasks for the [`background`] worker. `peers` tracks what incoming frames reveal about the other
//! nodes, and [`trace`] logs each input and message.

pub mod admin;
pub mod admission;
pub mod api;
pub mod apply;
pub mod background;
pub mod deploys;
pub mod health;
pub mod integrity;
pub mod leadership;
pub mod outbox;
pub mod outcomes;
pub mod peers;
pub mod requests;
pub mod server;
mod settings;
pub mod snapshots;
pub mod trace;
pub(crate) mod view;

pub use server::status;
