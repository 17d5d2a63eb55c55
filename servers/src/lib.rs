//! One node around the rules of Raft (crate `states`).
//!
//! In reading order:
//! - [`machine`]: the state machine that a user provides;
//! - [`group`]: one Raft group: server, requests, sessions and snapshots. Synchronous, so that the
//!   simulator runs the same code on virtual time;
//! - [`disk_machine`]: state machines that keep their state in files;
//! - [`lifecycle`]: when a node bootstraps, joins, starts, and quarantines its files;
//! - [`node`]: one process: threads, timers, the queue for requests, and warnings;
//! - [`storage`]: the log, snapshots and the node's identity on disk;
//! - [`transport`]: frames between nodes;
//! - [`net`]: names, addresses and ports, for peers and clients;
//! - [`os`]: what differs between Linux and macOS.

pub mod disk_machine;
pub mod group;
#[doc(hidden)]
pub mod histogram;
pub mod lifecycle;
pub mod net;
pub mod node;
pub mod os;
pub mod panics;
pub mod storage;
pub mod transport;

pub use machine;
