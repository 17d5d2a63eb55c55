//! Rules that neither the paper nor the thesis has. The leader's part of them is in
//! `leader/extensions`. The paper's algorithm reaches them through the few calls in `hooks`.
//!
//! Raft assumes that a disk keeps what was synced. These rules handle disks that do not:
//! - [`recovering`]: a node that has lost its data counts for no quorum until it has caught up;
//! - `fencing`: a data directory that was replaced never counts again;
//! - `cut_tail`: elections after a torn write;
//! - `contradiction`: a node halts if a leader contradicts its committed entries.
//!
//! A [`witness`] is a voter that keeps only the entries which a data node still lacks.
//! `leader_clock` remembers the leader's time, and `fitness` delays the elections of a node that
//! would be a poor leader.
//!
//! These only shorten waits:
//! - `fast_election`: elections after a hint that the leader is gone;
//! - `lending`: a node that only lacks entries to be elected gets them from the voters;
//! - [`pacing`]: how many confirmations for reads may be under way.

pub(crate) mod contradiction;
pub(crate) mod cut_tail;
pub(crate) mod fast_election;
pub(crate) mod fencing;
pub(crate) mod fitness;
mod hooks;
pub(crate) mod leader_clock;
pub(crate) mod lending;
pub mod pacing;
pub mod recovering;
pub mod witness;

pub(crate) use hooks::{has_election_timer, may_compact, on_heartbeat, on_new_term};
