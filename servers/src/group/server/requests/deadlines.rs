//! What happens to a request when its timer fires.

use messages::Content;
use states::RequestId;

use crate::group::requests::pending::{ForwardedCopy, RequestStage};
use crate::group::requests::read_index::may_request_read_index;
use crate::group::server::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Handles the requests whose timer has fired: times out expired ones that were not dispatched,
    /// ends the backoff of others, and follows up on overdue forwarded requests and slow local
    /// reads.
    pub(super) fn handle_request_deadlines(&mut self) {
        for id in self.requests.pending.due(self.now) {
            self.extend_timeout(id);
            let expired = self.requests.pending[id].expires <= self.now;
            match self.requests.pending[id].stage {
                RequestStage::Unplaced { .. } if expired => self.time_out(id),
                _ if expired => {} // `apply` may still answer it, and otherwise times it out
                RequestStage::Unplaced { .. } => {
                    self.requests.pending.set_stage(id, RequestStage::Unplaced { avoid: None })
                }
                RequestStage::Forwarded(_) if self.requests.pending[id].may_repeat() => {
                    self.on_forward_overdue(id)
                }
                RequestStage::ReadAt(index, until) if until <= self.now => {
                    self.on_late_read(id, index)
                }
                // The timer only fired so that the timeout could be extended.
                RequestStage::Forwarded(_)
                | RequestStage::ReadAt(..)
                | RequestStage::Asked
                | RequestStage::Appended(_) => {}
            }
        }
    }

    /// Handles a forwarded request whose reply is overdue. Polls the leader for the request's
    /// status if possible, and otherwise requeues the request so that it is sent again.
    fn on_forward_overdue(&mut self, id: RequestId) {
        let replica = &self.raft.replica;
        let is_of_term = |copy: ForwardedCopy| copy.term == replica.term();
        if may_request_read_index(replica)
            && matches!(self.requests.pending[id].stage, RequestStage::Forwarded(copy) if is_of_term(copy))
            && let Some((leader, poll)) = self.requests.forwarded.poll(
                &mut self.requests.pending,
                id,
                replica.directory_generation(),
                self.now,
            )
        {
            return self.outbox.send(leader, Content::Forward(poll));
        }
        self.requeue(id);
    }
}
