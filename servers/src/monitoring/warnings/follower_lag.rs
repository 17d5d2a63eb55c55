//! Finds out which nodes keep up with their leader, that is, have all but the newest entries of its
//! log on their disks. Must never say that a node is behind if it lacks no entry.

use std::collections::{BTreeMap, VecDeque};

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Role, Time};

use crate::group::api::Status;

/// Time after which a node that lacks an entry no longer keeps up.
const LATE: Micros = Micros(2_000_000);
/// Number of samples of the log's end that are kept. They must cover more than [`MAX_LAG`], however
/// often a node polls.
const MARKS: usize = 64;

/// Tracks how far each node lags behind the leader's log. Empty on a node that does not lead.
#[derive(Debug, Default)]
pub(super) struct Pace {
    term: Option<Term>,
    now: Time,
    /// The log's last index at earlier polls.
    marks: VecDeque<(Time, LogIndex)>,
    nodes: BTreeMap<NodeId, Progress>,
}

/// The replication progress of one node, including the leader itself.
#[derive(Debug)]
struct Progress {
    /// The time of the last poll whose log the node holds completely.
    covered: Time,
    matched: LogIndex,
    /// When the node's match index last changed.
    moved: Time,
    /// Whether the node cannot accept entries at present.
    cannot: bool,
}

impl Pace {
    /// Updates the state of all nodes. `is_blocked` returns whether a node cannot accept entries at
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

    /// Returns whether a node has accepted entries recently.
    pub fn moves(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|progress| self.now - progress.moved < LATE)
    }
}
