//! The life cycle of a request, which is a batch of operations. It arrives from a client or a peer,
//! and is *dispatched*: passed to the local Raft state on the leader, or else forwarded to the
//! leader. If it is refused or the leader changes, it may be dispatched again. `deadlines` follows up
//! on it if no answer comes, and `completion` replies to it and removes it.
//!
//! A follower can serve reads itself. It sends the leader one read-index request for a group of
//! reads, and runs them once it has applied the log up to that index.

mod completion;
mod deadlines;

use messages::{
    BatchOrigin, Boot, Content, Envelope, Forward, ForwardOutcome, ForwardReply, Level, LogIndex,
    Message, NodeId, NotAppended, Term,
};
use states::{Answer, RequestId, Role, Time};

use super::Server;
use crate::group::admission::costs::WriteCost;
use crate::group::api::{ANY_STALENESS_WITH_LEADER, Batch, NodeRefusal, Outcome, Token};
use crate::group::apply::applier::{FinishedRequest, ReadTime};
use crate::group::deploys::{holds_commands, refuse_unreadable};
use crate::group::requests::forward::ReplyEffect;
use crate::group::requests::pending::{
    Grouping, PeerCopy, Placement, Request, RequestStage, Requester,
};
use crate::group::requests::proposals::{raft_input, refused};
use crate::group::requests::read_index::{NEVER, local_read_deadline, may_run_here};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Handles a new batch of operations from a client of this node. Rejects it if this node cannot
    /// serve it, and answers it immediately if it is a read under the leader's lease. Otherwise
    /// adds it to the pending requests. `token` identifies the client's reply channel.
    pub(super) fn on_client_batch(
        &mut self,
        token: Token,
        batch: Batch,
        placement: Placement,
        grouping: Grouping,
    ) {
        let Batch { arrived, operations, stale } = batch;
        if self.admin.is_stopping {
            return self.outbox.replies.push((token, Outcome::Stopped));
        }
        if self.replica().is_witness() && (placement != Placement::Leader || stale.is_some()) {
            return self.outbox.replies.push((token, Outcome::Refused(NodeRefusal::Witness)));
        }
        if self.checks.own().withholds_data()
            || self.deploys.refusal(self.view(), &self.applier).is_some()
            || self.view().is_witness_of_dispute()
        {
            return self.outbox.replies.push((token, Outcome::Refused(NodeRefusal::WrongData)));
        }
        if self.has_lost_required_leadership(placement) {
            return self.outbox.replies.push((token, Outcome::Refused(NodeRefusal::Deposed)));
        }
        if stale.is_none()
            && let Some(replies) = self.read_by_lease(&operations)
        {
            return self.outbox.replies.push((token, Outcome::Done { replies, position: None }));
        }
        // A removed node no longer receives entries, so it must not answer from its own state.
        let replica = self.replica();
        if !replica.membership().is_member(replica.id) && (stale.is_some() || !self.may_forward()) {
            return self.outbox.replies.push((token, Outcome::Refused(NodeRefusal::NotAMember)));
        }
        if stale == Some(ANY_STALENESS_WITH_LEADER)
            && (!self.state().has_active_leader(replica) || self.is_unloaded())
        {
            return self.outbox.replies.push((token, Outcome::Refused(NodeRefusal::Behind)));
        }
        let expires = arrived + self.settings.client_timeout;
        let mut request = Request::new(Requester::Client(token), operations, arrived, expires);
        (request.placement, request.grouping) = (placement, grouping);
        request.is_late = expires < self.now + replica.config.election;
        let is_fresh =
            |age| self.requests.read_index_requests.is_fresh(age, self.now, self.applied());
        let local = !request.writes
            && stale.is_some_and(is_fresh)
            && !self.is_unloaded()
            && !self.is_below_min_level();
        let writes = request.writes;
        match self.requests.pending.add(request) {
            Some(id) if writes => self.admit_from_client(id),
            Some(id) if local => self.read_at(id, self.applied(), ReadTime::Heard, NEVER),
            Some(_) => {}
            None => self.outbox.replies.push((token, Outcome::Busy)),
        }
    }

    /// Returns whether requests should be forwarded to the leader: this node is in contact with the
    /// leader, and is a member or still catching up. Otherwise it is better to hold a request,
    /// because one that was never sent can be rejected with the guarantee that it had no effect.
    fn may_forward(&self) -> bool {
        let replica = self.replica();
        // While a joining node catches up, it replays older memberships that do not include it.
        let is_behind = replica.log().last().index < self.requests.leader_commit;
        (is_behind || replica.membership().is_member(replica.id))
            && self.state().has_active_leader(replica)
    }

    /// Returns whether `placement` requires this node to be the leader of a specific term, and it
    /// is not.
    fn has_lost_required_leadership(&self, placement: Placement) -> bool {
        let Placement::InTerm(term) = placement else { return false };
        term != self.replica().term() || self.state().role() != Role::Leader
    }

    /// Returns how many nodes are known to have persisted the committed entry at `index`. A
    /// follower also requests an update from the leader, so a later call may return a higher count.
    pub fn count_durable_replicas(&mut self, index: LogIndex) -> usize {
        if let Some(leader) = self.requests.durable_copies.leader_to_ask(&self.raft, self.now) {
            self.outbox.send(leader, Content::DurableIndexesRequest);
        }
        self.requests.durable_copies.count(index, &self.raft, &self.peers, self.now)
    }

    /// Handles a client batch that another node has forwarded to this one, believing it to be the
    /// leader. A retry of a batch that is already in progress here is attached to the existing
    /// request.
    pub(super) fn on_forward(&mut self, from: NodeId, incarnation: Boot, forward: Forward) {
        if !self.replica().membership().is_member(from)
            || !self.peers.admit(from, incarnation, &forward)
        {
            return;
        }
        let Forward {
            request_id: number,
            leader_term,
            mut operations,
            first_attempt_request_id: first,
            batch_number,
            lowest_pending_batch,
            directory_generation: generation,
            ..
        } = forward;
        let first = if first == 0 { number } else { first };
        let origin = (batch_number > 0).then_some(BatchOrigin {
            node: from,
            incarnation,
            batch_number,
            lowest_pending_batch,
            entries_ahead: 0, // known once the batch is appended
        });
        let copy = PeerCopy { node: from, number, first };
        if first != number
            && (self.requests.pending.redirect_reply(copy)
                || self.requests.long_replies.redirect_reply(copy, self.now))
        {
            return;
        }
        refuse_unreadable(&self.applier, &mut operations);
        let expires = self.now + self.settings.client_timeout;
        let requester = Requester::Peer { copy, leader_term, origin, generation };
        let request = Request::new(requester, operations, self.now, expires);
        if self.requests.long_replies.is_full() || self.requests.pending.add(request).is_none() {
            self.reply_to_peer(copy, ForwardOutcome::NotAppended(NotAppended::Busy));
        }
    }

    /// Handles expired request deadlines, and then dispatches new and requeued requests.
    pub(super) fn advance_requests(&mut self) {
        self.handle_request_deadlines();
        self.dispatch_requests();
    }

    /// Refreshes `log_time`, the leader's reading of the replicated clock. Proposes a no-op entry
    /// if the state machine or a read is waiting for an entry to advance that clock.
    pub(super) fn advance_log_time(&mut self) {
        self.leader_log_time = self.raft.log_time();
        let no_op = self.requests.no_ops.input(self.now, self.no_op_deadline());
        self.step(no_op);
    }

    /// Returns when the leader should propose a no-op entry to trigger time-based work in the state
    /// machine. `None` if no such work is scheduled, or this node is not the leader.
    pub(super) fn no_op_deadline(&self) -> Option<Time> {
        self.requests.no_ops.deadline(
            self.now,
            self.leader_log_time?,
            self.replica().log(),
            &self.applier,
        )
    }

    /// Dispatches the requests that are not in progress anywhere. The leader passes them to Raft. A
    /// follower forwards them to the leader, or requests a read index for reads that it can serve
    /// itself. Requests keep waiting while there is no leader, while leadership is being
    /// transferred, and on a follower until the log has reached the minimum level.
    fn dispatch_requests(&mut self) {
        self.requests.place_again = false;
        self.requests.read_index_requests.clear_deadline();
        self.deploys.has_held_commands = holds_commands(self.view(), &self.applier);
        if self.deploys.has_held_commands {
            return;
        }
        if self.state().transfer_target().is_some() || self.admin.requests.retries_transfer() {
            return; // leadership is being transferred; the new leader gets them in milliseconds
        }
        let led_by = self.state().leader(self.replica()).zip(Some(self.replica().term()));
        if std::mem::replace(&mut self.requests.led_by, led_by) != led_by {
            for id in self.admission.on_leader_changed(&mut self.requests.pending) {
                self.redispatch_or_reject_unappended(id);
            }
            self.leadership.trials.reset();
            for id in self.requests.forwarded.to_requeue(&self.requests.pending, led_by.is_some()) {
                self.requeue(id);
            }
        }
        self.admit_waiting_writes();
        for id in self.requests.pending.take_new_from_peers() {
            self.submit_to_raft(id);
        }
        let Some((leader, term)) = led_by else { return }; // without a leader the requests wait
        let leads = leader == self.replica().id;
        if !leads && (!self.may_forward() || self.is_below_min_level()) {
            return;
        }
        let mut reads = Vec::new();
        for id in self.requests.pending.unplaced() {
            let (request, replica) = (&self.requests.pending[id], &self.raft.replica);
            if request.requester == Requester::Reads && (leads || replica.is_recovering()) {
                self.remove_request(id);
            } else if self.has_lost_required_leadership(request.placement) {
                self.reply(id, refused(request, Outcome::Refused(NodeRefusal::Deposed)));
            } else if leads {
                self.submit_to_raft(id);
            } else if may_run_here(request, replica) && !self.is_unloaded() {
                reads.push(id);
            } else if request.placement == Placement::Here {
                // The request must run on this node, so it waits until that is possible.
            } else if request.grouping == Grouping::Shared && !request.writes {
                // These reads are from different clients, but the leader could only answer them
                // all at once.
                self.split(id, Vec::new());
            } else {
                self.forward_to_leader(id, leader, term);
            }
        }
        let expires = self.now + self.settings.client_timeout;
        if let Some(index_request) = self.requests.read_index_requests.new_request(
            &mut self.requests.pending,
            reads,
            self.now,
            expires,
        ) {
            self.forward_to_leader(index_request, leader, term);
        }
    }

    /// Passes a request to the local Raft state, unless it is a write that must wait for admission.
    fn submit_to_raft(&mut self, id: RequestId) {
        if !self.requests.pending[id].writes || self.state().role() != Role::Leader {
            self.submit_admitted(id, None);
        } else if let Some(work) = self.admit_to_log(id) {
            self.submit_admitted(id, Some(work));
        }
    }

    /// Passes a request to the local Raft state, as a proposal or a read. Rejects it instead if
    /// this node's data is suspect, or if it is a write that was revoked or meets backpressure.
    /// `work` is given for a write at the leader.
    pub(super) fn submit_admitted(&mut self, id: RequestId, work: Option<WriteCost>) {
        if self.checks.own().withholds_data() || self.deploys.is_saving() {
            return match self.requests.pending[id].requester {
                Requester::Peer { .. } => self.redispatch_or_reject_unappended(id),
                _ => self.reply(
                    id,
                    refused(&self.requests.pending[id], Outcome::Refused(NodeRefusal::WrongData)),
                ),
            };
        }
        let (request, logged) = (&self.requests.pending[id], self.applier.bytes_since_snapshot());
        let is_revoked = matches!(request.requester, Requester::Peer { copy, origin: Some(origin), .. }
            if self.peers.is_revoked(&origin, copy.number));
        if work.is_some()
            && (is_revoked
                || self.outruns_replay()
                || !self.snapshots.local.admit_write(&request.operations, logged, self.now))
        {
            return self.on_raft_answer(id, Answer::Busy);
        }
        let before = self.replica().log().last().index;
        let is_stated = self.applier.level() >= Level::FIFTEENTH;
        let entries_ahead = if is_stated { before.0.saturating_sub(self.applied().0) } else { 0 };
        let input = raft_input(
            &mut self.requests.pending,
            id,
            &self.raft.replica,
            self.settings.incarnation,
            entries_ahead,
        );
        self.step(input);
        let index = self.replica().log().last().index;
        if let Some(work) = work.filter(|_| index > before) {
            self.admission.on_appended(index, work, self.now);
        }
    }

    /// Sends a request to the leader of `term`, unless the request is being held back or is backing
    /// off from that leader.
    fn forward_to_leader(&mut self, id: RequestId, leader: NodeId, term: Term) {
        let to = (leader, term, self.peers.incarnation(leader));
        let is_plain_protocol = self.replica().config.is_plain_protocol();
        let generation = self.replica().directory_generation();
        if let Some(copy) = self.requests.forwarded.next_copy(
            &mut self.requests.pending,
            id,
            to,
            is_plain_protocol,
            generation,
            self.now,
        ) {
            self.outbox.send(leader, Content::Forward(copy));
        }
    }

    /// Handles Raft's answer to a submitted request: the write was appended, the read may run at a
    /// given index, or the request was rejected.
    pub(super) fn on_raft_answer(&mut self, id: RequestId, answer: Answer) {
        // A read may have timed out in the meantime.
        let Some(request) = self.requests.pending.get(id) else { return };
        match answer {
            Answer::Appended(position) => {
                self.applier.wait_for(position, id);
                self.requests.pending.set_stage(id, RequestStage::Appended(position));
            }
            Answer::ReadAt(index) => match request.requester {
                Requester::Peer { copy, .. } if request.operations.is_empty() => {
                    self.remove_request(id);
                    let now = self.leader_log_time.unwrap_or_default();
                    let time = self.applier.time_of_read_at(index, self.replica().log(), now);
                    self.reply_to_peer(copy, ForwardOutcome::ReadIndex(index, time));
                }
                _ => self.read_at(id, index, ReadTime::Now, NEVER),
            },
            Answer::NotLeader => self.redispatch_or_reject_unappended(id),
            Answer::Busy => self.reply(id, refused(request, Outcome::Busy)),
            Answer::DiskFull => self.reply(id, refused(request, Outcome::Full)),
            // Raft gives these answers only to admin requests.
            Answer::MemberUnresponsive(_)
            | Answer::LevelTooLow(..)
            | Answer::TransferringLeadership(_)
            | Answer::NoTransferTarget
            | Answer::MembershipChangeInProgress
            | Answer::MembershipVersionMismatch(_)
            | Answer::NewVoterLagging(_)
            | Answer::InvalidMembership => {}
        }
    }

    /// Handles Raft's answer to a proposed no-op entry. If the entry was appended, the reads that
    /// were waiting for it are scheduled at its index. Otherwise they are rejected or dispatched
    /// again.
    pub(super) fn on_no_op_answer(&mut self, answer: Answer) {
        for id in self.requests.no_ops.take_held() {
            match answer {
                Answer::Appended(entry) => self.read_at(id, entry.index, ReadTime::Applied, NEVER),
                Answer::Busy => self.reply(id, Outcome::Busy),
                Answer::DiskFull => self.reply(id, Outcome::Full),
                _ => self.redispatch_or_reject_unappended(id),
            }
        }
    }

    /// Handles the leader's reply to a forwarded request: the final outcome, a read index for the
    /// reads that wait on this node, or a report that the leader does not have the request.
    pub(super) fn on_forward_reply(
        &mut self,
        from: NodeId,
        incarnation: Boot,
        reply: ForwardReply,
    ) {
        match self.requests.forwarded.on_reply(
            &mut self.requests.pending,
            (from, incarnation),
            reply,
            self.now,
        ) {
            Some((id, ReplyEffect::Outcome(outcome))) => self.reply(id, outcome),
            Some((index_request, ReplyEffect::ReadAt(index, time))) => {
                let until = local_read_deadline(self.now, self.replica());
                self.requests
                    .read_index_requests
                    .on_index(self.requests.pending[index_request].arrived, index);
                for read in
                    self.requests.read_index_requests.close(&self.requests.pending, index_request)
                {
                    let stays = self.requests.pending[read].placement == Placement::Here;
                    let deadline = if stays { NEVER } else { until };
                    self.read_at(read, index, ReadTime::Then(time), deadline);
                }
                self.remove_request(index_request);
            }
            Some((id, ReplyEffect::Missing)) => self.requeue(id),
            None => {}
        }
    }

    /// Handles the applier's result for a request that was waiting for an entry to be applied.
    /// Usually replies to it, but may dispatch it again, for example if another entry replaced its
    /// own.
    pub(super) fn on_apply_result(&mut self, finished: FinishedRequest) {
        match finished {
            FinishedRequest::Applied { id, position, replies } => {
                self.reply(id, Outcome::Done { replies, position: Some(position) });
            }
            FinishedRequest::Read { id, replies } => {
                self.reply(id, Outcome::Done { replies, position: None });
            }
            FinishedRequest::Split { id, replies } => self.split(id, replies),
            FinishedRequest::Replaced { id } => self.redispatch_or_reject_unappended(id),
            // The entry is a duplicate, and the original's result is lost if a snapshot covered it
            // on this node. A forwarding peer is not told so: it gets the result from its own log.
            FinishedRequest::Repeated { id, position } => {
                self.reply(id, Outcome::Uncertain { position: Some(position) });
            }
            FinishedRequest::Due { id } if self.leader_log_time.is_some() => {
                self.requests.pending.set_stage(id, RequestStage::Asked);
                self.requests.no_ops.hold(id);
            }
            FinishedRequest::Due { id } => self.leave_to_leader(id),
        }
    }

    /// Handles messages to `to` that the transport refused, and that were therefore definitely not
    /// sent. Forwarded requests are dispatched again, and replies are resent in smaller parts. If
    /// even an empty `AppendEntries` was refused, Raft is told that replication to `to` is blocked.
    pub fn on_send_failed(&mut self, to: NodeId, envelopes: &[Envelope]) {
        for envelope in envelopes {
            match &envelope.content {
                Content::Forward(forward) => {
                    self.requests.forwarded.withdraw(
                        &mut self.requests.pending,
                        forward.request_id,
                        to,
                        self.now,
                    );
                }
                Content::ForwardReply(reply) => {
                    let copy =
                        PeerCopy { node: to, number: reply.request_id, first: reply.request_id };
                    self.requests.long_replies.add(copy, &reply.outcome, self.now);
                }
                // Only an empty append shows that the link is blocked. One with entries may just
                // have been too large for the send queue of a slow link.
                Content::Raft { message: Message::AppendEntries(append), .. }
                    if append.entries.is_empty() =>
                {
                    self.raft.on_empty_append_not_sent(to, self.now);
                }
                _ => {}
            }
        }
    }

    /// Stops waiting for the current attempt of a request, and queues it to be dispatched again.
    fn requeue(&mut self, id: RequestId) {
        self.unregister_from_stage(id);
        self.requests.pending.requeue(id);
    }
}
