//! Tracks the log's fence entries. A *fence* declares that a node's earlier data directories no
//! longer count towards quorums, for example after its disk was replaced. Fences are stored
//! separately from the membership, so that rolling back a membership change cannot undo one.

use messages::{FenceRecord, LogIndex, LogTime, NodeId};

use super::Log;

/// Maximum number of removed members whose fence entries a snapshot keeps, in case one is added
/// again with the same id. There is a limit because the size of a snapshot's header is limited.
const MAX_REMOVED_MEMBER_FENCES: usize = 256;

impl Log {
    /// Returns the index of the newest entry, committed or not, that fences `node`: that excludes
    /// its earlier data directories from quorums. Returns zero if there is none.
    pub fn latest_fence_index(&self, node: NodeId) -> LogIndex {
        self.newest_fence(node).map_or(LogIndex(0), |fence| fence.index)
    }

    /// Returns the log time at which `node` was last fenced (had its earlier data directories
    /// excluded from quorums) because it returned with an empty one. `None` if that never happened.
    pub fn data_directory_emptied_at(&self, node: NodeId) -> Option<LogTime> {
        Some(self.newest_fence(node)?.emptied_at).filter(|time| *time > LogTime(0))
    }

    /// Returns the fences (records that exclude a node's earlier data directories) to store in a
    /// snapshot at `index`, oldest first: the newest fence of each member, and of a limited number
    /// of removed members.
    pub fn fences_for_snapshot(&self, index: LogIndex) -> Vec<FenceRecord> {
        let members = self.membership_at(index);
        let (mut kept, mut former) = (Vec::<FenceRecord>::new(), 0);
        for fence in self.fences.iter().rev().filter(|fence| fence.index <= index) {
            let is_member = members.is_member(fence.node);
            let is_newest = kept.iter().all(|newer| newer.node != fence.node);
            if is_newest && (is_member || former < MAX_REMOVED_MEMBER_FENCES) {
                former += usize::from(!is_member);
                kept.push(*fence);
            }
        }
        kept.reverse();
        kept
    }

    /// Records that the entry at `index` fences `node`, excluding its earlier data directories from
    /// quorums. `emptied_at` is the entry's log time if the node returned with an empty directory.
    /// Also drops the fences up to the log's base that a snapshot would not keep.
    pub(super) fn add_fence(&mut self, node: NodeId, index: LogIndex, emptied_at: Option<LogTime>) {
        let emptied_at = emptied_at.or(self.data_directory_emptied_at(node)).unwrap_or_default();
        let base = self.base.index;
        let mut fences = self.fences_for_snapshot(base);
        fences.extend(self.fences.iter().filter(|fence| fence.index > base));
        fences.push(FenceRecord { node, index, emptied_at });
        self.fences = fences;
    }

    /// Returns the newest record that excludes earlier data directories of `node`, if there is one.
    fn newest_fence(&self, node: NodeId) -> Option<&FenceRecord> {
        self.fences.iter().rfind(|fence| fence.node == node)
    }
}
