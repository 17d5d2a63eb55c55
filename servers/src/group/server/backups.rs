//! Takes a backup's snapshot at a deep check, and reports the digests of such checks.

use messages::LogIndex;

use super::Server;
use crate::group::health::backups::{CheckResult, CheckedSnapshot};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Requests a snapshot at the next deep check. If no check happens in time, the snapshot is
    /// taken unchecked.
    pub(crate) fn request_checked_snapshot(&mut self) {
        if !matches!(self.health.checked_snapshot, CheckedSnapshot::Waiting { .. }) {
            self.health.checked_snapshot =
                CheckedSnapshot::Waiting { since: self.now, delayed: self.now };
        }
    }

    /// Returns the result of [`request_snapshot`](Server::request_snapshot) for the checked
    /// snapshot, once that snapshot has been requested.
    pub(crate) fn take_checked_snapshot(&mut self) -> Option<Option<LogIndex>> {
        let CheckedSnapshot::Requested(index) = self.health.checked_snapshot else { return None };
        self.health.checked_snapshot = CheckedSnapshot::Unwanted;
        Some(index)
    }

    /// Returns the digests of the deep check at an index, by default of the newest.
    pub(crate) fn check_result(&self, index: Option<LogIndex>) -> Option<CheckResult> {
        let witnesses = &self.replica().log().roles().witnesses;
        let data_nodes = self.replica().membership().all().filter(|it| !witnesses.contains(it));
        self.health.results.get(index, data_nodes, self.now)
    }

    /// Returns whether the nodes take deep checks.
    pub(crate) fn compares_data(&self) -> bool {
        self.health.comparison.is_some()
    }

    /// Must be called after checks are taken, and before the snapshot that is due in the same turn.
    pub(super) fn advance_checked_snapshot(&mut self, has_taken_deep_check: bool) {
        if !matches!(self.health.checked_snapshot, CheckedSnapshot::Waiting { .. }) {
            return;
        }
        // An idle cluster may already have compared this state.
        let is_complete = |it: CheckResult| it.digests.values().all(Option::is_some);
        let is_checked = has_taken_deep_check
            || (self.is_between_entries()
                && self.check_result(Some(self.applied())).is_some_and(is_complete));
        // The next snapshot would begin after the one that is being taken, and so at a later entry.
        let is_taking = self.snapshots.local.is_in_progress();
        let is_leader_busy = (self.state().leader(self.replica()))
            .is_some_and(|leader| self.health.results.is_checking(leader, self.now));
        if (is_checked && !is_taking)
            || !self.compares_data()
            || self.health.checked_snapshot.has_timed_out(is_taking || is_leader_busy, self.now)
        {
            self.health.checked_snapshot = CheckedSnapshot::Requested(self.request_export());
        } else if !is_taking {
            self.health.digests.request_check();
        }
    }
}
