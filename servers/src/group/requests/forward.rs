//! The copies of batches that this node has forwarded to the leader ("Forwarding" in
//! `docs/internals/design.md`). Must never let a batch take effect twice, although frames arrive
//! twice and late, nodes restart, and leaders change.
//!
//! A batch can have several copies: the next leader gets a copy if the last leader is gone. In the
//! log the copies say where they come from, so that only the first takes effect, and the client's
//! node knows its result when it applies that entry. Logs of older levels do not say so. There only
//! batches that may be executed again have several copies, and their client gets the reply to the
//! newest, which is also the last in the log: each copy is for one leader in one term, terms in the
//! log never decrease, and a leader accepts no copy after a later one for the same term.
//!
//! A copy without a reply may only be slow, so a *poll* follows it: a copy without the operations.
//! A leader that has the batch sends its result to the poll. A leader that lacks the batch takes
//! the poll for a read index request, and its answer tells this node to send the batch again.
//!
//! The leader may keep a copy waiting for admission while later ones pass. A client that was told
//! "uncertain" sends its next write, so every later copy *revokes* those of the uncertain write.

use std::collections::BTreeMap;

use bytes::Bytes;
use messages::{
    Boot, Forward, ForwardOutcome, ForwardReply, ForwardReplyAck, ForwardReplyPart, LogIndex,
    LogTime, NodeId, NotAppended, Term, wire,
};
use states::{Micros, RequestId, Time};

use crate::group::api::Outcome;
use crate::group::requests::pending::{
    AvoidedLeader, ForwardedCopy, Request, RequestStage, Requester, Requests,
};
use crate::group::requests::proposals::refused;
use crate::group::settings::ServerSettings;
use crate::storage::format::record::mix;

/// Number of heartbeat intervals without a reply after which a forwarded read is overdue. A
/// batch that enters the log waits twice as long. The time doubles with each further copy, so that
/// a busy leader does not get more work for being slow. Each MiB of a batch adds an interval.
pub const SILENT_HEARTBEATS: u64 = 4;

/// A batch counts as long if its size is at least the window divided by this number.
const LONG_BATCHES_PER_WINDOW: usize = 64;

/// The copies that this node has sent and that may still be answered.
#[derive(Debug)]
pub struct ForwardedCopies {
    /// Number of the next copy.
    next: u64,
    /// See [`Forward::revoked_below`].
    revoked_below: u64,
    out: BTreeMap<u64, InFlightCopy>,
    /// Size of the batches in `out`.
    bytes: usize,
    /// See [`ServerSettings::forward_window_bytes`].
    window: usize,
    heartbeat: Micros,
    client_timeout: Micros,
    /// When a leader has last replied to any copy.
    answered_at: Time,
}

/// A forwarded copy or poll that may still be answered.
#[derive(Debug)]
struct InFlightCopy {
    request: RequestId,
    bytes: usize,
    sent_at: Time,
    /// The numbers of the polls that follow this copy.
    polls: Vec<u64>,
    /// If this is a poll, the number of the copy that it follows.
    follows: Option<u64>,
    /// The parts of a long reply that have arrived.
    answer: Vec<u8>,
}

impl InFlightCopy {
    fn new(request: RequestId, bytes: usize, follows: Option<u64>, sent_at: Time) -> InFlightCopy {
        InFlightCopy { request, bytes, sent_at, polls: Vec::new(), follows, answer: Vec::new() }
    }
}

/// What a leader's reply means for a request.
pub enum ReplyEffect {
    /// The request ends with this outcome.
    Outcome(Outcome),
    /// The request asked for a read index. Its reads may run at this index, and at this log time of
    /// the leader.
    ReadAt(LogIndex, LogTime),
    /// The leader does not have the batch now, but may have had it earlier.
    Missing,
}

impl ForwardedCopies {
    /// Creates an empty collection. Replies name only the number of a copy, so the numbers begin at
    /// a hash of the whole incarnation: two copies of a data directory count the same incarnations.
    pub fn new(settings: &ServerSettings, heartbeat: Micros) -> ForwardedCopies {
        ForwardedCopies {
            next: (mix(settings.incarnation.0) >> 2) + 1,
            revoked_below: 1,
            out: BTreeMap::new(),
            bytes: 0,
            window: settings.forward_window_bytes,
            heartbeat,
            client_timeout: settings.client_timeout,
            answered_at: Time::default(),
        }
    }

    /// Returns whether a request must wait until earlier copies are answered.
    pub(crate) fn holds_back(&self, request: &Request) -> bool {
        request.bytes >= self.window / LONG_BATCHES_PER_WINDOW && self.bytes >= self.window
    }

    /// Returns a new copy of a request for a leader, unless the request avoids that leader or is
    /// held back.
    pub fn next_copy(
        &mut self,
        requests: &mut Requests,
        id: RequestId,
        (to, term, incarnation): (NodeId, Term, Option<Boot>),
        is_plain_protocol: bool,
        directory_generation: LogIndex,
        now: Time,
    ) -> Option<Forward> {
        if let RequestStage::Unplaced { avoid: Some(avoid) } = requests[id].stage
            && (avoid.leader, avoid.term) == (to, term)
        {
            return None;
        }
        if self.holds_back(&requests[id]) {
            return None;
        }
        if is_plain_protocol {
            requests.set_without_origin(id);
        }
        let number = self.add(InFlightCopy::new(id, requests[id].bytes, None, now));
        requests.count_copy(id);
        requests.set_last_sent(id, number);
        let repeat = self.overdue_at(&requests[id], now);
        Some(Forward {
            request_id: number,
            leader_term: term,
            operations: requests[id].operations.clone(),
            first_attempt_request_id: requests
                .set_forwarded(id, ForwardedCopy { number, to, term, incarnation, repeat }),
            accepts_reply_in_parts: true,
            batch_number: id.0,
            lowest_pending_batch: requests.low_water_mark(),
            directory_generation,
            revoked_below: self.revoked_below,
        })
    }

    /// Returns a poll for an overdue batch or read index request, and its receiver. For a read
    /// index request, the answer to the poll is as good as the answer to the original. The caller
    /// must be allowed to request a read index.
    pub fn poll(
        &mut self,
        requests: &mut Requests,
        id: RequestId,
        directory_generation: LogIndex,
        now: Time,
    ) -> Option<(NodeId, Forward)> {
        let Request { stage: RequestStage::Forwarded(copy), requester, .. } = requests[id] else {
            return None;
        };
        self.out.get_mut(&copy.number)?.polls.push(self.next);
        let number = self.add(InFlightCopy::new(id, 0, Some(copy.number), now));
        requests.set_last_sent(id, number);
        let repeat = self.overdue_at(&requests[id], now);
        let first = requests.set_forwarded(id, ForwardedCopy { repeat, ..copy });
        let poll = Forward {
            request_id: number,
            leader_term: copy.term,
            operations: Vec::new(),
            first_attempt_request_id: if requester == Requester::Reads { number } else { first },
            accepts_reply_in_parts: true,
            batch_number: id.0,
            lowest_pending_batch: requests.low_water_mark(),
            directory_generation,
            revoked_below: self.revoked_below,
        };
        Some((copy.to, poll))
    }

    fn add(&mut self, out: InFlightCopy) -> u64 {
        self.bytes += out.bytes;
        self.out.insert(self.next, out);
        self.next += 1;
        self.next - 1
    }

    fn overdue_at(&self, request: &Request, now: Time) -> Time {
        let doublings = request.copies.saturating_sub(u32::from(!request.writes));
        let heartbeats = (SILENT_HEARTBEATS + (request.bytes >> 20) as u64) << doublings;
        now + Micros(heartbeats * self.heartbeat.0)
    }

    /// Handles a reply to a copy. Returns `None` if its request waits on, or is gone.
    pub fn on_reply(
        &mut self,
        requests: &mut Requests,
        (from, incarnation): (NodeId, Boot),
        reply: ForwardReply,
        now: Time,
    ) -> Option<(RequestId, ReplyEffect)> {
        self.answered_at = now;
        let (id, copy) = self.awaited(requests, reply.request_id, from)?;
        let request = &requests[id];
        let outcome = match reply.outcome {
            ForwardOutcome::Done(replies) if replies.len() == request.operations.len() => {
                Outcome::Done { replies, position: None }
            }
            ForwardOutcome::ReadIndex(index, time) if request.requester == Requester::Reads => {
                return Some((id, ReplyEffect::ReadAt(index, time)));
            }
            // A refusal may be that of the poll itself, and so says nothing of the batch.
            ForwardOutcome::ReadIndex(..) | ForwardOutcome::NotAppended(_)
                if reply.request_id != copy.number =>
            {
                return Some((id, ReplyEffect::Missing));
            }
            // No correct peer sends these outcomes for such a request.
            ForwardOutcome::Done(_) | ForwardOutcome::ReadIndex(..) => return None,
            // Only the incarnation that the copy was meant for knows whether it was appended.
            ForwardOutcome::NotAppended(_)
                if request.writes && copy.incarnation != Some(incarnation) =>
            {
                return None;
            }
            ForwardOutcome::NotAppended(NotAppended::Busy) => refused(request, Outcome::Busy),
            ForwardOutcome::NotAppended(NotAppended::DiskFull) => refused(request, Outcome::Full),
            ForwardOutcome::NotAppended(NotAppended::NotLeader) => {
                self.withdraw(requests, copy.number, from, now);
                return None;
            }
        };
        Some((id, ReplyEffect::Outcome(outcome)))
    }

    /// Handles a part of a long reply. Returns its acknowledgement, and the reply once it is
    /// complete.
    pub fn on_part(
        &mut self,
        requests: &mut Requests,
        from: NodeId,
        part: ForwardReplyPart,
        now: Time,
    ) -> (ForwardReplyAck, Option<ForwardReply>) {
        let ForwardReplyPart { request_id, total_size, offset, bytes } = part;
        self.answered_at = now;
        let Some(out) = self.awaited(requests, request_id, from).and(self.out.get_mut(&request_id))
        else {
            return (ForwardReplyAck { request_id, received_bytes: total_size }, None);
        };
        if offset == out.answer.len() as u64 {
            out.answer.extend_from_slice(&bytes);
        }
        let ack = ForwardReplyAck { request_id, received_bytes: out.answer.len() as u64 };
        if ack.received_bytes < total_size {
            let silence = Micros(SILENT_HEARTBEATS * self.heartbeat.0);
            requests.extend_deadlines(out.request, now + silence, now + self.client_timeout);
            return (ack, None);
        }
        let outcome = wire::decode_zero_copy(&Bytes::from(std::mem::take(&mut out.answer)), 0);
        (ack, outcome.ok().map(|outcome| ForwardReply { request_id, outcome }))
    }

    /// Returns the request that waits for a reply to this copy or poll from this node.
    fn awaited(
        &self,
        requests: &Requests,
        number: u64,
        to: NodeId,
    ) -> Option<(RequestId, ForwardedCopy)> {
        let out = self.out.get(&number)?;
        let (id, number) = (out.request, out.follows.unwrap_or(number));
        match requests.get(id)?.stage {
            RequestStage::Forwarded(copy) if copy.number == number && copy.to == to => {
                Some((id, copy))
            }
            _ => None,
        }
    }

    /// Withdraws a copy that certainly has no effect. Its request can be placed again, but not at
    /// once with the same leader.
    pub fn withdraw(&mut self, requests: &mut Requests, number: u64, leader: NodeId, now: Time) {
        let Some((id, copy)) = self.awaited(requests, number, leader) else { return };
        if copy.number != number {
            return; // only a poll
        }
        self.forget(number);
        let avoid = AvoidedLeader { leader, term: copy.term, until: now + self.heartbeat };
        requests.set_stage(id, RequestStage::Unplaced { avoid: Some(avoid) });
    }

    /// Returns the repeatable requests to requeue after the leader has changed: the forwarded ones,
    /// unless a part of their reply has arrived. Requests in this node's own log are included only
    /// if there is a new leader, since they may still be committed there.
    pub fn to_requeue(&self, requests: &Requests, is_led: bool) -> Vec<RequestId> {
        let is_answered = |out: &InFlightCopy| {
            !out.answer.is_empty() || out.polls.iter().any(|poll| !self.out[poll].answer.is_empty())
        };
        let unanswered = self.copies().filter(|out| !is_answered(out));
        let mut ids: Vec<_> = unanswered.map(|out| out.request).collect();
        ids.retain(|id| requests.get(*id).is_some_and(Request::may_repeat));
        if is_led {
            let is_appended =
                |id: &RequestId| matches!(requests[*id].stage, RequestStage::Appended(_));
            let appended = requests.of_clients().into_iter().filter(is_appended);
            ids.extend(appended.filter(|id| requests[*id].may_repeat()));
        }
        ids
    }

    /// Makes sure that a write which is given up takes effect before all that are forwarded from
    /// now on, or never.
    pub fn revoke(&mut self, request: &Request) {
        self.revoked_below = self.revoked_below.max(request.last_sent + 1);
    }

    /// Forgets a copy and its polls. Replies to them are ignored from now on.
    pub fn forget(&mut self, number: u64) {
        let Some(out) = self.out.remove(&number) else { return };
        self.bytes -= out.bytes;
        out.polls.into_iter().for_each(|poll| self.forget(poll));
    }

    /// Returns since when a copy has been waiting without any reply from the leader, if one waits.
    pub fn unanswered_since(&self) -> Option<Time> {
        Some(self.out.first_key_value()?.1.sent_at.max(self.answered_at))
    }

    /// Returns the number of copies that may still be answered.
    pub fn count(&self) -> usize {
        self.copies().count()
    }

    fn copies(&self) -> impl Iterator<Item = &InFlightCopy> {
        self.out.values().filter(|out| out.follows.is_none())
    }
}
