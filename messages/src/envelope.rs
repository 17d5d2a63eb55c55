//! The messages that a frame carries: Raft messages, and those that the servers handle outside
//! Raft, such as forwarded client requests, snapshot transfers and handshakes.
//!
//! An *incarnation* is one lifetime of a node's process. The *generation* of a data directory is
//! the index of the [fence entry](crate::Payload::Fence) that readmitted it after data loss, or
//! zero.

use bytes::Bytes;

use crate::entry::SESSION_HEADER_BYTES;
use crate::health::HealthReport;
use crate::link_trials::TrialMessage;
use crate::outcomes::OutcomeMessage;
use crate::{
    Boot, CommandNumber, Entry, GroupId, LogIndex, LogPosition, LogTime, Message, SessionId,
    SnapshotPart, SnapshotPartReply, Term,
};

/// A message together with the consensus group that it is addressed to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Envelope {
    /// The receiving group.
    pub group: GroupId,
    /// The message.
    pub content: Content,
}

/// Any message between two nodes. Only the `Raft` variant is passed to the Raft state machine
/// (crate `states`). The `servers` crate handles the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Content {
    /// A Raft message.
    Raft {
        /// The sender's term at the time it created the message.
        term: Term,
        /// The message.
        message: Message,
    },
    /// A batch of client requests that a follower forwards to the leader.
    Forward(Forward),
    /// Result of a forwarded batch.
    ForwardReply(ForwardReply),
    /// One chunk of a forwarded batch's result, if the result is too large for a single message.
    ForwardReplyPart(ForwardReplyPart),
    /// Acknowledges the chunks of a forwarded batch's result received so far.
    ForwardReplyAck(ForwardReplyAck),
    /// One chunk of a snapshot, for a follower that needs entries which the leader has compacted.
    SnapshotPart(SnapshotPart),
    /// Acknowledges the snapshot chunks received so far.
    SnapshotPartReply(SnapshotPartReply),
    /// Opens a handshake. The sender lists the incarnations (process lifetimes) that its data
    /// directory has recorded, so that the receiver can detect a stale copy of that directory. The
    /// handshake requires [`Level::NINTH`](crate::Level::NINTH).
    HandshakeRequest(HandshakeRequest),
    /// Answers a handshake, once the sender has persisted the peer's current incarnation or found
    /// the peer's data directory to be stale. Also sent when a frame is dropped because a later
    /// incarnation of its sender is known.
    HandshakeReply(HandshakeReply),
    /// Reports the position up to which the sender's log is both committed and on its disk. Peers
    /// persist it, to detect later whether the sender has lost entries. Requires
    /// [`Level::NINTH`](crate::Level::NINTH).
    DurableCommitPosition(LogPosition),
    /// Tells the leader that this follower is ready to take over, and with which configured
    /// priority. The value `u64::MAX` instead relays an operator's request to transfer leadership
    /// to any suitable voter. Requires [`Level::TENTH`](crate::Level::TENTH).
    OfferToLeadWithPriority(u64),
    /// The sender's periodic health report, which includes digests of its data. Requires
    /// [`Level::TENTH`](crate::Level::TENTH).
    HealthReport(HealthReport),
    /// Asks the leader how much of the committed log each data node has persisted, for a client's
    /// `WAIT`. The request and its reply require [`Level::TENTH`](crate::Level::TENTH).
    DurableIndexesRequest,
    /// The leader's answer to [`Content::DurableIndexesRequest`]: the highest committed index that is on disk,
    /// for the leader itself and for each data node that it has recently heard from.
    DurableIndexesReply(Vec<LogIndex>),
    /// The results of an application's entries, or a request that concerns them. Requires
    /// [`Level::FOURTEENTH`](crate::Level::FOURTEENTH).
    Outcomes(OutcomeMessage),
    /// A step in comparing the voters' links. Requires
    /// [`Level::FOURTEENTH`](crate::Level::FOURTEENTH).
    LinkTrial(TrialMessage),
}

/// A handshake request. It lists the sender's recent incarnations (process lifetimes) as recorded
/// in its data directory, and the sender's addresses. If the receiver remembers an incarnation that
/// is not listed, the directory is a stale copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HandshakeRequest {
    /// The most recent incarnations recorded in the sender's data directory, in ascending order.
    /// The last is the current one.
    pub recent_incarnations: Vec<Boot>,
    /// The sender has been through recovery since all incarnations below this one. Their votes and
    /// acknowledgements are already treated as lost, so they may be missing from its list.
    pub incarnations_recovered_before: Boot,
    /// The generation of the sender's data directory, which rises when the node is readmitted after
    /// data loss. Incarnations of earlier generations may be missing from the sender's list.
    pub directory_generation: LogIndex,
    /// The sender's peer addresses as `host:port`: first from the membership in its log, then from
    /// its configuration.
    pub sender_addresses: Vec<String>,
    /// The version of the membership that the sender's first address comes from; zero if the
    /// membership has no address for the sender.
    pub members_version: u64,
    /// Whether the sender has not heard from the receiver for a while. If so, the receiver repeats
    /// its own handshake to test the connection.
    pub has_not_heard_from_receiver: bool,
}

/// A handshake reply: what the sender remembers about the receiver. The receiver uses it to detect
/// that its own data directory is a stale copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HandshakeReply {
    /// The receiver's incarnation that this reply is addressed to. Other incarnations ignore it.
    pub receiver_incarnation: Boot,
    /// An incarnation of the receiver that the sender knows but the receiver's data directory does
    /// not, which suggests that the directory is a stale copy. Zero if there is none.
    pub incarnation_unknown_to_receiver: Boot,
    /// The position up to which the receiver's log is known to have been committed and on disk. If
    /// the receiver lacks this entry, it has lost data.
    pub receiver_durable_commit: LogPosition,
    /// The data directory generation of the receiver's newest incarnation that may have counted
    /// towards a quorum; `u64::MAX` if unknown. A directory of a later generation has been
    /// readmitted since, so it is not stale.
    pub receiver_last_counted_generation: LogIndex,
    /// The lowest generation that the receiver's data directory must have for the receiver to
    /// supersede the missing incarnation, by switching to a higher incarnation number.
    pub min_generation_to_supersede: LogIndex,
    /// Whether no later incarnation of the receiver is known to have counted towards a quorum. If
    /// so, the receiver need not enter recovery. It only needs an incarnation number above the
    /// missing one.
    pub no_later_incarnation_in_quorum: bool,
}

/// A batch of requests from one client connection, which the node that received it forwards to the
/// leader. The same batch may be forwarded several times.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Forward {
    /// Identifies this forwarding attempt, and is echoed in the reply. It increases with every
    /// attempt, including retries, within one incarnation of the sender.
    pub request_id: u64,
    /// The term of the leader that this request is addressed to. The batch is not appended in any
    /// other term.
    pub leader_term: Term,
    /// The operations, in the order in which the client sent them.
    pub operations: Vec<Operation>,
    /// In a retry, the request id of the first attempt to send this batch to the same leader in the
    /// same term. In the first attempt, its own id or zero. A leader that is still processing the
    /// batch does not execute it again, and replies to the latest attempt.
    pub first_attempt_request_id: u64,
    /// Always true, and ignored: every node accepts [`ForwardReplyPart`] messages.
    pub accepts_reply_in_parts: bool,
    /// The sender's sequence number for the batch. It is the same in all retries, and is logged in
    /// a [`BatchOrigin`](crate::BatchOrigin) for deduplication. Zero from older versions.
    pub batch_number: u64,
    /// The sender's low-water mark: the lowest batch number for which a client is still waiting.
    pub lowest_pending_batch: u64,
    /// The generation of the sender's data directory. If the leader has fenced (invalidated) that
    /// generation, a read index request does not count as the sender's confirmation of leadership.
    pub directory_generation: LogIndex,
    /// The leader must no longer append a batch whose latest attempt has a lower request id. The
    /// sender raises this when it stops waiting for a write, so that the write cannot take effect
    /// after its client's next one. Zero if the sender revokes nothing, in which case the leader
    /// must append its batches in the order of their arrival.
    pub revoked_below: u64,
}

/// One request in a client's batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// A command for the state machine, which is appended to the log.
    Command(Bytes),
    /// A read-only query to the state machine, which is never appended to the log.
    Query(Bytes),
    /// A command within a client session. It takes effect at most once, even if retries append it
    /// to the log several times.
    Session {
        /// The session that the command belongs to.
        session: SessionId,
        /// The command's sequence number within the session.
        number: CommandNumber,
        /// The command for the state machine.
        command: Bytes,
    },
    /// Opens a client session for exactly-once commands. Appended to the log.
    OpenSession,
    /// Asks whether an earlier command of a session was applied, and with what reply. Appended to
    /// the log.
    Outcome {
        /// The session that the command belongs to.
        session: SessionId,
        /// The sequence number of the command in question.
        number: CommandNumber,
    },
    /// Closes a client session. Appended to the log.
    CloseSession(SessionId),
}

/// The leader's reply to a [`Forward`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReply {
    /// The request id of the [`Forward`] that this reply answers.
    pub request_id: u64,
    /// The result of the forwarded batch.
    pub outcome: ForwardOutcome,
}

/// One chunk of an encoded [`ForwardOutcome`] that is too large for a single message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReplyPart {
    /// The request id of the [`Forward`] whose result this chunk belongs to.
    pub request_id: u64,
    /// The total size of the encoded outcome, in bytes.
    pub total_size: u64,
    /// The byte offset of this chunk within the encoded outcome.
    pub offset: u64,
    /// The content of this chunk.
    pub bytes: Bytes,
}

/// Acknowledges a [`ForwardReplyPart`], so that the leader can send the next chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ForwardReplyAck {
    /// The request id of the [`Forward`] whose result is being acknowledged.
    pub request_id: u64,
    /// The number of bytes of the result received so far. Set to the total size if the forwarding
    /// node no longer waits for the result.
    pub received_bytes: u64,
}

/// Result of a forwarded batch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ForwardOutcome {
    /// The batch was executed. Contains one reply for each operation, in order.
    Done(Vec<Bytes>),
    /// The batch was not appended and never will be, so it is safe to forward it to another leader.
    NotAppended(NotAppended),
    /// The answer to an empty batch, which is a read index request: the follower may serve its
    /// pending reads once it has applied the log up to this index. The second field is the leader's
    /// log time. Requires [`Level::NINTH`](crate::Level::NINTH).
    ReadIndex(LogIndex, LogTime),
}

/// Reason why a forwarded batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum NotAppended {
    /// The receiver is not the leader of the term that the request was addressed to.
    NotLeader,
    /// The leader is applying backpressure, because too many bytes are waiting to be committed.
    Busy,
    /// The leader's disk is full, or so many followers' disks are full that no majority could
    /// append the entry.
    DiskFull,
}

impl Content {
    /// Returns the size in bytes of the entry payloads in an append, or of the operations in a
    /// forwarded batch; zero for other messages. These bytes may enter the log and stay in memory.
    pub fn log_payload_bytes(&self) -> usize {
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
            | Content::HandshakeRequest(_)
            | Content::HandshakeReply(_)
            | Content::OfferToLeadWithPriority(_)
            | Content::DurableIndexesRequest
            | Content::DurableIndexesReply(_)
            | Content::Outcomes(_)
            | Content::LinkTrial(_)
            | Content::DurableCommitPosition(_)
            | Content::HealthReport(_) => 0,
        }
    }

    /// Returns the approximate encoded size in bytes, including the envelope. Used for size limits.
    pub fn size(&self) -> usize {
        let body_size = match self {
            Content::Raft { message: Message::AppendEntries(append), .. } => {
                append.entries.iter().map(Entry::size).sum()
            }
            Content::Raft { message: Message::LentEntries(lent), .. } => {
                lent.entries.iter().map(Entry::size).sum()
            }
            Content::Raft { .. }
            | Content::ForwardReplyAck(_)
            | Content::SnapshotPartReply(_)
            | Content::HandshakeReply(_)
            | Content::OfferToLeadWithPriority(_)
            | Content::DurableIndexesRequest
            | Content::DurableCommitPosition(_) => 0,
            Content::DurableIndexesReply(indexes) => 9 * indexes.len(),
            Content::HealthReport(health) => {
                let checks = health.requested_checks.len() + health.digests.len();
                32 * checks + health.sentinel_address.len() + 9 * health.recently_heard_voters.len()
            }
            Content::HandshakeRequest(request) => {
                let addresses: usize = request.sender_addresses.iter().map(|it| 5 + it.len()).sum();
                8 * request.recent_incarnations.len() + addresses
            }
            Content::SnapshotPart(part) => part.meta.membership.size() + part.bytes.len(),
            Content::Forward(forward) => {
                forward.operations.iter().map(|each| 8 + each.size()).sum()
            }
            Content::ForwardReply(reply) => reply.outcome.size(),
            Content::ForwardReplyPart(part) => part.bytes.len(),
            Content::Outcomes(message) => message.size(),
            Content::LinkTrial(message) => message.size(),
        };
        64 + body_size
    }
}

impl ForwardOutcome {
    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        match self {
            ForwardOutcome::Done(replies) => replies.iter().map(|each| 8 + each.len()).sum(),
            ForwardOutcome::NotAppended(_) | ForwardOutcome::ReadIndex(..) => 0,
        }
    }
}

/// Returns whether a batch can safely be retried on any leader: nothing takes effect twice, and the
/// replies are as valid as the first ones. That excludes commands outside a session. Sessions cache
/// the replies to their commands, but two more cases are unsafe:
/// - a command after a query, because the repeated query would see that command's effect;
/// - closing a session after another operation, because that discards the cached replies.
pub fn is_safe_to_retry(batch: &[Operation]) -> bool {
    let is_plain = |each: &Operation| matches!(each, Operation::Command(_));
    let closes = |each: &Operation| matches!(each, Operation::CloseSession(_));
    let mut behind_commands = batch.iter().skip_while(|each| each.is_command());
    !batch.iter().any(is_plain)
        && !batch.iter().skip(1).any(closes)
        && !behind_commands.any(Operation::is_command)
}

impl Operation {
    /// Returns whether the operation is appended to the log, which is true of all except queries.
    pub fn is_command(&self) -> bool {
        !matches!(self, Operation::Query(_))
    }

    /// Returns the state machine command that this operation carries, if any.
    pub fn command(&self) -> Option<&Bytes> {
        match self {
            Operation::Command(command) | Operation::Session { command, .. } => Some(command),
            Operation::Query(_)
            | Operation::OpenSession
            | Operation::Outcome { .. }
            | Operation::CloseSession(_) => None,
        }
    }

    /// Returns the size of the request in bytes, including any session id and sequence number.
    pub fn size(&self) -> usize {
        match self {
            Operation::Command(bytes) | Operation::Query(bytes) => bytes.len(),
            Operation::Session { command, .. } => SESSION_HEADER_BYTES + command.len(),
            Operation::OpenSession | Operation::Outcome { .. } | Operation::CloseSession(_) => {
                SESSION_HEADER_BYTES
            }
        }
    }
}
