//! The Raft consensus algorithm, as a deterministic function: *(state, input, now) → (state,
//! effects)*.
//!
//! The caller, which these comments call the *server*, owns one [`Raft`]. It consists of a
//! [`State`] (the current role) and a [`Replica`] (the term, the log and all other state that
//! outlives a role). The server drives it in *turns*. In each turn it passes in a batch of
//! [`Input`]s, one by one, ends the turn, and executes the returned [`Effects`] in the order of
//! their fields. This crate reads no clock, disk or socket, gets random numbers only from its
//! seeded generator, and logs nothing. Its handlers cannot fail.
//!
//! # The protocol
//!
//! All nodes start as followers. A follower that does not hear from a leader for an election
//! timeout asks the other voters whether they would vote for it ([`PreCandidate`]). Only if a
//! majority would does it start a new term, vote for itself and request votes ([`Candidate`]). With
//! the votes of a majority it becomes the leader ([`Leader`]); its own vote counts once it is
//! durable. The leader appends a no-op entry and replicates its log. An entry of the leader's own
//! term is committed when a majority has persisted it, and so are all entries before it. A message
//! with a higher term makes its receiver a follower in that term. A leader that does not hear from
//! a quorum for an election timeout steps down, and a node that has recently heard from a leader
//! refuses to vote.
//!
//! A follower that loses the connection to its leader does not wait for the election timeout. It
//! takes the disconnect as a *hint* that the leader has failed, and sends a few rounds of pre-votes
//! in quick succession. The followers do so one after the other. If no majority grants the
//! pre-vote, the node goes back to following. Nodes that still hear from the leader refuse, so a
//! connection that only one follower has lost changes nothing.
//!
//! A node cannot run turns while its state machine is busy. If that takes long, the server
//! repeatedly sends a keep-alive message on its behalf ([`State::keep_alive_message`]), so that followers
//! do not start an election and the leader does not step down.
//!
//! Log compaction discards entries that a snapshot of the state machine covers. A follower that
//! needs discarded entries gets the snapshot instead, and acknowledges it as it acknowledges
//! entries (paper, section 7).
//!
//! Votes and acknowledgements are sent only after the data that they depend on is durable. Such
//! messages are called *promises*. Heartbeat replies are sent immediately, because they only prove
//! that a node was running in that term.
//!
//! A node whose disk was lost, or restored from an older copy, may have lost votes and entries that
//! it had acknowledged. Such a node is *recovering*: it replicates the log, but counts towards no
//! quorum until it has everything that it could have acknowledged. From level 11 on (the *level* is
//! the cluster's version of the rules for applying entries), its earlier data directories are
//! *fenced*: their votes and acknowledgements never count again.
//!
//! # In reading order
//!
//! - [`state`]: the entry point for all inputs, and the rules common to all roles.
//! - [`follower`], [`pre_candidate`], [`candidate`], [`leader`]: the roles.
//! - `voting`: granting and counting votes.
//! - [`replica`]: the state that all roles share.
//! - [`raft`]: the role and the replica together, as the server uses them.
//! - [`log`], [`quorum`]: the Raft log, and majority calculations.
//! - [`input`], [`effects`]: the interface to the server.
//! - [`config`], [`time`], [`random`]: settings and basic types.
//!
//! These modules follow the Raft paper and Ongaro's thesis. The rules that this project adds are in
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
pub use leader::{Leader, PeerObservations};
pub use log::{DiskReadRange, EvictedEntries, Log};
pub use pre_candidate::PreCandidate;
pub use raft::Raft;
pub use replica::Replica;
pub use state::State;
pub use time::{Micros, Time, WallTime};
