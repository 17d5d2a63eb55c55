//! Lets a backup be compared with the data of other nodes. Its snapshot is taken at the entry of a
//! deep check, so the digests that all nodes report for that check must equal the backup's. The
//! other nodes need not know about the backup, and may run any version that has checks.

use std::collections::BTreeMap;

use messages::health::HealthReport;
use messages::{LogIndex, NodeId};
use states::{Micros, Time};

use super::digests::REPORT_TIMEOUT;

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
