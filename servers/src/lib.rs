//! One node around the Raft core (crate `states`) and a user's state [`machine`].
//!
//! The modules are layers. Each uses only those that are listed before it:
//! - [`histogram`]: counts durations;
//! - [`os`]: clocks, panics, and what differs between Linux and macOS;
//! - [`net`]: names, addresses and ports, for peers and clients;
//! - [`transport`]: frames between nodes;
//! - [`storage`]: the log, snapshots and the node's identity on disk;
//! - [`group`]: the server of one Raft group. Synchronous, so that the simulator runs the same code
//!   on virtual time;
//! - [`lifecycle`]: when a node bootstraps, joins, starts, and quarantines its files;
//! - [`peers`]: who the other nodes are, and which of their frames may pass;
//! - [`background`]: the worker for slow tasks, such as writing a snapshot;
//! - [`monitoring`]: warnings, and what else a node shows to operators and clients;
//! - [`node`]: all of this as one process, with its event loop and its queue for requests.
//!
//! To follow a request, begin with [`group::server`] and [`node::driver`].

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod background;
pub mod group;
pub mod histogram;
pub mod lifecycle;
pub mod monitoring;
pub mod net;
pub mod node;
pub mod os;
pub mod peers;
pub mod storage;
pub mod transport;

pub use machine;
