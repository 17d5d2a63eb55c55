//! Decides when an entry is committed (paper, section 5.4.2). The leader must never commit an entry
//! of an older term by counting replicas, nor count its own copy of an entry before that is
//! durable.

use messages::LogIndex;

use super::Leader;
use super::progress::Progress;
use crate::{Replica, quorum};

impl Leader {
    /// Advances the commit index. "If there exists an N such that N > commitIndex, a majority of
    /// matchIndex[i] ≥ N, and log[N].term == currentTerm: set commitIndex = N" (paper, Figure 2,
    /// leaders).
    pub(super) fn advance_commit(&mut self, replica: &mut Replica) {
        if !self.extensions.may_commit(replica.now) {
            return;
        }
        let reached = quorum::highest_reached_by_quorum(replica.membership(), |voter| {
            if voter == replica.id {
                replica.log.durable_index()
            } else {
                self.progress.get(&voter).map_or(LogIndex(0), Progress::quorum_match_index)
            }
        });
        if reached <= replica.commit_index || replica.log.term_at(reached) != Some(replica.term()) {
            return;
        }
        replica.commit_up_to(reached);
    }

    /// Subtracts the entries that have become both committed and durable on this node from the size
    /// that limits new proposals. A committed entry that only other nodes have persisted still
    /// counts, because this node has to keep it in memory.
    pub(super) fn subtract_committed_durable_bytes(&mut self, replica: &Replica) {
        let settled = committed_durable_index(replica);
        for index in self.committed_durable_index.0 + 1..=settled.0 {
            let entry = replica.log.entry_in_memory(LogIndex(index)).expect("an entry up to last");
            self.uncommitted_or_unsynced_bytes -= entry.size();
        }
        self.committed_durable_index = settled;
    }
}

/// Returns the index up to which entries are both committed and durable on this node, or the index
/// of the last entry evicted from memory if that is higher.
pub(super) fn committed_durable_index(replica: &Replica) -> LogIndex {
    replica.commit_index.min(replica.log.durable_index()).max(replica.log.last_evicted().index)
}

/// Returns the total size in bytes of the entries after `index`, which must all be in memory.
pub(super) fn bytes_after(replica: &Replica, index: LogIndex) -> usize {
    replica.log.entries_within_bytes(index.next(), usize::MAX).map(|entry| entry.size()).sum()
}
