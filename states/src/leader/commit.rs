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
        let reached = quorum::reached(replica.membership(), |voter| {
            if voter == replica.id {
                replica.log.durable()
            } else {
                self.progress.get(&voter).map_or(LogIndex(0), Progress::acknowledged)
            }
        });
        if reached <= replica.commit_index || replica.log.term_at(reached) != Some(replica.term()) {
            return;
        }
        replica.commit(reached);
    }

    /// Subtracts the entries that have become both committed and durable on this node from the size
    /// that limits new proposals. A committed entry that only other nodes have persisted still
    /// counts, because this node has to keep it in memory.
    pub(super) fn settle_entries(&mut self, replica: &Replica) {
        let settled = settled(replica);
        for index in self.settled.0 + 1..=settled.0 {
            let entry = replica.log.entry(LogIndex(index)).expect("an entry up to last");
            self.unsettled_bytes -= entry.size();
        }
        self.settled = settled;
    }
}

/// Returns the index up to which entries are both committed and durable on this node, or the index
/// of the last entry evicted from memory if that is higher.
pub(super) fn settled(replica: &Replica) -> LogIndex {
    replica.commit_index.min(replica.log.durable()).max(replica.log.last_evicted().index)
}

/// Returns the total size in bytes of the entries after `index`, which must all be in memory.
pub(super) fn bytes_after(replica: &Replica, index: LogIndex) -> usize {
    replica.log.slice(index.next(), usize::MAX).map(|entry| entry.size()).sum()
}
