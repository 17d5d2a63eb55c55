//! Messages between Raft nodes, log entries, and their encoding. This crate has types only;
//! decisions belong to `states` and `servers`.
//!
//! In reading order:
//! - [`ids`]: the numbers, each a type of its own;
//! - [`level`]: versions of the rules by which entries are applied;
//! - [`membership`]: the members of the cluster; [`roles`]: which of them are witnesses or standbys;
//! - [`entry`]: log entries and the commands in them;
//! - [`message`]: Raft's own messages;
//! - [`envelope`]: contents of a frame: Raft's messages, and those between the servers;
//! - [`snapshot`]: snapshots, which replace a part of the log;
//! - [`wire`]: encoding in MessagePack (specified in `docs/internals/wire.md`);
//! - [`frame`]: the header, which is checked before the body is decoded;
//! - [`error`]: the error of decoding.

#![cfg_attr(docsrs, doc(hidden))] // an internal of `raft-library`

pub mod entry;
pub mod envelope;
pub mod error;
pub mod frame;
pub mod health;
pub mod ids;
pub mod kind;
pub mod level;
pub mod membership;
pub mod message;
pub mod roles;
pub mod snapshot;
pub mod wire;

pub use entry::{Entry, Item, Origin, Payload, split_origin};
pub use envelope::{
    Content, Envelope, Forward, ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart,
    Introduction, NotAppended, Operation, Recognition, is_repeatable,
};
pub use error::DecodeError;
pub use ids::{
    Boot, ClusterId, CommandNumber, GroupId, LogIndex, LogPosition, LogTime, NodeId, Round,
    SessionId, Term,
};
pub use kind::{NodeKind, Roster};
pub use level::Level;
pub use membership::{Contact, LONGEST_LEASE, Learner, Membership};
pub use message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, Heartbeat, HeartbeatReply, LentEntries,
    Message, PreVote, PreVoteReply, Recovering, RequestVote, RequestVoteReply, SnapshotReply,
    Stamped, TermStart, Trust, WrongClock,
};
pub use roles::{Budget, Roles};
pub use snapshot::{Fence, SnapshotMeta, SnapshotPart, SnapshotPartReply};
