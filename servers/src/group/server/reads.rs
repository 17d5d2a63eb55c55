//! The steps that only reads take: running under a lease, waiting for an index, moving to the
//! leader, and leaving a shared batch.

use bytes::Bytes;
use messages::{LogIndex, LogTime, Operation};
use states::{RequestId, Time};

use super::Server;
use crate::group::apply::applier::ReadTime;
use crate::group::outbox::Split;
use crate::group::requests::pending::{Request, RequestStage, Requester};
use crate::group::requests::read_index::local_read_deadline;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Returns the log time by which reads judge expiry. Until this node has heard a leader, it is
    /// estimated from the wall clock, or keys that expired before a restart would return.
    pub(super) fn time_for_reads(&self) -> LogTime {
        self.current_log_time().unwrap_or_else(|| {
            let behind_wall = self.replica().log().wall_clock_offset().saturating_neg();
            LogTime(self.wall_time.0.saturating_add_signed(behind_wall))
        })
    }

    /// Runs a single-query batch at once if the leader's lease allows it, without making it a
    /// pending request. A longer batch must become a pending request, since it may be interrupted.
    pub(super) fn read_by_lease(&mut self, operations: &[Operation]) -> Option<Vec<Bytes>> {
        let (replica, [query]) = (&self.raft.replica, operations) else { return None };
        if query.is_command() || !self.raft.state().has_lease_not_due_for_renewal(replica) {
            return None;
        }
        self.requests.lease_reads_left = self.requests.lease_reads_left.checked_sub(1)?;
        let now =
            self.applier.time_of_read_at(self.applied(), replica.log(), self.raft.log_time()?);
        self.applier.read_at_once(replica.commit_index(), query, now)
    }

    /// Lets a read run when the log is applied up to `index`. If this node is still behind at
    /// `until`, the leader runs it.
    pub(super) fn read_at(&mut self, id: RequestId, index: LogIndex, as_of: ReadTime, until: Time) {
        self.applier.read_at(index, id, as_of);
        self.requests.pending.set_stage(id, RequestStage::ReadAt(index, until));
    }

    /// Handles a read that has waited long at a follower. If it only queues behind other reads, it
    /// stays: moving the queue to the leader would hold up the whole cluster.
    pub(super) fn on_late_read(&mut self, id: RequestId, index: LogIndex) {
        if self.applier.is_only_queued(index, self.replica().commit_index()) {
            let until = local_read_deadline(self.now, self.replica());
            self.requests.pending.set_stage(id, RequestStage::ReadAt(index, until));
        } else {
            self.leave_to_leader(id);
        }
    }

    /// Lets the leader run a read that cannot run here soon.
    pub(super) fn leave_to_leader(&mut self, read: RequestId) {
        self.unregister_from_stage(read);
        self.requests.pending.set_for_leader(read);
        self.redispatch_or_reject_unappended(read);
    }

    /// Hands a shared batch back to the driver. Requests beyond the end of `replies` have not run.
    pub(super) fn split(&mut self, id: RequestId, mut replies: Vec<Option<Bytes>>) {
        let Some(request) = self.remove_request(id) else { return };
        let Request { requester, operations, arrived, placement, .. } = *request;
        let Requester::Client(token) = requester else { return };
        replies.resize(operations.len(), None);
        let operations = operations.into_iter().zip(replies).collect();
        self.outbox.splits.push(Split { token, arrived, placement, operations });
    }
}
