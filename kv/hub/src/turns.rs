//! Which node's waiters go first. The leader learns of each commit before the others, so its waiters
//! would get every element that is contended. But all nodes see all attempts in the log: those whose
//! attempt has found nothing go first in that line, in their order. This is only a hint.

use std::collections::BTreeMap;

use messages::NodeId;
use store::events::Line;
use store::waits::size_in_look;

/// Maximum number of lines with a hint, and size of each in bytes.
const MOST_LINES: usize = 4096;
const LONGEST_LINE: usize = 1024 + 64;

#[derive(Default)]
pub struct Turns(BTreeMap<Line, Vec<NodeId>>);

impl Turns {
    pub fn note(&mut self, line: &Line, node: NodeId, is_served: bool) {
        if is_served {
            return self.strike(line, |other| other == node);
        }
        if self.0.len() >= MOST_LINES {
            self.0.pop_first();
        }
        if !self.has(line, node) && size_in_look(line) <= LONGEST_LINE {
            self.0.entry(line.clone()).or_default().push(node);
        }
    }

    pub fn has(&self, line: &Line, node: NodeId) -> bool {
        self.0.get(line).is_some_and(|nodes| nodes.contains(&node))
    }

    /// Returns the nodes that go before this one.
    pub fn before(&self, line: &Line, node: NodeId) -> &[NodeId] {
        self.0
            .get(line)
            .and_then(|nodes| nodes.split(|other| *other == node).next())
            .unwrap_or_default()
    }

    pub fn strike(&mut self, line: &Line, goes: impl Fn(NodeId) -> bool) {
        let Some(nodes) = self.0.get_mut(line) else { return };
        nodes.retain(|node| !goes(*node));
        if nodes.is_empty() {
            self.0.remove(line);
        }
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }
}
