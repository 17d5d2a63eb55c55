//! Messages between Raft nodes, log entries, and their encoding. This crate has types only;
//! decisions belong to `states` and `servers`.
//!
//! In reading order:
//! - [`ids`]: newtypes for ids, terms, indexes and times;
//! - [`level`]: feature levels, the versions of the rules by which entries are applied;
//! - [`membership`]: the voters and learners of the cluster;
//! - [`kind`] and [`roles`]: witnesses (voters without a state machine) and standbys (learners at a
//!   second site);
//! - [`entry`]: log entries and the commands in them;
//! - [`message`]: the messages of the Raft protocol;
//! - [`envelope`]: all messages between nodes, including those that are handled outside Raft;
//! - [`snapshot`]: snapshot metadata and transfer;
//! - [`health`]: the reports by which nodes compare their data;
//! - [`outcomes`] and [`digests`]: what an application's entries have produced;
//! - [`wire`]: the MessagePack encoding (specified in `docs/internals/wire.md`);
//! - [`frame`]: the packet format, whose header is validated before the body is decoded;
//! - [`error`]: decoding errors.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod digests;
pub mod entry;
pub mod envelope;
pub mod error;
pub mod frame;
pub mod health;
pub mod ids;
pub mod kind;
pub mod level;
pub mod link_trials;
pub mod membership;
pub mod message;
pub mod outcomes;
pub mod roles;
pub mod sites;
pub mod snapshot;
pub mod wire;

pub use entry::{BatchOrigin, Entry, Item, Payload, split_origin};
pub use envelope::{
    Content, Envelope, Forward, ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart,
    HandshakeReply, HandshakeRequest, NotAppended, Operation, is_safe_to_retry,
};
pub use error::DecodeError;
pub use ids::{
    Boot, ClusterId, CommandNumber, GroupId, LogIndex, LogPosition, LogTime, NodeId, Round,
    SessionId, Term, hash_words,
};
pub use kind::{MembersByKind, NodeKind};
pub use level::Level;
pub use membership::{Contact, Learner, MAX_LEASE_MICROS, Membership};
pub use message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Heartbeat, HeartbeatReply, LentEntries,
    Message, PreVote, PreVoteReply, RecoveringReply, ReplyWithGeneration, RequestVote,
    RequestVoteReply, SnapshotReply, TermStart, Trust, WrongClock,
};
pub use roles::{Mandate, MemberRoles, Supersession, WitnessDiskBudget};
pub use sites::{Sites, site_votes, with_absent_hosts};
pub use snapshot::{FenceRecord, SnapshotMeta, SnapshotPart, SnapshotPartReply};
