//! The fences of a log. They are kept apart from the membership, so that rolling a membership change
//! back cannot undo one.

use messages::{Fence, LogIndex, LogTime, NodeId};

use super::Log;

/// Number of removed members whose fences a snapshot keeps, in case one is added again under its
/// id. The size of a snapshot's head is limited.
const FORMER_MEMBERS: usize = 256;

impl Log {
    /// Returns the index of a node's newest fence, committed or not; zero if it has none.
    pub fn fence(&self, node: NodeId) -> LogIndex {
        self.newest_fence(node).map_or(LogIndex(0), |fence| fence.index)
    }

    /// Returns when a node was last fenced because it had returned with an empty data directory.
    pub fn emptied_at(&self, node: NodeId) -> Option<LogTime> {
        Some(self.newest_fence(node)?.emptied_at).filter(|time| *time > LogTime(0))
    }

    /// Returns the fences for a snapshot up to `index`.
    pub fn fences_at(&self, index: LogIndex) -> Vec<Fence> {
        let members = self.membership_at(index);
        let (mut kept, mut former) = (Vec::<Fence>::new(), 0);
        for fence in self.fences.iter().rev().filter(|fence| fence.index <= index) {
            let is_member = members.is_member(fence.node);
            let is_newest = kept.iter().all(|newer| newer.node != fence.node);
            if is_newest && (is_member || former < FORMER_MEMBERS) {
                former += usize::from(!is_member);
                kept.push(*fence);
            }
        }
        kept.reverse();
        kept
    }

    /// Records a fence entry. `emptied_at` is its time if it is for an empty directory.
    pub(super) fn add_fence(&mut self, node: NodeId, index: LogIndex, emptied_at: Option<LogTime>) {
        let emptied_at = emptied_at.or(self.emptied_at(node)).unwrap_or_default();
        let base = self.base.index;
        let mut fences = self.fences_at(base);
        fences.extend(self.fences.iter().filter(|fence| fence.index > base));
        fences.push(Fence { node, index, emptied_at });
        self.fences = fences;
    }

    fn newest_fence(&self, node: NodeId) -> Option<&Fence> {
        self.fences.iter().rfind(|fence| fence.node == node)
    }
}
