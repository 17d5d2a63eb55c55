//! An application's empty node starts from the leader's current state, not from the log. Its
//! program may differ from the one that applied the old commands, and need not reproduce them.

use messages::{LogIndex, NodeId};

use super::Server;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Tells the Raft core whether empty followers need a snapshot, and starts sending to those
    /// that have waited for a new one. If that has failed, they get the previous one.
    pub(super) fn advance_empty_followers(&mut self) {
        if !self.settings.is_application() {
            return;
        }
        let snapshots = &mut self.snapshots;
        let can_send =
            snapshots.on_disk_machine_exports.is_some() || snapshots.local.newest().is_some();
        self.raft.replica.starts_followers_from_snapshot = can_send && self.applier.has_history();
        let state = self.raft.state();
        snapshots
            .first_snapshot_indexes
            .retain(|node, _| state.match_index(*node) == Some(LogIndex(0)));
        if !snapshots.local.is_requested() {
            snapshots.sending.add(std::mem::take(&mut snapshots.awaiting_new_snapshot));
        }
    }

    /// Returns the index that a follower's snapshot must cover if it is empty, and otherwise zero.
    pub(super) fn first_snapshot_index(&mut self, follower: NodeId) -> LogIndex {
        let is_empty = self.state().match_index(follower) == Some(LogIndex(0));
        if !is_empty || !self.replica().starts_followers_from_snapshot {
            return LogIndex(0);
        }
        *self.snapshots.first_snapshot_indexes.entry(follower).or_insert(self.applier.last_change())
    }
}
