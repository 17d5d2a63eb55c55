//! One request that waits for its reply, and its stages.

use messages::{
    BatchOrigin, Boot, LogIndex, LogPosition, NodeId, Operation, Term, is_safe_to_retry,
};
use states::Time;

use crate::group::admission::costs::{Lane, WriteCost};
use crate::group::api::Token;

/// Bytes charged for each operation in addition to its size, so that many small operations count
/// too.
const OPERATION_OVERHEAD_BYTES: usize = 64;

/// A batch that waits for its reply.
#[derive(Debug)]
pub struct Request {
    /// Recipient of the reply.
    pub requester: Requester,
    /// The batch.
    pub operations: Vec<Operation>,
    /// Whether the batch enters the log.
    pub writes: bool,
    /// Whether the batch may be dispatched again even if its copies carry no origin: it only reads,
    /// or sessions ensure that nothing takes effect twice.
    repeatable: bool,
    /// Whether a copy may be in a log without its origin. A second copy would then make the batch
    /// take effect twice.
    pub(super) is_plain: bool,
    /// The leader runs this read, not this node.
    pub is_for_leader: bool,
    /// The lane in which the write waits for admission. It is not dispatched meanwhile.
    pub waits_in: Option<Lane>,
    /// Whether the client has left while the write waited. It is still applied if its turn comes in
    /// time.
    pub is_abandoned: bool,
    /// The work that the write was charged at the clients' admission gate, once it has passed that
    /// gate.
    pub admitted: Option<WriteCost>,
    /// Where the batch may run.
    pub placement: Placement,
    /// Whether the batch's queries may be answered separately.
    pub grouping: Grouping,
    /// An earlier copy may still take effect, although this request no longer waits for it.
    pub may_still_apply: bool,
    /// Number of copies sent so far, at most `MAX_BACKOFF_DOUBLINGS`. Stays zero for a read index
    /// request.
    pub copies: u32,
    /// The number of the latest copy or poll, or zero if there was none.
    pub last_sent: u64,
    /// The first copy that was sent to the present leader in its term.
    pub(super) first: Option<ForwardedCopy>,
    /// Time when the first bytes of the batch were read.
    pub arrived: Time,
    /// Whether the batch reached this server with too little time left to tell that a leader is
    /// missing.
    pub is_late: bool,
    /// When the request times out, and is answered with whatever is known by then.
    pub expires: Time,
    /// The request's stage.
    pub stage: RequestStage,
    /// Size of the batch, as it counts towards the limit.
    pub bytes: usize,
    pub(super) wake: Time,
}

/// Where a client's batch may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// On any node, and under any leader.
    Anywhere,
    /// On this node, which then has applied all that was committed before. Only for reads.
    Here,
    /// On the leader. A witness takes no other batches.
    Leader,
    /// On this node, while it leads this term.
    InTerm(Term),
}

/// How the queries of a batch that only reads belong together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grouping {
    /// They all see the same state, and are answered together.
    Atomic,
    /// They are one client's pipeline. The outcome may have replies to only the first ones, and the
    /// client then submits the rest again.
    Pipeline,
    /// Each belongs to another client. If they cannot all run at once, the batch is
    /// [split](crate::group::outbox::Split).
    Shared,
}

/// Recipient of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// A client of this node.
    Client(Token),
    /// Another node, on behalf of its own client.
    Peer {
        /// The copy that the other node sent.
        copy: PeerCopy,
        /// The term of the leader that the copy is meant for.
        leader_term: Term,
        /// Where the batch comes from, if that node says so.
        origin: Option<BatchOrigin>,
        /// The generation of that node's data directory.
        generation: LogIndex,
    },
    /// Reads of this node's clients, which wait for an index at which they may run here.
    Reads,
}

/// A copy of another node's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerCopy {
    /// The node that sent the copy.
    pub node: NodeId,
    /// The sender's number for this copy. The reply names it.
    pub number: u64,
    /// The sender's number for the first copy of the same batch that it sent to this node in the
    /// same term.
    pub first: u64,
}

/// Stage of a request. Only in stage `Unplaced` is it certain that the request had no effect, and
/// only if it is not `may_still_apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// The request is not in progress anywhere: it was never sent, or was definitely refused.
    Unplaced {
        /// A leader that should not be asked again for a while.
        avoid: Option<AvoidedLeader>,
    },
    /// The request was passed to this node's Raft core.
    Asked,
    /// The batch is at this position in this node's log; the applier has the request.
    Appended(LogPosition),
    /// A read that the applier runs once the log is applied up to this index. After the given time,
    /// another node should run the read instead.
    ReadAt(LogIndex, Time),
    /// A copy was sent to the leader.
    Forwarded(ForwardedCopy),
}

/// A leader that refused a request or could not be reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AvoidedLeader {
    /// The leader.
    pub leader: NodeId,
    /// The term in which the leader was asked. Another leader or term may be asked at once.
    pub term: Term,
    /// Time from which on the leader may be asked again.
    pub until: Time,
}

/// The one copy of a request whose reply is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardedCopy {
    /// The number of the copy. Replies name it.
    pub number: u64,
    /// The leader that the copy was sent to.
    pub to: NodeId,
    /// The leader's term.
    pub term: Term,
    /// The newest incarnation of the leader that was known when the copy was sent. A refusal by a
    /// later incarnation proves nothing, since the earlier one may have appended the copy.
    pub incarnation: Option<Boot>,
    /// Time when a poll or another copy is sent if no reply has come and the batch is repeatable.
    pub repeat: Time,
}

impl Request {
    /// Creates a request in stage `Unplaced`.
    pub fn new(
        requester: Requester,
        operations: Vec<Operation>,
        arrived: Time,
        expires: Time,
    ) -> Request {
        let bytes = operations.iter().map(|each| OPERATION_OVERHEAD_BYTES + each.size()).sum();
        let writes = operations.iter().any(Operation::is_command);
        let repeatable = is_safe_to_retry(&operations);
        Request {
            requester,
            operations,
            writes,
            repeatable,
            is_plain: false,
            is_for_leader: false,
            waits_in: None,
            is_abandoned: false,
            admitted: None,
            placement: Placement::Anywhere,
            grouping: Grouping::Atomic,
            may_still_apply: false,
            copies: 0,
            last_sent: 0,
            first: None,
            arrived,
            is_late: false,
            expires,
            stage: RequestStage::Unplaced { avoid: None },
            bytes,
            wake: expires,
        }
    }

    /// Returns whether this node has tried to send the request to the leader, and waits for the
    /// reply.
    pub(crate) fn was_sent_without_reply(&self) -> bool {
        match self.stage {
            RequestStage::Forwarded(_) => true,
            RequestStage::Unplaced { .. } => self.copies > 0,
            RequestStage::Asked | RequestStage::Appended(_) | RequestStage::ReadAt(..) => false,
        }
    }

    /// Returns whether the batch may be placed again although an earlier copy may take effect.
    pub fn may_repeat(&self) -> bool {
        (self.repeatable || !self.is_plain) && !matches!(self.placement, Placement::InTerm(_))
    }

    /// Returns whether a client of this node sent the batch, and it enters the log.
    pub fn is_clients_write(&self) -> bool {
        self.writes && matches!(self.requester, Requester::Client(_))
    }

    /// Returns when the request needs attention next.
    pub(super) fn next_wake(&self) -> Time {
        let sooner = match &self.stage {
            RequestStage::Unplaced { avoid: Some(avoid) } => avoid.until,
            RequestStage::Forwarded(copy) if self.may_repeat() => copy.repeat,
            RequestStage::Unplaced { avoid: None }
            | RequestStage::Forwarded(_)
            | RequestStage::Asked
            | RequestStage::Appended(_) => self.expires,
            RequestStage::ReadAt(_, until) => *until,
        };
        sooner.min(self.expires)
    }
}
