//! Extensions to Raft that are in neither the paper nor the thesis. The leader's side of them is in
//! `leader/extensions`. The core algorithm calls them through the few functions in `hooks`.
//!
//! Raft assumes that a disk keeps everything that was synced. These modules handle disks that do
//! not:
//! - [`recovering`]: a node that has lost data counts towards no quorum until it has caught up;
//! - `fencing`: a data directory that was replaced never counts towards a quorum again;
//! - `truncated_tail`: a node that truncated a torn write at startup briefly withholds its vote;
//! - `log_conflict`: a node halts if a leader has committed entries that conflict with its own.
//!
//! These add features:
//! - [`witness`]: a voter without a state machine, which keeps only the entries that a data node
//!   still lacks;
//! - `leader_clock`: remembers the leader's time, so that the next leader can continue it;
//! - `fitness`: delays the elections of a node that would be a poor leader.
//!
//! These only shorten waits:
//! - `fast_election`: starts an election early when the connection to the leader is lost;
//! - `peer_catch_up`: a node whose log is too far behind to be elected gets the entries from the voters;
//! - [`read_pacing`]: decides how many read confirmations may be in flight at once.

pub(crate) mod fast_election;
pub(crate) mod fencing;
pub(crate) mod fitness;
mod hooks;
pub(crate) mod leader_clock;
pub(crate) mod log_conflict;
pub(crate) mod peer_catch_up;
pub mod read_pacing;
pub mod recovering;
pub(crate) mod truncated_tail;
pub mod witness;

pub(crate) use hooks::{has_election_timer, may_compact, on_heartbeat, on_new_term};
