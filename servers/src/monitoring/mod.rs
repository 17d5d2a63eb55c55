//! What a node shows to operators and clients. Must never influence a decision of the protocol.
//!
//! - [`published`]: the node's status, and all else that other threads may read;
//! - [`warnings`]: lasting problems; `decision_warnings`: log lines for single Raft decisions;
//! - [`election_history`]: why a node leads, or why none does;
//! - [`failure_detector`]: which members are down, for clients that choose a node;
//! - [`observer`]: messages and latencies, for the live page and `raft doctor`.

pub mod decision_warnings;
pub mod election_history;
pub mod failure_detector;
pub mod observer;
pub mod published;
pub mod warnings;
