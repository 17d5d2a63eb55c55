//! Log entries and the commands in them. A command's bytes are opaque here: only the state machine
//! interprets them.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    Boot, CommandNumber, Level, LogPosition, LogTime, MemberRoles, Membership, NodeId, SessionId,
};

/// One entry of the replicated log (paper, Figure 2 and section 5.3).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    /// The entry's index and term.
    pub position: LogPosition,
    /// The leader's log time (the replicated clock) when it created the entry.
    pub time: LogTime,
    /// The entry's content.
    pub payload: Payload,
}

/// The content of a log entry. Variants are encoded as numbers on the wire and on disk. A node that
/// finds an unknown variant in its log halts, and never skips the entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Payload {
    /// No-op: the entry with which a leader starts its term (paper, section 8), or one that only
    /// advances the log time.
    NoOp,
    /// Commands for the state machine: a batch from one client connection, in order. The `Arc`
    /// avoids copying the entry for each follower and for the disk.
    Batch(Arc<[Item]>),
    /// Raises the cluster's feature level. Later entries are applied by the rules of the new level.
    RaiseLevel(Level),
    /// Records the median of the nodes' wall clocks at this entry's log time, in microseconds since
    /// the UNIX epoch, so that log time can be mapped to the time of day. Requires
    /// [`Level::NINTH`].
    WallClock(u64),
    /// A membership change. It takes effect on a node as soon as it is in that node's log, whether
    /// committed or not. Requires [`Level::NINTH`].
    Members(Arc<Membership>),
    /// Invalidates all earlier data directories of a member that has lost data, so that their votes
    /// and acknowledgements no longer count. The entry's index becomes the *generation* of the
    /// member's new directory. It takes effect on a node as soon as it is in that node's log,
    /// whether committed or not. Requires [`Level::ELEVENTH`].
    Fence {
        /// The member whose earlier data directories are invalidated.
        node: NodeId,
        /// Whether the member came back with an empty data directory.
        directory_was_empty: bool,
    },
    /// Replaces the record of which members are witnesses or standbys. Requires [`Level::TWELFTH`].
    Roles(Arc<MemberRoles>),
}

/// One element of a batch in a log entry: a command, a session operation, or metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Item {
    /// A command for the state machine, as its client sent it.
    Command(Bytes),
    /// A command within a client session. It takes effect at most once, even if the log contains it
    /// several times.
    SessionCommand {
        /// The session that the command belongs to.
        session: SessionId,
        /// The command's sequence number within the session.
        number: CommandNumber,
        /// The command for the state machine.
        command: Bytes,
    },
    /// Opens a client session. The session's id is this item's revision, a unique number derived
    /// from the entry's index and the item's position in the batch.
    OpenSession,
    /// Asks whether an earlier command of a session was applied. If it was not, its sequence number
    /// is retired, so that a delayed copy can never be applied.
    QueryOutcome {
        /// The session that the command belongs to.
        session: SessionId,
        /// The sequence number of the command in question.
        number: CommandNumber,
    },
    /// Closes a client session.
    CloseSession(SessionId),
    /// Identifies the batch for deduplication, and must be its first item. A batch that is retried
    /// with a new leader may be in the log several times, but takes effect only once. Requires
    /// [`Level::NINTH`].
    Origin(BatchOrigin),
    /// Raises the version of the application that embeds this library. It is the only item in its
    /// batch. Requires [`Level::ELEVENTH`].
    RaiseApplicationVersion(u32),
}

/// Identifies a client's batch for deduplication. The node, incarnation and batch number are the
/// same in every retry of the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchOrigin {
    /// The node whose client sent the batch.
    pub node: NodeId,
    /// The incarnation (process lifetime) of the node that received the batch from its client.
    pub incarnation: Boot,
    /// The originating node's sequence number for the batch, unique within one incarnation.
    pub batch_number: u64,
    /// The originating node's low-water mark when it sent this copy: the lowest batch number for
    /// which a client was still waiting. Once this is applied, lower-numbered batches are ignored.
    pub lowest_pending_batch: u64,
    /// Number of earlier entries that the leader had not applied when it appended this copy. Zero
    /// below [`Level::FIFTEENTH`].
    pub entries_ahead: u64,
}

/// The size in bytes that a [`BatchOrigin`] counts towards size limits.
const ORIGIN_BYTES: usize = 32;

/// The size in bytes of a session id plus a command's sequence number.
pub(crate) const SESSION_HEADER_BYTES: usize = 16;

impl Payload {
    /// Returns the approximate size in bytes of the commands, membership or roles, for size limits.
    /// The overhead of encoding commands is not counted.
    pub fn size(&self) -> usize {
        match self {
            Payload::NoOp
            | Payload::RaiseLevel(_)
            | Payload::WallClock(_)
            | Payload::Fence { .. } => 0,
            Payload::Members(members) => members.size(),
            Payload::Roles(roles) => roles.size(),
            Payload::Batch(items) => items.iter().map(Item::size).sum(),
        }
    }
}

impl Item {
    /// Returns the item's size in bytes, including any session id and sequence number.
    pub fn size(&self) -> usize {
        match self {
            Item::Command(command) => command.len(),
            Item::SessionCommand { command, .. } => SESSION_HEADER_BYTES + command.len(),
            Item::OpenSession | Item::QueryOutcome { .. } | Item::CloseSession(_) => {
                SESSION_HEADER_BYTES
            }
            Item::Origin(_) => ORIGIN_BYTES,
            Item::RaiseApplicationVersion(_) => size_of::<u32>(),
        }
    }

    /// Returns the state machine command that this item carries, if any.
    pub fn command(&self) -> Option<&Bytes> {
        match self {
            Item::Command(command) | Item::SessionCommand { command, .. } => Some(command),
            Item::OpenSession
            | Item::QueryOutcome { .. }
            | Item::CloseSession(_)
            | Item::Origin(_)
            | Item::RaiseApplicationVersion(_) => None,
        }
    }
}

/// Splits a batch into its leading [`BatchOrigin`], if it has one, and the remaining items, which
/// correspond to the client's operations.
pub fn split_origin(items: &[Item]) -> (Option<&BatchOrigin>, &[Item]) {
    match items {
        [Item::Origin(origin), rest @ ..] => (Some(origin), rest),
        all => (None, all),
    }
}

impl Entry {
    /// Returns the entry's approximate size in bytes, in memory and on the wire, for size limits.
    pub fn size(&self) -> usize {
        32 + self.payload.size()
    }
}
