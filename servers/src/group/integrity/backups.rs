//! Lets a backup be compared with the data of other nodes. Its snapshot is taken at the entry of a
//! deep check, so the digests that all nodes report for that check must equal the backup's. The
//! other nodes need not know about the backup, and may run any version that has checks.

use std::collections::BTreeMap;

use messages::health::HealthReport;
use messages::{LogIndex, NodeId};
use states::{Micros, Time};

use super::DataChecks;
use super::digests::REPORT_TIMEOUT;
use crate::group::apply::applier::Applier;
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Number of deep checks whose digests are kept. Others may follow while a backup is read.
const MAX_REMEMBERED_CHECKS: usize = 16;
/// Time after which a check, or a live node's part in it, is no longer expected to begin.
const START_TIMEOUT: Micros = Micros(10_000_000);
/// Maximum time that a snapshot waits for a check, even if the nodes are busy with earlier work.
const MAX_SNAPSHOT_WAIT: Micros = Micros(600_000_000);

/// The digests of one deep check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    /// The index after which the digests were taken.
    pub index: LogIndex,
    /// Every member that has data, with its digest if it has reported one.
    pub digests: BTreeMap<NodeId, Option<u64>>,
    /// Some of the missing digests may still come.
    pub is_pending: bool,
}

/// The digests that nodes have reported for the last deep checks, including this node's own.
#[derive(Debug, Default)]
pub(crate) struct CheckResults {
    /// The digests by check index, each with the time at which this node last ran the check, or
    /// else first received a digest for it.
    by_index: BTreeMap<LogIndex, (Time, BTreeMap<NodeId, u64>)>,
    /// When each node has last reported, and whether it was then computing a digest.
    reports: BTreeMap<NodeId, (Time, bool)>,
}

impl CheckResults {
    /// Notes that this node has taken a deep check.
    pub fn on_check(&mut self, index: LogIndex, now: Time) {
        self.by_index.entry(index).or_default().0 = now;
    }

    pub fn on_report(&mut self, from: NodeId, report: &HealthReport, now: Time) {
        self.reports.retain(|_, (heard, _)| now < *heard + REPORT_TIMEOUT);
        self.reports.insert(from, (now, report.is_deep_check_running));
        if let Some(deep) = report.digests.iter().find(|digest| digest.check.is_deep()) {
            let result = self.by_index.entry(deep.check.index).or_insert((now, BTreeMap::new()));
            result.1.insert(from, deep.value);
        }
        while self.by_index.len() > MAX_REMEMBERED_CHECKS {
            self.by_index.pop_first();
        }
    }

    /// Returns whether a node is computing a digest, or reading its files.
    pub fn is_checking(&self, node: NodeId, now: Time) -> bool {
        let report = self.reports.get(&node);
        report.is_some_and(|(heard, is_checking)| *is_checking && now < *heard + REPORT_TIMEOUT)
    }

    /// Returns the result of the check at an index, by default of the newest.
    pub fn get(
        &self,
        index: Option<LogIndex>,
        data_nodes: impl Iterator<Item = NodeId>,
        now: Time,
    ) -> Option<CheckResult> {
        let (index, (begun, reported)) = match index {
            Some(index) => self.by_index.get_key_value(&index)?,
            None => self.by_index.last_key_value()?,
        };
        let digests = BTreeMap::from_iter(data_nodes.map(|it| (it, reported.get(&it).copied())));
        let may_answer = |node: NodeId| {
            let is_heard = self.reports.contains_key(&node);
            self.is_checking(node, now) || (is_heard && now < *begun + START_TIMEOUT)
        };
        let is_pending = digests.iter().any(|(node, digest)| digest.is_none() && may_answer(*node));
        Some(CheckResult { index: *index, digests, is_pending })
    }
}

/// The state of a backup's snapshot, which waits for the next deep check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum CheckedSnapshot {
    #[default]
    Unwanted,
    Waiting {
        since: Time,
        /// When a check was last delayed by earlier work.
        delayed: Time,
    },
    /// The snapshot was requested, and covers this index. `None` if there is nothing to cover.
    Requested(Option<LogIndex>),
}

impl CheckedSnapshot {
    /// Returns whether the snapshot should be taken without a check, since none comes.
    pub fn has_timed_out(&mut self, is_delayed: bool, now: Time) -> bool {
        let CheckedSnapshot::Waiting { since, delayed } = self else { return false };
        if is_delayed {
            *delayed = now;
        }
        now >= *delayed + START_TIMEOUT || now >= *since + MAX_SNAPSHOT_WAIT
    }
}

impl DataChecks {
    /// Requests a snapshot at the next deep check. If no check happens in time, the snapshot is
    /// taken unchecked.
    pub(crate) fn request_checked_snapshot(&mut self, now: Time) {
        if !matches!(self.checked_snapshot, CheckedSnapshot::Waiting { .. }) {
            self.checked_snapshot = CheckedSnapshot::Waiting { since: now, delayed: now };
        }
    }

    /// Returns the index that the checked snapshot will cover, once that snapshot has been requested.
    /// There is no index if nothing was applied.
    pub(crate) fn take_checked_snapshot(&mut self) -> Option<Option<LogIndex>> {
        let CheckedSnapshot::Requested(index) = self.checked_snapshot else { return None };
        self.checked_snapshot = CheckedSnapshot::Unwanted;
        Some(index)
    }

    /// Returns the digests of the deep check at an index, by default of the newest.
    pub(crate) fn check_result(
        &self,
        view: ClusterView,
        index: Option<LogIndex>,
    ) -> Option<CheckResult> {
        let witnesses = &view.replica().log().roles().witnesses;
        let data_nodes = view.replica().membership().all().filter(|it| !witnesses.contains(it));
        self.results.get(index, data_nodes, view.now)
    }

    /// Must be called after checks are taken, and before the snapshot that is due in the same turn.
    pub(super) fn advance_checked_snapshot<M: StateMachine>(
        &mut self,
        view: ClusterView,
        has_taken_deep_check: bool,
        applier: &Applier<M>,
        snapshots: &mut SnapshotState<M>,
    ) {
        // An application's follower may be taking a backup, and stores only a state that was checked.
        if has_taken_deep_check && applier.deployment.is_check_outdated() {
            snapshots.request(view, applier.applied());
        }
        if !matches!(self.checked_snapshot, CheckedSnapshot::Waiting { .. }) {
            return;
        }
        // An idle cluster may already have compared this state.
        let is_complete = |it: CheckResult| it.digests.values().all(Option::is_some);
        let is_checked = has_taken_deep_check
            || (applier.is_between_entries()
                && self.check_result(view, Some(applier.applied())).is_some_and(is_complete));
        // The next snapshot would begin after the one that is being taken, and so at a later entry.
        let is_taking = snapshots.local.is_in_progress();
        let is_leader_busy = (view.state().leader(view.replica()))
            .is_some_and(|leader| self.results.is_checking(leader, view.now));
        if (is_checked && !is_taking)
            || self.comparison.is_none()
            || self.checked_snapshot.has_timed_out(is_taking || is_leader_busy, view.now)
        {
            self.checked_snapshot =
                CheckedSnapshot::Requested(snapshots.request_export(view, applier.applied()));
        } else if !is_taking {
            self.digests.request_check();
        }
    }
}
