//! Finds out which nodes keep up with their leader, that is, have all but the newest entries of its
//! log on their disks. Must never say that a node is behind if it lacks no entry.

use std::collections::{BTreeMap, VecDeque};

use messages::{LogIndex, NodeId, Term};
use states::{Micros, Role, Time};

use crate::group::api::Status;

/// Time after which a node that lacks an entry no longer keeps up.
const MAX_LAG: Micros = Micros(2_000_000);
/// Number of samples of the log's end that are kept. They must cover more than [`MAX_LAG`], however
/// often a node polls.
const MAX_SAMPLES: usize = 64;

/// Tracks how far each node lags behind the leader's log. Empty on a node that does not lead.
#[derive(Debug, Default)]
pub(super) struct FollowerLag {
    term: Option<Term>,
    now: Time,
    /// The log's last index at earlier polls.
    samples: VecDeque<(Time, LogIndex)>,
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
    is_blocked: bool,
}

impl FollowerLag {
    /// Updates the state of all nodes. `is_blocked` returns whether a node cannot accept entries at
    /// present.
    pub fn update(&mut self, now: Time, status: &Status, is_blocked: impl Fn(&NodeId) -> bool) {
        if status.role != Role::Leader {
            *self = FollowerLag::default();
            return;
        }
        if self.term != Some(status.term) {
            *self = FollowerLag { term: Some(status.term), ..FollowerLag::default() };
        }
        self.now = now;
        self.samples.push_back((now, status.last.index));
        self.samples.drain(..self.samples.len().saturating_sub(MAX_SAMPLES));
        let followers = status.peers.iter().filter_map(|peer| Some((peer.id, peer.matched?)));
        for (id, matched) in followers.chain([(status.id, status.durable)]) {
            let new = Progress { covered: now, matched, moved: now, is_blocked: false };
            let progress = self.nodes.entry(id).or_insert(new);
            if matched != progress.matched {
                (progress.matched, progress.moved) = (matched, now);
            }
            progress.is_blocked = is_blocked(&id);
            let covered = self.samples.iter().rev().find(|(_, last)| *last <= matched);
            progress.covered = covered.map_or(progress.covered, |(at, _)| *at);
        }
    }

    /// Returns whether a node has all but the newest entries on its disk, or `None` if this node
    /// does not lead.
    pub fn keeps_up(&self, node: NodeId) -> Option<bool> {
        self.nodes
            .get(&node)
            .map(|progress| !progress.is_blocked && self.now - progress.covered < MAX_LAG)
    }

    /// Returns whether a node has accepted entries recently.
    pub fn is_advancing(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|progress| self.now - progress.moved < MAX_LAG)
    }
}
