//! The rules of Raft, as a function: *(state, input, now) → (state, effects)*.
//!
//! A server has one [`Raft`], which consists of a [`State`] and a [`Replica`]. In each turn the
//! server passes in everything that has happened, input by input, ends the turn, and does what the
//! returned [`Effects`] ask, field by field. This crate reads no clock, disk or socket, gets random
//! numbers only from its seeded generator, and logs nothing. Its handlers cannot fail.
//!
//! # The protocol
//!
//! All nodes start as followers. A follower that hears no leader for an election timeout asks the
//! others whether they would vote for it ([`PreCandidate`]). Only if a majority would, it starts a
//! new term, votes for itself and asks for votes ([`Candidate`]). With the votes of a majority, its
//! own included once that is durable, it becomes the leader ([`Leader`]). The leader appends a
//! no-op entry and replicates its log. An entry of its own term is committed when a majority has it
//! durably, and so are all entries before it. A message of a higher term makes its receiver a
//! follower of that term. A leader that hears no quorum for an election timeout steps down, and a
//! node that hears a leader takes no part in elections.
//!
//! A follower that lost the connection to its leader need not wait so long. It asks a few times in
//! quick succession whether it would be elected; the followers do so one after the other. If no
//! majority would vote for it, it remains a follower as before. Nodes that hear the leader refuse,
//! so a connection that only one follower has lost changes nothing.
//!
//! A node whose state machine is busy for long has no turns. Its server then repeats a *sign of
//! life* for it ([`State::sign_of_life`]), which puts off elections and stepping down.
//!
//! The log can forget what a snapshot of the state machine covers. A follower that needs the
//! forgotten entries gets the snapshot instead, and acknowledges it as it acknowledges entries
//! (paper, section 7).
//!
//! Votes and acknowledgements are *promises*: they are sent when the data that they depend on is
//! durable. Replies to heartbeats are not: they only prove that a node was running in that term.
//!
//! A node that may have forgotten what it promised, because its disk was lost or is an older copy,
//! follows without counting, until it has everything that it could have promised. From level 11
//! on, its earlier data directories never count again.
//!
//! # In reading order
//!
//! [`state`] (the only way into the rules) · [`follower`] · [`pre_candidate`] · [`candidate`] ·
//! [`leader`] · `voting` (elections, for all roles) · [`replica`] (facts that do not depend on the
//! role) · [`raft`] (both together) · [`log`] · [`quorum`] · [`input`], [`effects`] · [`config`],
//! [`time`], [`random`].
//!
//! These follow the paper and Ongaro's thesis. The rules that this project adds are in
//! [`extensions`].

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`
#![warn(clippy::wildcard_enum_match_arm)] // so that no new variant is handled by accident

pub mod candidate;
pub mod config;
pub mod effects;
pub mod extensions;
pub mod follower;
pub mod input;
pub mod leader;
pub mod log;
pub mod pre_candidate;
pub mod quorum;
pub mod raft;
pub mod random;
pub mod replica;
pub mod state;
pub mod time;
mod voting;

pub use candidate::Candidate;
pub use config::Config;
pub use effects::{Decision, Effects, Fetch, HardState, Refusal, Role, Write};
pub use follower::Follower;
pub use input::{Answer, Input, RequestId, Space, WriteId};
pub use leader::{Leader, Observations};
pub use log::{EvictedEntries, Log, Piece};
pub use pre_candidate::PreCandidate;
pub use raft::Raft;
pub use replica::Replica;
pub use state::State;
pub use time::{Micros, Time, WallTime};
