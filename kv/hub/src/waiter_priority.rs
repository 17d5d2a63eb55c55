//! Decides which node's waiters go first. The leader learns of each commit before the others, so
//! its waiters would win every contended element. But all nodes see all attempts in the log, so the
//! nodes whose attempt has found nothing go first in that line, in the order of those attempts.
//! This is only a hint.

use std::collections::BTreeMap;

use messages::NodeId;
use states::Micros;
use store::blocking_queries::probe_size;
use store::events::{Key, WaitCondition, WaitQueueKey};

/// Maximum number of lines that have a priority hint.
const MAX_LINES: usize = 4096;
/// Maximum size of a line that gets a hint, in bytes.
const MAX_LINE_BYTES: usize = 1024 + 64;

/// Minimum and maximum time for which an element is left to the nodes whose turn it is, in
/// microseconds. The time is limited because those nodes may have failed.
const GRACE_RANGE_MICROS: (u64, u64) = (10_000, 1_000_000);

/// For each line, the nodes whose attempts have found nothing, in the order in which they go first.
#[derive(Default)]
pub struct NodePriorities {
    lines: BTreeMap<WaitQueueKey, Vec<NodeId>>,
    /// How long this node's last two attempts took. Two are kept, since one may have been delayed
    /// by an election.
    attempts: [u64; 2],
}

impl NodePriorities {
    pub fn note_attempt(&mut self, took: Micros) {
        self.attempts = [self.attempts[1], took.0];
    }

    /// Returns the time that another node gets for its attempt, estimated from this node's own
    /// round trip.
    pub fn grace_period(&self) -> Micros {
        Micros(
            GRACE_RANGE_MICROS.1.min(GRACE_RANGE_MICROS.0 + self.attempts[0].min(self.attempts[1])),
        )
    }

    /// Records a node's attempt. The node joins the line's order if it found nothing, and leaves it
    /// if it was served.
    pub fn record_attempt(&mut self, line: &WaitQueueKey, node: NodeId, is_served: bool) {
        if is_served {
            return self.remove_nodes(line, |other| other == node);
        }
        if self.lines.len() >= MAX_LINES {
            self.lines.pop_first();
        }
        if !self.has(line, node) && probe_size(line) <= MAX_LINE_BYTES {
            self.lines.entry(line.clone()).or_default().push(node);
        }
    }

    pub fn has(&self, line: &WaitQueueKey, node: NodeId) -> bool {
        self.lines.get(line).is_some_and(|nodes| nodes.contains(&node))
    }

    pub fn has_hints_for(&self, key: &Key) -> bool {
        self.lines
            .range((key.clone(), WaitCondition::Element)..)
            .next()
            .is_some_and(|(line, _)| line.0 == *key)
    }

    /// Returns the nodes that go before this one.
    pub fn nodes_ahead(&self, line: &WaitQueueKey, node: NodeId) -> &[NodeId] {
        self.lines
            .get(line)
            .and_then(|nodes| nodes.split(|other| *other == node).next())
            .unwrap_or_default()
    }

    pub fn remove_nodes(&mut self, line: &WaitQueueKey, goes: impl Fn(NodeId) -> bool) {
        let Some(nodes) = self.lines.get_mut(line) else { return };
        nodes.retain(|node| !goes(*node));
        if nodes.is_empty() {
            self.lines.remove(line);
        }
    }

    pub fn clear(&mut self) {
        self.lines.clear();
    }
}
