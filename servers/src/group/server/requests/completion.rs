//! The end of a request's life cycle: replying to it, timing it out, and removing it from the
//! server's tables.

use messages::{Content, ForwardOutcome, ForwardReply, NotAppended};
use states::RequestId;

use crate::group::api::{NodeRefusal, Outcome, Token};
use crate::group::requests::pending::{PeerCopy, Placement, Request, RequestStage, Requester};
use crate::group::requests::proposals::{refused, timed_out};
use crate::group::server::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Handles a request that is definitely not in the log. A local client's request is dispatched
    /// again. A peer that forwarded the request gets a `NotLeader` reply.
    pub(in crate::group::server) fn redispatch_or_reject_unappended(&mut self, id: RequestId) {
        let Some(request) = self.requests.pending.get(id) else { return };
        if let Requester::Peer { copy, .. } = request.requester {
            self.requests.pending.remove(id);
            self.reply_to_peer(copy, ForwardOutcome::NotAppended(NotAppended::NotLeader));
        } else {
            self.requests.pending.set_stage(id, RequestStage::Unplaced { avoid: None });
            self.requests.place_again = true;
        }
    }

    /// Removes an expired request, and fails it if it came from a local client. A peer that
    /// forwarded the request gets no reply, because it has its own timeout.
    pub(in crate::group::server) fn time_out(&mut self, id: RequestId) {
        let request = self.remove_request(id).expect("it waits");
        if let Some((leader, _)) = self.requests.led_by {
            self.leadership.trials.on_timeout(&request, leader, &self.raft, self.now);
            self.leadership.send_trial_messages(view!(self), &mut self.outbox);
        }
        if let Requester::Client(token) = request.requester {
            let outcome = match request.stage {
                RequestStage::Unplaced { .. } if self.follows_below_min_level() => {
                    refused(&request, Outcome::Refused(NodeRefusal::LevelTooLow))
                }
                RequestStage::ReadAt(..) | RequestStage::Unplaced { .. }
                    if request.placement == Placement::Here && self.requests.led_by.is_some() =>
                {
                    Outcome::Refused(NodeRefusal::Behind)
                }
                RequestStage::Unplaced { .. }
                    if request.waits_in.is_some() && self.has_active_leader() =>
                {
                    refused(&request, Outcome::Busy)
                }
                RequestStage::ReadAt(..)
                    if self.has_active_leader() && self.has_more_to_apply() =>
                {
                    Outcome::Busy
                }
                RequestStage::Unplaced { .. } if self.requests.forwarded.holds_back(&request) => {
                    refused(&request, Outcome::Busy)
                }
                _ => match timed_out(&request, self.now, self.replica(), &self.peers) {
                    // It has spent its time behind other requests, not waiting for a leader.
                    Outcome::NoLeader { .. } if request.is_late && self.has_active_leader() => {
                        Outcome::Busy
                    }
                    outcome => outcome,
                },
            };
            self.reply_to_client(token, &request, outcome);
        }
    }

    fn reply_to_client(&mut self, token: Token, request: &Request, outcome: Outcome) {
        if matches!(outcome, Outcome::Uncertain { .. }) {
            self.requests.forwarded.revoke(request);
        }
        self.admission.on_outcome(request, &outcome, self.now);
        self.outbox.replies.push((token, outcome));
    }

    pub(in crate::group::server) fn has_active_leader(&self) -> bool {
        self.state().has_active_leader(self.replica())
    }

    /// Replies to a request and removes it.
    pub(in crate::group::server) fn reply(&mut self, id: RequestId, outcome: Outcome) {
        let Some(request) = self.remove_request(id) else { return };
        match request.requester {
            Requester::Client(token) => self.reply_to_client(token, &request, outcome),
            Requester::Peer { copy, .. } => {
                if let Some(short) = self.requests.long_replies.reply(copy, outcome, self.now) {
                    self.reply_to_peer(copy, short);
                }
            }
            Requester::Reads => {}
        }
    }

    /// Sends the next parts of replies to forwarded requests that are too large for one message.
    pub(in crate::group::server) fn send_long_reply_parts(&mut self) {
        for (to, part) in self.requests.long_replies.next_parts(self.now) {
            self.outbox.send(to, Content::ForwardReplyPart(part));
        }
    }

    /// Sends the outcome of a forwarded request back to the node that forwarded it.
    pub(super) fn reply_to_peer(&mut self, copy: PeerCopy, outcome: ForwardOutcome) {
        self.outbox.send(
            copy.node,
            Content::ForwardReply(ForwardReply { request_id: copy.number, outcome }),
        );
    }

    /// Removes a request from all tables without replying, and returns it. If it is a read-index
    /// request to the leader, the reads that were waiting for its answer are dispatched again.
    pub(in crate::group::server) fn remove_request(
        &mut self,
        id: RequestId,
    ) -> Option<Box<Request>> {
        self.unregister_from_stage(id);
        let request = self.requests.pending.remove(id)?;
        self.requests.place_again |= self.admission.on_removed(&request);
        if request.requester == Requester::Reads {
            for read in self.requests.read_index_requests.close(&self.requests.pending, id) {
                self.requests.pending.set_stage(read, RequestStage::Unplaced { avoid: None });
            }
            // Other reads may also have been waiting for this read-index request to finish.
            self.requests.place_again = true;
        }
        Some(request)
    }

    /// Removes a request from the component that tracks it in its current stage: the table of
    /// forwarded requests, the applier, or the reads waiting for a no-op entry. It stays pending.
    pub(in crate::group::server) fn unregister_from_stage(&mut self, id: RequestId) {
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
