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
const AT_ONCE: usize = 16;

/// Total size of the replies in flight, in bytes, above which no more forwarded batches are
/// accepted. A node with little memory uses a lower limit.
const MOST_BYTES: u64 = 256 << 20;

/// All long replies that are being sent in parts.
#[derive(Debug)]
pub struct Answers {
    nodes: BTreeMap<NodeId, ToNode>,
    bytes: usize,
    most_bytes: usize,
    /// Maximum size of a part, in bytes.
    part: usize,
    /// Time until a part is sent again. It doubles with each repetition.
    resend_interval: Micros,
    /// Time without an acknowledgement after which a reply is given up.
    timeout: Micros,
}

/// The replies to one node, by the number of the batch's first copy.
#[derive(Debug, Default)]
struct ToNode {
    answers: BTreeMap<u64, OutgoingReply>,
    /// The replies whose next part is ready to be sent, in order. Some may no longer exist.
    turns: VecDeque<u64>,
    /// The replies with a part in flight, and when that part will be resent.
    under_way: BTreeMap<u64, Time>,
}

#[derive(Debug)]
struct OutgoingReply {
    /// The number of the copy that is answered.
    number: u64,
    /// The encoded outcome.
    bytes: Bytes,
    /// Offset up to which the receiver has acknowledged the bytes.
    taken: usize,
    /// Time until the present part is sent again.
    resend_interval: Micros,
    /// Time when the reply is given up if no part is acknowledged before.
    expires: Time,
}

impl Answers {
    pub fn new(settings: &ServerSettings, heartbeat: Micros) -> Answers {
        let (part, timeout) = (settings.reply_part, settings.client_timeout);
        let most_bytes = settings.log_bytes.min(MOST_BYTES) as usize;
        let resend_interval = Micros(SILENT_HEARTBEATS * heartbeat.0);
        Answers { nodes: BTreeMap::new(), bytes: 0, most_bytes, part, resend_interval, timeout }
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
            taken: 0,
            resend_interval: self.resend_interval,
            expires: now + self.timeout,
        };
        node.insert(copy.first, answer);
    }

    /// Redirects the reply for a batch to another copy of it, and restarts from the first part.
    /// Returns whether there is such a reply.
    pub fn hand_to(&mut self, copy: PeerCopy, now: Time) -> bool {
        let Some(node) = self.nodes.get_mut(&copy.node) else { return false };
        let Some(answer) = node.answers.remove(&copy.first) else { return false };
        node.under_way.remove(&copy.first);
        let (resend_interval, expires) = (self.resend_interval, now + self.timeout);
        node.insert(
            copy.first,
            OutgoingReply { number: copy.number, taken: 0, resend_interval, expires, ..answer },
        );
        true
    }

    /// Handles a node's acknowledgement of a part.
    pub fn on_taken(&mut self, from: NodeId, reply: ForwardReplyAck, now: Time) {
        let Some(node) = self.nodes.get_mut(&from) else { return };
        let is_it = |first: &&u64| {
            node.answers.get(first).is_some_and(|answer| answer.number == reply.request_id)
        };
        let Some(first) = node.under_way.keys().find(is_it).copied() else { return };
        let Some(answer) = node.answers.get_mut(&first) else { return };
        let taken = usize::try_from(reply.received_bytes).unwrap_or(usize::MAX);
        if taken <= answer.taken {
            return;
        }
        node.under_way.remove(&first);
        if taken < answer.bytes.len() {
            (answer.taken, answer.resend_interval) = (taken, self.resend_interval);
            answer.expires = now + self.timeout;
            node.turns.push_back(first);
        } else {
            self.bytes -= node.forget(first);
            self.nodes.retain(|_, node| !node.answers.is_empty());
        }
    }

    /// Returns the parts to send now.
    pub fn next(&mut self, now: Time) -> Vec<(NodeId, ForwardReplyPart)> {
        let mut parts = Vec::new();
        for (to, node) in &mut self.nodes {
            node.look_at_late(now);
            while node.under_way.len() < AT_ONCE
                && let Some(first) = node.turns.pop_front()
            {
                match node.answers.get(&first) {
                    Some(answer) if answer.expires <= now => self.bytes -= node.forget(first),
                    Some(answer) if !node.under_way.contains_key(&first) => {
                        node.under_way.insert(first, now + answer.resend_interval);
                        parts.push((*to, answer.part(self.part)));
                    }
                    Some(_) | None => {}
                }
            }
        }
        self.nodes.retain(|_, node| !node.answers.is_empty());
        parts
    }

    /// Returns when `next` has something to do again.
    pub fn deadline(&self) -> Option<Time> {
        self.nodes.values().filter_map(ToNode::deadline).min()
    }

    /// Returns the number of replies.
    pub fn count(&self) -> usize {
        self.nodes.values().map(|node| node.answers.len()).sum()
    }

    /// Returns whether no more replies can be accepted.
    pub fn is_full(&self) -> bool {
        self.bytes > self.most_bytes
    }
}

impl ToNode {
    fn insert(&mut self, first: u64, answer: OutgoingReply) {
        self.answers.insert(first, answer);
        self.turns.push_back(first);
    }

    /// Removes a reply. Returns the number of bytes that this frees.
    fn forget(&mut self, first: u64) -> usize {
        self.under_way.remove(&first);
        self.answers.remove(&first).map_or(0, |answer| answer.bytes.len())
    }

    /// Queues the parts that were not acknowledged in time to be resent, ahead of others.
    fn look_at_late(&mut self, now: Time) {
        let late = self.under_way.extract_if(.., |_, due| *due <= now);
        for (first, _) in late {
            if let Some(answer) = self.answers.get_mut(&first) {
                answer.resend_interval = Micros(answer.resend_interval.0 * 2);
                self.turns.push_front(first);
            }
        }
    }

    fn deadline(&self) -> Option<Time> {
        let has_turn = self.under_way.len() < AT_ONCE && !self.turns.is_empty();
        if has_turn { Some(Time(0)) } else { self.under_way.values().min().copied() }
    }
}

impl OutgoingReply {
    fn part(&self, part: usize) -> ForwardReplyPart {
        let end = self.bytes.len().min(self.taken + part.max(1));
        let bytes = self.bytes.slice(self.taken..end);
        let (total_size, offset) = (self.bytes.len() as u64, self.taken as u64);
        ForwardReplyPart { request_id: self.number, total_size, offset, bytes }
    }
}
