//! Follower reads: reads of this node's clients that run here although another node leads. The
//! leader only says up to which index the log must be applied, once for all waiting reads. Must
//! never let a read join a read index request that was sent before the read arrived.

use std::collections::BTreeMap;

use messages::LogIndex;
use states::extensions::read_pacing;
use states::{Micros, Replica, RequestId, Time};

use crate::group::api::{ANY_STALENESS, ANY_STALENESS_WITH_LEADER};
use crate::group::requests::pending::{Placement, Request, RequestStage, Requester, Requests};

/// Number of heartbeat intervals after which the leader runs a read itself, if this node has not
/// applied the log that far.
const LOCAL_READ_TIMEOUT_HEARTBEATS: u64 = 4;

/// The read index requests that this follower has sent to the leader.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexRequests {
    /// The requests in flight, each with the reads that wait for its answer.
    open: BTreeMap<RequestId, Vec<RequestId>>,
    /// When the reads that are queued behind the requests in flight may get a request of their own.
    deadline: Option<Time>,
    /// When the last answered request was sent, and its index. A state that is applied up to that
    /// index is at least as fresh as that time.
    answered: Option<(Time, LogIndex)>,
}

impl ReadIndexRequests {
    /// Returns a new request that asks the leader at which index these reads may run. If enough
    /// such requests are in flight, returns `None`, and the reads wait.
    pub fn new_request(
        &mut self,
        requests: &mut Requests,
        reads: Vec<RequestId>,
        now: Time,
        expires: Time,
    ) -> Option<RequestId> {
        if reads.is_empty() {
            return None;
        }
        let next_at = read_pacing::next_read_confirmation_at(
            self.open.keys().map(|id| requests[*id].arrived),
        );
        if next_at.is_none_or(|at| now < at) {
            self.deadline = next_at;
            return None;
        }
        let index_request =
            requests.add(Request::new(Requester::Reads, Vec::new(), now, expires))?;
        for read in &reads {
            requests.set_stage(*read, RequestStage::Asked);
        }
        self.open.insert(index_request, reads);
        Some(index_request)
    }

    /// Returns when to ask again for the reads that had to wait.
    pub fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// Forgets the deadline, since the reads that had to wait are about to be placed again.
    pub fn clear_deadline(&mut self) {
        self.deadline = None;
    }

    /// Returns the number of read index requests in flight.
    pub fn count(&self) -> usize {
        self.open.len()
    }

    /// Records the leader's answer to a request that was sent at `asked`.
    pub fn on_index(&mut self, asked: Time, index: LogIndex) {
        self.answered = self.answered.max(Some((asked, index)));
    }

    /// Returns the leader's commit index in its last answer.
    pub fn last_index(&self) -> Option<LogIndex> {
        self.answered.map(|(_, index)| index)
    }

    /// Ends a read index request. Returns the reads that still wait for it.
    pub fn close(&mut self, requests: &Requests, index_request: RequestId) -> Vec<RequestId> {
        let mut reads = self.open.remove(&index_request).unwrap_or_default();
        reads.retain(|id| requests.get(*id).is_some_and(|read| read.stage == RequestStage::Asked));
        reads
    }

    /// Returns whether this node's state is at most `age` old. The age counts from when the leader
    /// was asked, not from when the answer arrived.
    pub fn is_fresh(&self, age: Micros, now: Time, applied: LogIndex) -> bool {
        matches!(age, ANY_STALENESS | ANY_STALENESS_WITH_LEADER)
            || self.answered.is_some_and(|(asked, index)| now - asked <= age && index <= applied)
    }
}

/// Returns whether a request may run on this follower once the leader has sent a read index.
pub fn may_run_here(request: &Request, replica: &Replica) -> bool {
    !request.writes
        && !request.is_for_leader
        && request.placement != Placement::Leader
        && matches!(request.requester, Requester::Client(_))
        && may_request_read_index(replica)
}

/// Returns whether this node may send its leader a batch without operations.
pub fn may_request_read_index(replica: &Replica) -> bool {
    // The leader counts such a request as a heartbeat reply, and a recovering node must not count.
    !replica.is_recovering() && !replica.config.is_plain_protocol()
}

/// Returns how long a read waits here for its index to be applied before it moves to the leader.
pub fn local_read_deadline(now: Time, replica: &Replica) -> Time {
    now + Micros(LOCAL_READ_TIMEOUT_HEARTBEATS * replica.config.heartbeat.0)
}

/// The deadline of a read that no other node could run sooner, and so never moves.
pub(crate) const NEVER: Time = Time(u64::MAX);
