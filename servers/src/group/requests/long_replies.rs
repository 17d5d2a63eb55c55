//! Replies to other nodes' batches that are too long for one frame, or that the transport could not
//! take. They are sent in parts, each after the one before was acknowledged. Must never give up a
//! reply while its parts are acknowledged: what a command has removed from the state machine may
//! exist nowhere else.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use messages::{ForwardOutcome, ForwardReplyAck, ForwardReplyPart, NodeId, NotAppended, wire};
use states::{Micros, Time};

use crate::group::api::Outcome;
use crate::group::requests::forward::SILENT_HEARTBEATS;
use crate::group::requests::pending::PeerCopy;
use crate::group::settings::ServerSettings;

/// Maximum number of replies to one node that have a part in flight at the same time. With parts of
/// the usual size, they fill half of the transport's queue for a lane.
const MAX_PARTS_IN_FLIGHT: usize = 16;

/// Total size of the replies in flight, in bytes, above which no more forwarded batches are
/// accepted. A node with little memory uses a lower limit.
const MAX_TOTAL_BYTES: u64 = 256 << 20;

/// All long replies that are being sent in parts.
#[derive(Debug)]
pub struct LongReplies {
    nodes: BTreeMap<NodeId, PeerReplies>,
    bytes: usize,
    max_bytes: usize,
    /// Maximum size of a part, in bytes.
    part: usize,
    /// Time until a part is sent again. It doubles with each repetition.
    resend_interval: Micros,
    /// Time without an acknowledgement after which a reply is given up.
    timeout: Micros,
}

/// The replies to one node, by the number of the batch's first copy.
#[derive(Debug, Default)]
struct PeerReplies {
    answers: BTreeMap<u64, OutgoingReply>,
    /// The replies whose next part is ready to be sent, in order. Some may no longer exist.
    ready: VecDeque<u64>,
    /// The replies with a part in flight, and when that part will be resent.
    in_flight: BTreeMap<u64, Time>,
}

#[derive(Debug)]
struct OutgoingReply {
    /// The number of the copy that is answered.
    number: u64,
    /// The encoded outcome.
    bytes: Bytes,
    /// Offset up to which the receiver has acknowledged the bytes.
    acknowledged: usize,
    /// Time until the present part is sent again.
    resend_interval: Micros,
    /// Time when the reply is given up if no part is acknowledged before.
    expires: Time,
}

impl LongReplies {
    pub fn new(settings: &ServerSettings, heartbeat: Micros) -> LongReplies {
        let (part, timeout) = (settings.reply_part, settings.client_timeout);
        let max_bytes = settings.log_bytes.min(MAX_TOTAL_BYTES) as usize;
        let resend_interval = Micros(SILENT_HEARTBEATS * heartbeat.0);
        LongReplies { nodes: BTreeMap::new(), bytes: 0, max_bytes, part, resend_interval, timeout }
    }

    /// Returns the reply to a forwarded batch if it fits into one frame. Returns `None` if the
    /// reply is queued to be sent in parts, or if the outcome is uncertain.
    pub fn reply(&mut self, copy: PeerCopy, outcome: Outcome, now: Time) -> Option<ForwardOutcome> {
        let outcome = match outcome {
            Outcome::Done { replies, .. } => ForwardOutcome::Done(replies),
            Outcome::Busy => ForwardOutcome::NotAppended(NotAppended::Busy),
            Outcome::Full => ForwardOutcome::NotAppended(NotAppended::DiskFull),
            Outcome::NoLeader { .. } | Outcome::Refused(_) | Outcome::Stopped => {
                ForwardOutcome::NotAppended(NotAppended::NotLeader)
            }
            Outcome::Uncertain { .. } => return None,
        };
        if outcome.size() <= self.part {
            return Some(outcome);
        }
        self.add(copy, &outcome, now);
        None
    }

    /// Queues an outcome for the node that sent `copy`, if there is room. Otherwise that node asks
    /// again, or learns the outcome from its own log.
    pub fn add(&mut self, copy: PeerCopy, outcome: &ForwardOutcome, now: Time) {
        if self.is_full() {
            return;
        }
        let mut bytes = Vec::with_capacity(outcome.size() + 64);
        wire::encode(outcome, &mut bytes);
        let node = self.nodes.entry(copy.node).or_default();
        self.bytes -= node.forget(copy.first);
        self.bytes += bytes.len();
        let answer = OutgoingReply {
            number: copy.number,
            bytes: Bytes::from(bytes),
            acknowledged: 0,
            resend_interval: self.resend_interval,
            expires: now + self.timeout,
        };
        node.insert(copy.first, answer);
    }

    /// Redirects the reply for a batch to another copy of it, and restarts from the first part.
    /// Returns whether there is such a reply.
    pub fn redirect_reply(&mut self, copy: PeerCopy, now: Time) -> bool {
        let Some(node) = self.nodes.get_mut(&copy.node) else { return false };
        let Some(answer) = node.answers.remove(&copy.first) else { return false };
        node.in_flight.remove(&copy.first);
        let (resend_interval, expires) = (self.resend_interval, now + self.timeout);
        node.insert(
            copy.first,
            OutgoingReply {
                number: copy.number,
                acknowledged: 0,
                resend_interval,
                expires,
                ..answer
            },
        );
        true
    }

    /// Handles a node's acknowledgement of a part.
    pub fn on_part_acknowledged(&mut self, from: NodeId, reply: ForwardReplyAck, now: Time) {
        let Some(node) = self.nodes.get_mut(&from) else { return };
        let is_it = |first: &&u64| {
            node.answers.get(first).is_some_and(|answer| answer.number == reply.request_id)
        };
        let Some(first) = node.in_flight.keys().find(is_it).copied() else { return };
        let Some(answer) = node.answers.get_mut(&first) else { return };
        let acknowledged = usize::try_from(reply.received_bytes).unwrap_or(usize::MAX);
        if acknowledged <= answer.acknowledged {
            return;
        }
        node.in_flight.remove(&first);
        if acknowledged < answer.bytes.len() {
            (answer.acknowledged, answer.resend_interval) = (acknowledged, self.resend_interval);
            answer.expires = now + self.timeout;
            node.ready.push_back(first);
        } else {
            self.bytes -= node.forget(first);
            self.nodes.retain(|_, node| !node.answers.is_empty());
        }
    }

    /// Returns the parts to send now.
    pub fn next_parts(&mut self, now: Time) -> Vec<(NodeId, ForwardReplyPart)> {
        let mut parts = Vec::new();
        for (to, node) in &mut self.nodes {
            node.requeue_timed_out(now);
            while node.in_flight.len() < MAX_PARTS_IN_FLIGHT
                && let Some(first) = node.ready.pop_front()
            {
                match node.answers.get(&first) {
                    Some(answer) if answer.expires <= now => self.bytes -= node.forget(first),
                    Some(answer) if !node.in_flight.contains_key(&first) => {
                        node.in_flight.insert(first, now + answer.resend_interval);
                        parts.push((*to, answer.part(self.part)));
                    }
                    Some(_) | None => {}
                }
            }
        }
        self.nodes.retain(|_, node| !node.answers.is_empty());
        parts
    }

    /// Returns when `next_parts` has something to do again.
    pub fn deadline(&self) -> Option<Time> {
        self.nodes.values().filter_map(PeerReplies::deadline).min()
    }

    /// Returns the number of replies.
    pub fn count(&self) -> usize {
        self.nodes.values().map(|node| node.answers.len()).sum()
    }

    /// Returns whether no more replies can be accepted.
    pub fn is_full(&self) -> bool {
        self.bytes > self.max_bytes
    }
}

impl PeerReplies {
    fn insert(&mut self, first: u64, answer: OutgoingReply) {
        self.answers.insert(first, answer);
        self.ready.push_back(first);
    }

    /// Removes a reply. Returns the number of bytes that this frees.
    fn forget(&mut self, first: u64) -> usize {
        self.in_flight.remove(&first);
        self.answers.remove(&first).map_or(0, |answer| answer.bytes.len())
    }

    /// Queues the parts that were not acknowledged in time to be resent, ahead of others.
    fn requeue_timed_out(&mut self, now: Time) {
        let late = self.in_flight.extract_if(.., |_, due| *due <= now);
        for (first, _) in late {
            if let Some(answer) = self.answers.get_mut(&first) {
                answer.resend_interval = Micros(answer.resend_interval.0 * 2);
                self.ready.push_front(first);
            }
        }
    }

    fn deadline(&self) -> Option<Time> {
        let has_turn = self.in_flight.len() < MAX_PARTS_IN_FLIGHT && !self.ready.is_empty();
        if has_turn { Some(Time(0)) } else { self.in_flight.values().min().copied() }
    }
}

impl OutgoingReply {
    fn part(&self, part: usize) -> ForwardReplyPart {
        let end = self.bytes.len().min(self.acknowledged + part.max(1));
        let bytes = self.bytes.slice(self.acknowledged..end);
        let (total_size, offset) = (self.bytes.len() as u64, self.acknowledged as u64);
        ForwardReplyPart { request_id: self.number, total_size, offset, bytes }
    }
}
