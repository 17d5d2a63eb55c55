//! Finds out which nodes keep up with their leader, that is, have all but the newest entries of its
//! log on their disks. Must never say that a node is behind if it owes nothing.

use std::collections::{BTreeMap, VecDeque};

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Role, Time};

use crate::group::api::Status;

/// Time after which a node that lacks an entry no longer keeps up.
const LATE: Micros = Micros(2_000_000);
/// Number of remembered ends of the log. They must cover more than [`LATE`], however often a node
/// looks.
const MARKS: usize = 64;

/// The leader's log and its followers, look by look. Empty on a node that does not lead.
#[derive(Debug, Default)]
pub(super) struct Pace {
    term: Option<Term>,
    now: Time,
    /// Last index of the log at earlier looks.
    marks: VecDeque<(Time, LogIndex)>,
    nodes: BTreeMap<NodeId, Progress>,
}

/// The state of one node; the leader has one, too.
#[derive(Debug)]
struct Progress {
    /// The last look whose log the node holds completely.
    covered: Time,
    matched: LogIndex,
    /// Time when the node last took something.
    moved: Time,
    /// The node cannot take anything at present.
    cannot: bool,
}

impl Pace {
    /// Updates the state of all nodes. `cannot` returns whether a node cannot take anything at
    /// present.
    pub fn look(&mut self, now: Time, status: &Status, cannot: impl Fn(&NodeId) -> bool) {
        if status.role != Role::Leader {
            *self = Pace::default();
            return;
        }
        if self.term != Some(status.term) {
            *self = Pace { term: Some(status.term), ..Pace::default() };
        }
        self.now = now;
        self.marks.push_back((now, status.last.index));
        self.marks.drain(..self.marks.len().saturating_sub(MARKS));
        let followers = status.peers.iter().filter_map(|peer| Some((peer.id, peer.matched?)));
        for (id, matched) in followers.chain([(status.id, status.durable)]) {
            let new = Progress { covered: now, matched, moved: now, cannot: false };
            let progress = self.nodes.entry(id).or_insert(new);
            if matched != progress.matched {
                (progress.matched, progress.moved) = (matched, now);
            }
            progress.cannot = cannot(&id);
            let covered = self.marks.iter().rev().find(|(_, last)| *last <= matched);
            progress.covered = covered.map_or(progress.covered, |(at, _)| *at);
        }
    }

    /// Returns whether a node has all but the newest entries on its disk, or `None` if this node
    /// does not lead.
    pub fn keeps_up(&self, node: NodeId) -> Option<bool> {
        self.nodes.get(&node).map(|progress| !progress.cannot && self.now - progress.covered < LATE)
    }

    /// Returns whether a node has taken something lately.
    pub fn moves(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|progress| self.now - progress.moved < LATE)
    }
}
