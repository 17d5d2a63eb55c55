//! Contents of a frame: Raft messages, and messages between the servers themselves.

use bytes::Bytes;

use crate::entry::SESSION_BYTES;
use crate::health::Health;
use crate::{
    Boot, CommandNumber, Entry, GroupId, LogIndex, LogPosition, LogTime, Message, SessionId,
    SnapshotPart, SnapshotPartReply, Term,
};

/// A message to one consensus group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The receiving group.
    pub group: GroupId,
    /// The message.
    pub content: Content,
}

/// A message between two nodes. Only `Raft` reaches the consensus rules (crate `states`); the
/// servers handle the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Content {
    /// A Raft message.
    Raft {
        /// The sender's term when its handler made the message.
        term: Term,
        /// The message.
        message: Message,
    },
    /// A client's batch, forwarded to the leader.
    Forward(Forward),
    /// Result of a forwarded batch.
    ForwardReply(ForwardReply),
    /// A part of a long result of a forwarded batch.
    ForwardReplyPart(ForwardReplyPart),
    /// Acknowledges parts of a long result.
    ForwardReplyAck(ForwardReplyAck),
    /// A part of a snapshot, for a follower that needs entries which the leader's log does not hold
    /// any more.
    SnapshotPart(SnapshotPart),
    /// Acknowledges parts of a snapshot.
    SnapshotPartReply(SnapshotPartReply),
    /// A node tells another one which of its starts its data directory knows. Exists from
    /// [`Level::NINTH`](crate::Level::NINTH) on, like the answer.
    Introduction(Introduction),
    /// Answers an introduction, when the present start of the other node is remembered durably.
    /// Also answers a frame that was dropped because a later start is known, and silent.
    Recognition(Recognition),
    /// The sender's log is committed, and durable on its disk, up to here. Exists from
    /// [`Level::NINTH`](crate::Level::NINTH) on.
    Kept(LogPosition),
    /// A follower is fit to lead, and tells its leader this priority. With `u64::MAX`, a person has
    /// asked it for another leader. Exists from [`Level::TENTH`](crate::Level::TENTH) on.
    Offer(u64),
    /// The sender's digests. Exists from [`Level::TENTH`](crate::Level::TENTH) on.
    Health(Health),
    /// A follower asks its leader how far the nodes hold the log. Exists from
    /// [`Level::TENTH`](crate::Level::TENTH) on, like the answer.
    AskHeld,
    /// For the leader and each data node that it hears: up to where the committed log is on its disk.
    Held(Vec<LogIndex>),
}

/// The newest starts of a node that its data directory knows, and where to answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Introduction {
    /// The starts, in order; the present one is the last.
    pub starts: Vec<Boot>,
    /// What starts before this one have promised is taken for forgotten, so they need not be known.
    pub forgotten: Boot,
    /// The directory's generation. Starts of earlier ones need not be known either.
    pub generation: LogIndex,
    /// Where other nodes reach the sender, by its log and by its configuration; each `host:port`.
    pub addresses: Vec<String>,
    /// The version of the membership that states the first address; zero if none does.
    pub members_version: u64,
    /// The sender has heard nothing from the receiver for a while.
    pub misses_receiver: bool,
}

/// What a node remembers of another one that has introduced itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Recognition {
    /// The start that is answered.
    pub incarnation: Boot,
    /// A start that the other node's directory does not know, so it is an older copy; zero if there
    /// is none.
    pub missing: Boot,
    /// The other node's log reached at least up to here, and all of that was committed.
    pub kept: LogPosition,
    /// The generation of the newest start that may have counted. A later one has lost nothing.
    pub generation: LogIndex,
    /// The lowest generation that may continue above `missing`.
    pub fence: LogIndex,
    /// No start after `incarnation` is known to have counted, so `missing` only has to be exceeded.
    pub is_harmless: bool,
}

/// One client connection's batch, forwarded to the leader by the node that received it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Forward {
    /// Number of this copy; rises with each copy that the sender forwards during one incarnation.
    pub number: u64,
    /// The term of the leader that the copy is meant for. It is appended in no other term.
    pub leader_term: Term,
    /// The operations, in the order in which the client sent them.
    pub operations: Vec<Operation>,
    /// The number of the first copy of this batch for the same leader and term; `number` or zero in
    /// the first copy itself. A leader that still holds the batch does not execute it again, and
    /// sends the result to the newest copy.
    pub first: u64,
    /// The sender accepts a long result in parts.
    pub takes_parts: bool,
    /// The sender's number for the batch, the same in all copies ([`Origin`](crate::Origin)). Zero
    /// from older programs.
    pub batch: u64,
    /// The lowest such number whose client still waits.
    pub floor: u64,
    /// The generation of the sender's data directory.
    pub generation: LogIndex,
}

/// One request of a client's batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// A command for the state machine; enters the log.
    Command(Bytes),
    /// A query to the state machine; never enters the log.
    Query(Bytes),
    /// A command that takes effect once, even if it enters the log several times.
    Session {
        /// The session it belongs to.
        session: SessionId,
        /// The command's number in the session.
        number: CommandNumber,
        /// The command.
        command: Bytes,
    },
    /// Opens a session; enters the log.
    OpenSession,
    /// Asks for the outcome of a session's command; enters the log.
    Outcome {
        /// The session.
        session: SessionId,
        /// The command's number in the session.
        number: CommandNumber,
    },
    /// Ends a session; enters the log.
    CloseSession(SessionId),
}

/// Result of the forwarded batch of the same number.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReply {
    /// The number of the forward.
    pub number: u64,
    /// The result.
    pub outcome: ForwardOutcome,
}

/// A part of an encoded [`ForwardOutcome`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReplyPart {
    /// The number of the forward.
    pub number: u64,
    /// Size of the encoded outcome, in bytes.
    pub size: u64,
    /// Offset of this part.
    pub offset: u64,
    /// This part's bytes.
    pub bytes: Bytes,
}

/// Acknowledges a [`ForwardReplyPart`], so that the next one can follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReplyAck {
    /// The number of the forward.
    pub number: u64,
    /// The receiver has the bytes up to this offset. Equals the whole size if it does not wait for
    /// the result any more.
    pub taken: u64,
}

/// Result of a forwarded batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ForwardOutcome {
    /// The batch was executed; one reply for each operation.
    Done(Vec<Bytes>),
    /// The batch was not appended and never will be: it can be forwarded to another leader.
    NotAppended(NotAppended),
    /// The batch was empty, which asks when reads may run elsewhere: as soon as the log is applied
    /// up to this index. The time is the leader's log time. Exists from
    /// [`Level::NINTH`](crate::Level::NINTH) on.
    ReadAt(LogIndex, LogTime),
}

/// Reason why a forwarded batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NotAppended {
    /// The receiver does not lead the term that the copy was meant for.
    NotLeader,
    /// Too many uncommitted bytes wait.
    Busy,
    /// The leader's disk is full, or those of so many followers that no majority could append.
    Full,
}

impl Content {
    /// Size of the commands in it, which may enter the log and stay in memory.
    pub fn commands_size(&self) -> usize {
        match self {
            Content::Raft { message: Message::AppendEntries(append), .. } => {
                append.entries.iter().map(|entry| entry.payload.size()).sum()
            }
            Content::Forward(forward) => forward.operations.iter().map(Operation::size).sum(),
            Content::Raft { .. }
            | Content::ForwardReply(_)
            | Content::ForwardReplyPart(_)
            | Content::ForwardReplyAck(_)
            | Content::SnapshotPart(_)
            | Content::SnapshotPartReply(_)
            | Content::Introduction(_)
            | Content::Recognition(_)
            | Content::Offer(_)
            | Content::AskHeld
            | Content::Held(_)
            | Content::Kept(_)
            | Content::Health(_) => 0,
        }
    }

    /// Approximate size in a frame, envelope included, for limits in bytes.
    pub fn size(&self) -> usize {
        let carried = match self {
            Content::Raft { message: Message::AppendEntries(append), .. } => {
                append.entries.iter().map(Entry::size).sum()
            }
            Content::Raft { message: Message::LentEntries(lent), .. } => {
                lent.entries.iter().map(Entry::size).sum()
            }
            Content::Raft { .. }
            | Content::ForwardReplyAck(_)
            | Content::SnapshotPartReply(_)
            | Content::Recognition(_)
            | Content::Offer(_)
            | Content::AskHeld
            | Content::Kept(_) => 0,
            Content::Held(held) => 9 * held.len(),
            Content::Health(health) => {
                let checks = health.checks.len() + health.digests.len();
                32 * checks + health.sentinel.len() + 9 * health.heard.len()
            }
            Content::Introduction(told) => {
                8 * told.starts.len() + told.addresses.iter().map(|it| 5 + it.len()).sum::<usize>()
            }
            Content::SnapshotPart(part) => part.meta.membership.size() + part.bytes.len(),
            Content::Forward(forward) => {
                forward.operations.iter().map(|each| 8 + each.size()).sum()
            }
            Content::ForwardReply(reply) => reply.outcome.size(),
            Content::ForwardReplyPart(part) => part.bytes.len(),
        };
        64 + carried
    }
}

impl ForwardOutcome {
    /// Approximate size when encoded.
    pub fn size(&self) -> usize {
        match self {
            ForwardOutcome::Done(replies) => replies.iter().map(|each| 8 + each.len()).sum(),
            ForwardOutcome::NotAppended(_) | ForwardOutcome::ReadAt(..) => 0,
        }
    }
}

/// Returns whether a batch may be executed a second time, on any leader: nothing takes effect
/// twice, and the replies are as good as the first ones. Sessions remember the replies to their
/// commands, but
/// - a query reads again, and would see the effect of a command that follows it in the batch;
/// - a closed session remembers nothing of the commands before its end.
pub fn is_repeatable(batch: &[Operation]) -> bool {
    let is_plain = |each: &Operation| matches!(each, Operation::Command(_));
    let closes = |each: &Operation| matches!(each, Operation::CloseSession(_));
    let mut behind_commands = batch.iter().skip_while(|each| each.is_command());
    !batch.iter().any(is_plain)
        && !batch.iter().skip(1).any(closes)
        && !behind_commands.any(Operation::is_command)
}

impl Operation {
    /// Whether the operation enters the log.
    pub fn is_command(&self) -> bool {
        !matches!(self, Operation::Query(_))
    }

    /// The command for the state machine, if it has one.
    pub fn command(&self) -> Option<&Bytes> {
        match self {
            Operation::Command(command) | Operation::Session { command, .. } => Some(command),
            Operation::Query(_)
            | Operation::OpenSession
            | Operation::Outcome { .. }
            | Operation::CloseSession(_) => None,
        }
    }

    /// Size of the request, its session's id and number included.
    pub fn size(&self) -> usize {
        match self {
            Operation::Command(bytes) | Operation::Query(bytes) => bytes.len(),
            Operation::Session { command, .. } => SESSION_BYTES + command.len(),
            Operation::OpenSession | Operation::Outcome { .. } | Operation::CloseSession(_) => {
                SESSION_BYTES
            }
        }
    }
}
