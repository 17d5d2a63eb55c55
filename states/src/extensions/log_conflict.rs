//! Detects a leader whose log conflicts with entries that this node knows to be committed.
//!
//! Raft rules such a conflict out. If it happens anyway, the cluster has lost more data than Raft
//! tolerates, and this node may hold the only correct copy. The node must therefore never
//! acknowledge anything to that leader, nor accept its entries or snapshots.
//!
//! - If the leader has committed the conflicting entry, the node halts, and persists that it has.
//! - Otherwise the node only rejects the leader for the rest of the term. That leader may simply be
//!   stale, because a node can know that an entry is committed without knowing the term in which
//!   that happened ([`Replica::init_commit_index`]).

use messages::{LogIndex, LogPosition, Message, NodeId, TermStart};

use crate::{Decision, Replica};

impl Replica {
    /// Returns whether this node has stopped participating in the cluster because it and a leader
    /// have committed conflicting entries. The flag is persisted, so it survives restarts.
    pub fn is_halted(&self) -> bool {
        self.hard_state.halted_by_split_brain
    }

    /// Checks an `AppendEntries` or heartbeat of the current term for a conflict with this node's
    /// committed entries, and rejects the leader if there is one. Returns true if the message must
    /// be dropped because its sender is rejected, now or since earlier in the term. Returns false
    /// for all other message types.
    pub(crate) fn reject_message_on_log_conflict(
        &mut self,
        from: NodeId,
        message: &Message,
    ) -> bool {
        if let Message::AppendEntries(append) = message {
            let entries = append.entries.iter().map(|entry| entry.position);
            let overlap = entries.take_while(|position| position.index <= self.commit_index);
            let mut positions = std::iter::once(append.previous).chain(overlap);
            // The plain protocol refuses only the conflicting append, and does not reject the leader.
            if !self.config.is_plain_protocol()
                && let Some(first) =
                    positions.find(|position| self.conflicts_with_committed(*position))
            {
                self.reject_leader_and_maybe_halt(first.index <= append.commit);
            }
        } else if let Message::Heartbeat(heartbeat) = message {
            if self.term_start_conflicts_with_committed(heartbeat.term_start) {
                self.reject_leader_and_maybe_halt(heartbeat.term_start.is_committed);
            }
        } else {
            return false;
        }
        self.report_if_leader_rejected(from)
    }

    /// Checks the last position of a snapshot from the current leader for a conflict with this
    /// node's committed entries, and halts the node if there is one. Returns true if the snapshot
    /// must be dropped because the leader is rejected, now or since earlier in the term.
    pub(crate) fn reject_snapshot_on_log_conflict(
        &mut self,
        from: NodeId,
        position: LogPosition,
    ) -> bool {
        // The plain protocol skips a snapshot that ends at or before the commit index unchecked.
        let is_skipped = self.config.is_plain_protocol() && position.index <= self.commit_index;
        if !is_skipped && self.conflicts_with_committed(position) {
            self.reject_leader_and_maybe_halt(true);
        }
        self.report_if_leader_rejected(from)
    }

    /// Rejects the leader for the rest of the term. Also halts this node if the leader
    /// `has_committed` the conflicting entry.
    fn reject_leader_and_maybe_halt(&mut self, has_committed: bool) {
        self.leader_conflicts_with_committed_log = true;
        self.hard_state.halted_by_split_brain |= has_committed;
    }

    /// Reports a split brain if this node rejects the current leader. Returns whether it does.
    fn report_if_leader_rejected(&mut self, leader: NodeId) -> bool {
        if self.leader_conflicts_with_committed_log {
            self.record_decision(Decision::Impossible(leader, Decision::TWO_PASTS));
        }
        self.leader_conflicts_with_committed_log
    }

    /// Returns whether an entry at `position` conflicts with this node's committed entries, meaning
    /// that no valid log could contain both.
    fn conflicts_with_committed(&self, position: LogPosition) -> bool {
        if position.term > self.term() {
            return false; // in no leader's log: the message is malformed
        }
        match self.log.term_at(position.index.min(self.commit_index)) {
            Some(term) if position.index > self.commit_index => position.term < term,
            Some(term) => position.term != term,
            None => position.term > self.log.base().term,
        }
    }

    /// Returns whether the first entry of the leader's term, as described in its heartbeats,
    /// conflicts with this node's committed entries. Timestamps are compared as well, because a
    /// cluster that was bootstrapped again reuses the same terms and indexes.
    fn term_start_conflicts_with_committed(
        &self,
        TermStart { index, time, .. }: TermStart,
    ) -> bool {
        if index == LogIndex(0) {
            return false;
        }
        if index > self.commit_index {
            return self.log.term_at(self.commit_index) == Some(self.term());
        }
        self.conflicts_with_committed(LogPosition { term: self.term(), index })
            || self.log.time_at(index).is_some_and(|own| own != time)
            || self.log.time_upper_bound_at(self.commit_index).is_some_and(|own| own < time)
    }
}
