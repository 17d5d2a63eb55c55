//! The way of a request through the tables, in its order: it arrives, is passed to the rules or to
//! the leader, is answered by them, perhaps comes back, and ends.

use messages::{
    Boot, Content, Envelope, Forward, ForwardOutcome, ForwardReply, LogIndex, Message, NodeId,
    NotAppended, Origin, Term,
};
use states::{Answer, RequestId, Role, Time};

use super::Server;
use crate::group::api::{
    AT_WITNESS, BEHIND, Batch, DEPOSED, NO_MEMBER, Outcome, Token, WHILE_LED, WRONG_DATA,
};
use crate::group::apply::applier::{AsOf, Finished};
use crate::group::requests::forward::Replied;
use crate::group::requests::pending::{
    ForwardedCopy, Grouping, PeerCopy, Placement, Request, RequestStage, Requester,
};
use crate::group::requests::proposals::{ask, refused, timed_out};
use crate::group::requests::read_index::{NEVER, end_of_timeout, may_ask, may_run_here};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    pub(super) fn on_batch(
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
            return self.outbox.replies.push((token, AT_WITNESS));
        }
        if self.health.own.withholds_data() {
            return self.outbox.replies.push((token, WRONG_DATA));
        }
        if self.is_deposed(placement) {
            return self.outbox.replies.push((token, DEPOSED));
        }
        if stale.is_none()
            && let Some(replies) = self.read_by_lease(&operations)
        {
            return self.outbox.replies.push((token, Outcome::Done { replies, position: None }));
        }
        // A node that was removed gets no more writes, so its own state is no answer.
        let replica = self.replica();
        if !replica.membership().is_member(replica.id) && (stale.is_some() || !self.may_forward()) {
            return self.outbox.replies.push((token, NO_MEMBER));
        }
        if stale == Some(WHILE_LED) && (!self.state().hears_leader(replica) || self.is_unloaded()) {
            return self.outbox.replies.push((token, BEHIND));
        }
        let expires = arrived + self.settings.client_timeout;
        let mut request = Request::new(Requester::Client(token), operations, arrived, expires);
        (request.placement, request.grouping) = (placement, grouping);
        let is_fresh = |age| self.requests.questions.is_fresh(age, self.now, self.applied());
        let local = !request.writes && stale.is_some_and(is_fresh) && !self.is_unloaded();
        match self.requests.pending.add(request) {
            Some(id) if local => self.read_at(id, self.applied(), AsOf::Heard, NEVER),
            Some(_) => {}
            None => self.outbox.replies.push((token, Outcome::Busy)),
        }
    }

    /// Returns whether a leader can be expected to answer this node. A request that stays here can
    /// still be refused for certain.
    fn may_forward(&self) -> bool {
        let replica = self.replica();
        // A node that joins passes older statements of the members until it has caught up.
        let is_behind = replica.log().last().index < self.requests.leader_commit;
        (is_behind || replica.membership().is_member(replica.id))
            && self.state().hears_leader(replica)
    }

    fn is_deposed(&self, placement: Placement) -> bool {
        let Placement::InTerm(term) = placement else { return false };
        term != self.replica().term() || self.state().role() != Role::Leader
    }

    /// Returns the number of nodes that are known to hold a committed entry on their disks. A
    /// follower also asks its leader, so that a later call knows more.
    pub fn count_holders(&mut self, index: LogIndex) -> usize {
        if let Some(leader) = self.requests.holders.ask(&self.raft, self.applier.level(), self.now)
        {
            self.send(leader, Content::AskHeld);
        }
        self.requests.holders.count(index, &self.raft, &self.peers, self.now)
    }

    /// Handles a batch that another node forwards to the leader, which this node may be.
    pub(super) fn on_forward(&mut self, from: NodeId, incarnation: Boot, forward: Forward) {
        if !self.replica().membership().is_member(from)
            || !self.peers.admit(from, incarnation, &forward)
        {
            return;
        }
        let Forward { number, leader_term, operations, first, batch, floor, generation, .. } =
            forward;
        let first = if first == 0 { number } else { first };
        let origin =
            (batch > 0).then_some(Origin { node: from, incarnation, number: batch, floor });
        let copy = PeerCopy { node: from, number, first };
        if first != number
            && (self.requests.pending.hand_to(copy)
                || self.requests.long_replies.hand_to(copy, self.now))
        {
            return;
        }
        let expires = self.now + self.settings.client_timeout;
        let requester = Requester::Peer { copy, leader_term, origin, generation };
        let request = Request::new(requester, operations, self.now, expires);
        if self.requests.long_replies.is_full() || self.requests.pending.add(request).is_none() {
            self.reply_to_peer(copy, ForwardOutcome::NotAppended(NotAppended::Busy));
        }
    }

    /// Handles the deadlines of requests, and passes new and returned ones on.
    pub(super) fn advance_requests(&mut self) {
        self.wake_requests();
        self.place_requests();
    }

    /// Reads a leader's log time, and proposes a no-op entry if something waits for that time.
    pub(super) fn advance_log_time(&mut self) {
        self.log_time = self.raft.log_time();
        let no_op = self.requests.no_ops.input(self.now, self.no_op_deadline());
        self.step(no_op);
    }

    pub(super) fn no_op_deadline(&self) -> Option<Time> {
        self.requests.no_ops.deadline(self.now, self.log_time?, self.replica().log(), &self.applier)
    }

    /// Passes every request that nobody has to the rules, or forwards it if another node leads.
    fn place_requests(&mut self) {
        self.requests.place_again = false;
        self.requests.questions.clear_deadline();
        if self.state().successor().is_some() {
            return; // its successor gets them, within milliseconds
        }
        for id in self.requests.pending.take_new_of_peers() {
            self.pass_to_rules(id);
        }
        let led_by = self.state().leader(self.replica()).zip(Some(self.replica().term()));
        if std::mem::replace(&mut self.requests.led_by, led_by) != led_by {
            for id in self.requests.forwarded.to_requeue(&self.requests.pending, led_by.is_some()) {
                self.requeue(id);
            }
        }
        let Some((leader, term)) = led_by else { return }; // without a leader the requests wait
        let leads = leader == self.replica().id;
        if !leads && !self.may_forward() {
            return;
        }
        let mut reads = Vec::new();
        for id in self.requests.pending.unplaced() {
            let (request, replica) = (&self.requests.pending[id], &self.raft.replica);
            if request.requester == Requester::Reads && (leads || replica.is_recovering()) {
                self.release(id);
            } else if self.is_deposed(request.placement) {
                self.reply(id, refused(request, DEPOSED));
            } else if leads {
                self.pass_to_rules(id);
            } else if may_run_here(request, replica, self.applier.level()) && !self.is_unloaded() {
                reads.push(id);
            } else if request.placement == Placement::Here {
                // It waits until this node can run it.
            } else if request.grouping == Grouping::Shared && !request.writes {
                self.split(id, Vec::new()); // the leader could only answer them together
            } else {
                self.forward(id, leader, term);
            }
        }
        let expires = self.now + self.settings.client_timeout;
        if let Some(question) =
            self.requests.questions.ask(&mut self.requests.pending, reads, self.now, expires)
        {
            self.forward(question, leader, term);
        }
    }

    fn pass_to_rules(&mut self, id: RequestId) {
        if self.health.own.withholds_data() {
            return match self.requests.pending[id].requester {
                Requester::Peer { .. } => self.not_appended(id),
                _ => self.reply(id, refused(&self.requests.pending[id], WRONG_DATA)),
            };
        }
        let (request, logged) = (&self.requests.pending[id], self.applier.logged());
        if request.writes
            && self.state().role() == Role::Leader
            && (self.outruns_replay()
                || !self.snapshots.own.admits(&request.operations, logged, self.now))
        {
            return self.on_answer(id, Answer::Busy);
        }
        let input =
            ask(&mut self.requests.pending, id, &self.raft.replica, self.settings.incarnation);
        self.step(input);
    }

    fn forward(&mut self, id: RequestId, leader: NodeId, term: Term) {
        let (to, level) = ((leader, term, self.peers.incarnation(leader)), self.applier.level());
        let generation = self.replica().generation();
        if let Some(copy) = self.requests.forwarded.hand_out(
            &mut self.requests.pending,
            id,
            to,
            level,
            generation,
            self.now,
        ) {
            self.send(leader, Content::Forward(copy));
        }
    }

    /// Handles what the rules answer to a request.
    pub(super) fn on_answer(&mut self, id: RequestId, answer: Answer) {
        let Some(request) = self.requests.pending.get(id) else { return }; // a read may have timed out
        match answer {
            Answer::Appended(position) => {
                self.applier.wait_for(position, id);
                self.requests.pending.set(id, RequestStage::Appended(position));
            }
            Answer::ReadAt(index) => match request.requester {
                Requester::Peer { copy, .. } if request.operations.is_empty() => {
                    self.release(id);
                    let time = self.log_time.unwrap_or_default();
                    self.reply_to_peer(copy, ForwardOutcome::ReadAt(index, time));
                }
                _ => self.read_at(id, index, AsOf::Now, NEVER),
            },
            Answer::NotLeader => self.not_appended(id),
            Answer::Busy => self.reply(id, refused(request, Outcome::Busy)),
            Answer::Full => self.reply(id, refused(request, Outcome::Full)),
            // Only to admin requests.
            Answer::Unheard(_)
            | Answer::Outdated(..)
            | Answer::Transferring(_)
            | Answer::NoSuccessor
            | Answer::Changing
            | Answer::OtherVersion(_)
            | Answer::Lags(_)
            | Answer::InvalidMembers => {}
        }
    }

    /// Handles what the rules answer to a no-op entry: the reads that wait for it go on, or are
    /// refused.
    pub(super) fn on_no_op(&mut self, answer: Answer) {
        for id in self.requests.no_ops.take_held() {
            match answer {
                Answer::Appended(entry) => self.read_at(id, entry.index, AsOf::Applied, NEVER),
                Answer::Busy => self.reply(id, Outcome::Busy),
                Answer::Full => self.reply(id, Outcome::Full),
                _ => self.not_appended(id),
            }
        }
    }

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
            Some((id, Replied::Outcome(outcome))) => self.reply(id, outcome),
            Some((question, Replied::ReadAt(index, time))) => {
                let until = end_of_timeout(self.now, self.replica());
                self.requests.questions.on_index(self.requests.pending[question].arrived, index);
                for read in self.requests.questions.close(&self.requests.pending, question) {
                    let stays = self.requests.pending[read].placement == Placement::Here;
                    self.read_at(read, index, AsOf::Then(time), if stays { NEVER } else { until });
                }
                self.release(question);
            }
            Some((id, Replied::Missing)) => self.requeue(id),
            None => {}
        }
    }

    /// Handles what has become of a request that waited in the applier.
    pub(super) fn on_finished(&mut self, finished: Finished) {
        match finished {
            Finished::Applied { id, position, replies } => {
                self.reply(id, Outcome::Done { replies, position: Some(position) });
            }
            Finished::Read { id, replies } => {
                self.reply(id, Outcome::Done { replies, position: None });
            }
            Finished::Split { id, replies } => self.split(id, replies),
            Finished::Replaced { id } => self.not_appended(id),
            // The result is lost if a snapshot covered it here. A peer is not told that: it has the
            // result from its own log.
            Finished::Repeated { id, position } => {
                self.reply(id, Outcome::Uncertain { position: Some(position) });
            }
            Finished::Due { id } if self.log_time.is_some() => {
                self.requests.pending.set(id, RequestStage::Asked);
                self.requests.no_ops.hold(id);
            }
            Finished::Due { id } => self.leave_to_leader(id),
        }
    }

    /// Wakes the requests that need attention: some can be placed again, others are too old for
    /// that.
    fn wake_requests(&mut self) {
        for id in self.requests.pending.due(self.now) {
            self.extend_timeout(id);
            let expired = self.requests.pending[id].expires <= self.now;
            match self.requests.pending[id].stage {
                RequestStage::Unplaced { .. } if expired => self.time_out(id),
                _ if expired => {} // may still be answered in this turn
                RequestStage::Unplaced { .. } => {
                    self.requests.pending.set(id, RequestStage::Unplaced { avoid: None })
                }
                RequestStage::Forwarded(_) if self.requests.pending[id].may_repeat() => {
                    self.on_overdue(id)
                }
                RequestStage::ReadAt(index, until) if until <= self.now => {
                    self.on_late_read(id, index)
                }
                // It was only woken to get more time.
                RequestStage::Forwarded(_)
                | RequestStage::ReadAt(..)
                | RequestStage::Asked
                | RequestStage::Appended(_) => {}
            }
        }
    }

    /// Handles messages that certainly never left for `to`: forwarded batches are placed again,
    /// replies are sent in parts instead, and a leader learns that its entries cannot leave.
    pub fn not_sent(&mut self, to: NodeId, envelopes: &[Envelope]) {
        for envelope in envelopes {
            match &envelope.content {
                Content::Forward(forward) => {
                    self.requests.forwarded.withdraw(
                        &mut self.requests.pending,
                        forward.number,
                        to,
                        self.now,
                    );
                }
                Content::ForwardReply(reply) if self.peers.takes_parts(to) => {
                    let copy = PeerCopy { node: to, number: reply.number, first: reply.number };
                    self.requests.long_replies.add(copy, &reply.outcome, self.now);
                }
                // An append with entries may only have been too long for the queue of a slow link.
                Content::Raft { message: Message::AppendEntries(append), .. }
                    if append.entries.is_empty() =>
                {
                    self.raft.on_poll_not_sent(to, self.now);
                }
                _ => {}
            }
        }
    }

    /// Polls the leader for a copy without a reply. Where that is not possible, another copy goes.
    fn on_overdue(&mut self, id: RequestId) {
        let replica = &self.raft.replica;
        let is_of_term = |copy: ForwardedCopy| copy.term == replica.term();
        if may_ask(replica, self.applier.level())
            && matches!(self.requests.pending[id].stage, RequestStage::Forwarded(copy) if is_of_term(copy))
            && let Some((leader, poll)) = self.requests.forwarded.poll(
                &mut self.requests.pending,
                id,
                replica.generation(),
                self.now,
            )
        {
            return self.send(leader, Content::Forward(poll));
        }
        self.requeue(id);
    }

    /// Gives up waiting for the present copy of a request.
    fn requeue(&mut self, id: RequestId) {
        self.leave_stage(id);
        self.requests.pending.requeue(id);
    }

    /// Handles a request that is certainly not in the log: a client's request is placed again, and
    /// a peer is told.
    pub(super) fn not_appended(&mut self, id: RequestId) {
        let Some(request) = self.requests.pending.get(id) else { return };
        if let Requester::Peer { copy, .. } = request.requester {
            self.requests.pending.remove(id);
            self.reply_to_peer(copy, ForwardOutcome::NotAppended(NotAppended::NotLeader));
        } else {
            self.requests.pending.set(id, RequestStage::Unplaced { avoid: None });
            self.requests.place_again = true;
        }
    }

    /// Ends a request whose time is over. A peer gets no reply, since it has a time-out of its own.
    pub(super) fn time_out(&mut self, id: RequestId) {
        let request = self.release(id).expect("it waits");
        if let Requester::Client(token) = request.requester {
            let outcome = match request.stage {
                RequestStage::ReadAt(..) | RequestStage::Unplaced { .. }
                    if request.placement == Placement::Here && self.requests.led_by.is_some() =>
                {
                    BEHIND
                }
                RequestStage::Unplaced { .. } if self.requests.forwarded.holds_back(&request) => {
                    refused(&request, Outcome::Busy)
                }
                _ => timed_out(&request, self.now, self.replica(), &self.peers),
            };
            self.outbox.replies.push((token, outcome));
        }
    }

    /// Replies to a request and removes it.
    pub(super) fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let Some(request) = self.release(id) else { return };
        match request.requester {
            Requester::Client(token) => self.outbox.replies.push((token, outcome)),
            Requester::Peer { copy, .. } => {
                let (writes, parts) = (request.writes, self.peers.takes_parts(copy.node));
                if let Some(short) =
                    self.requests.long_replies.reply(copy, outcome, writes, parts, self.now)
                {
                    self.reply_to_peer(copy, short);
                }
            }
            Requester::Reads => {}
        }
    }

    /// Sends the parts of long replies that may leave now.
    pub(super) fn send_answers(&mut self) {
        for (to, part) in self.requests.long_replies.next(self.now) {
            self.send(to, Content::ForwardReplyPart(part));
        }
    }

    fn reply_to_peer(&mut self, copy: PeerCopy, outcome: ForwardOutcome) {
        self.send(copy.node, Content::ForwardReply(ForwardReply { number: copy.number, outcome }));
    }

    /// Removes a request from all tables. If it is a question, its reads are placed again.
    pub(super) fn release(&mut self, id: RequestId) -> Option<Box<Request>> {
        self.leave_stage(id);
        let request = self.requests.pending.remove(id)?;
        if request.requester == Requester::Reads {
            for read in self.requests.questions.close(&self.requests.pending, id) {
                self.requests.pending.set(read, RequestStage::Unplaced { avoid: None });
            }
            self.requests.place_again = true; // other reads, too, may have waited for a question to end
        }
        Some(request)
    }

    /// Removes a request from the table that has it in its present stage.
    pub(super) fn leave_stage(&mut self, id: RequestId) {
        let Some(request) = self.requests.pending.get(id) else { return };
        match request.stage {
            RequestStage::Forwarded(copy) => self.requests.forwarded.forget(copy.number),
            RequestStage::Appended(position) => self.applier.forget_proposal(position),
            RequestStage::ReadAt(index, _) => self.applier.forget_read(index, id),
            RequestStage::Asked => self.requests.no_ops.forget(id),
            RequestStage::Unplaced { .. } => {}
        }
    }
}
