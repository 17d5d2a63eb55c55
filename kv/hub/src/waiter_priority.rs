//! Which node's waiters go first. The leader learns of each commit before the others, so its waiters
//! would get every element that is contended. But all nodes see all attempts in the log: those whose
//! attempt has found nothing go first in that line, in their order. This is only a hint.

use std::collections::BTreeMap;

use messages::NodeId;
use states::Micros;
use store::blocking_queries::size_in_look;
use store::events::{Key, Line, Want};

/// Maximum number of lines with a hint, and size of each in bytes.
const MOST_LINES: usize = 4096;
const LONGEST_LINE: usize = 1024 + 64;

/// Least and greatest time for which an element is left to the nodes whose turn it is. They may be
/// dead.
const GRACE: (u64, u64) = (10_000, 1_000_000);

#[derive(Default)]
pub struct Turns {
    lines: BTreeMap<Line, Vec<NodeId>>,
    /// How long this node's last two attempts took. One of them may have met an election.
    attempts: [u64; 2],
}

impl Turns {
    pub fn note_attempt(&mut self, took: Micros) {
        self.attempts = [self.attempts[1], took.0];
    }

    /// Returns the time that another node gets for its attempt. It needs a round trip, as this one
    /// does.
    pub fn grace(&self) -> Micros {
        Micros(GRACE.1.min(GRACE.0 + self.attempts[0].min(self.attempts[1])))
    }

    pub fn note(&mut self, line: &Line, node: NodeId, is_served: bool) {
        if is_served {
            return self.strike(line, |other| other == node);
        }
        if self.lines.len() >= MOST_LINES {
            self.lines.pop_first();
        }
        if !self.has(line, node) && size_in_look(line) <= LONGEST_LINE {
            self.lines.entry(line.clone()).or_default().push(node);
        }
    }

    pub fn has(&self, line: &Line, node: NodeId) -> bool {
        self.lines.get(line).is_some_and(|nodes| nodes.contains(&node))
    }

    pub fn exist_for(&self, key: &Key) -> bool {
        self.lines
            .range((key.clone(), Want::Element)..)
            .next()
            .is_some_and(|(line, _)| line.0 == *key)
    }

    /// Returns the nodes that go before this one.
    pub fn before(&self, line: &Line, node: NodeId) -> &[NodeId] {
        self.lines
            .get(line)
            .and_then(|nodes| nodes.split(|other| *other == node).next())
            .unwrap_or_default()
    }

    pub fn strike(&mut self, line: &Line, goes: impl Fn(NodeId) -> bool) {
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
