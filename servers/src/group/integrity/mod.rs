//! Whether this node's data can be trusted.
//!
//! Two checks look for faults:
//! - [`digests`]: does the node hold the same data as the others?
//! - `scrub`: are its files still intact?
//!
//! Their findings advance [`local_state`], the node's verdict on itself. If no majority can say who
//! is wrong, `disputes` takes over. [`backups`] lets a backup be compared with other nodes.

pub mod backups;
pub mod digests;
mod disputes;
pub mod local_state;
mod scrub;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use messages::health::{
    CheckDepth, ConsistencyCheck, DataCondition, HealthReport, PortSettings, StateDigest,
};
use messages::{Level, LogIndex, LogPosition, NodeId};
use states::{Micros, Time};

use self::backups::{CheckResults, CheckedSnapshot};
use self::digests::{Comparison, Digests, VerifyError, VerifyOutcome};
use self::local_state::{HealthAction, HealthEvent, OwnHealth};
use self::scrub::ScrubSchedule;
use crate::group::apply::applier::Applier;
use crate::group::apply::disk_machine::OnDisk;
use crate::group::background::BackgroundTask;
use crate::group::outbox::Outbox;
use crate::group::settings::ServerSettings;
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;
use crate::os::log::{error, info};
use crate::storage::scrub::Found;

/// The checks of a node's data and files, and what they have found.
pub struct DataChecks {
    own: OwnHealth,
    pub(super) digests: Digests,
    /// How the nodes compare their data, if they do.
    comparison: Option<Comparison>,
    results: CheckResults,
    checked_snapshot: CheckedSnapshot,
    scrub: ScrubSchedule,
    /// The earliest time at which disputed data is rebuilt.
    rebuild_at: Time,
    findings: Option<Findings>,
}

/// What recent findings require, besides the tasks in the outbox.
#[derive(Default)]
pub(super) struct Findings {
    /// Whether the data directory is to be marked as suspect, if that has changed.
    pub is_suspect: Option<bool>,
}

impl DataChecks {
    pub(super) fn new(settings: &ServerSettings, now: Time) -> DataChecks {
        DataChecks {
            own: OwnHealth::new(
                settings.is_wrong,
                settings.known_incarnations.is_suspect(),
                settings.is_disputed.then(|| settings.first_dispute_stage.after_restart()),
            ),
            digests: Digests::new(settings.verify_every),
            comparison: None,
            results: CheckResults::default(),
            checked_snapshot: CheckedSnapshot::default(),
            scrub: ScrubSchedule::new(settings.verify_every, now),
            rebuild_at: now,
            findings: None,
        }
    }

    /// Returns what this node has found out about its data and files.
    pub fn own(&self) -> &OwnHealth {
        &self.own
    }

    /// Returns the nodes whose data differed from this one's when last compared, and at which
    /// index.
    pub fn differing_nodes(&self) -> &BTreeMap<NodeId, LogIndex> {
        self.digests.differing_nodes()
    }

    /// Returns how the nodes compare their data, or `None` if they do not.
    pub(crate) fn comparison(&self) -> Option<Comparison> {
        self.comparison
    }

    /// Returns the data conditions of this node, and of the nodes that it has heard from recently.
    pub(crate) fn conditions(&self, view: ClusterView) -> BTreeMap<NodeId, DataCondition> {
        self.digests
            .conditions(view.now)
            .chain([(view.replica().id, self.own.condition())])
            .collect()
    }

    /// Returns the condition that a node has last reported, where it answers as a sentinel, and the
    /// settings of its client port. A node that has reported does so once a second.
    pub(crate) fn report_of<'a>(
        &self,
        view: ClusterView<'a>,
        node: NodeId,
    ) -> Option<(DataCondition, (&'a str, PortSettings))> {
        if node == view.replica().id {
            let sentinel = view.settings.sentinel.as_deref().unwrap_or_default();
            return Some((self.own.condition(), (sentinel, view.settings.port_settings)));
        }
        view.peers.report(node)
    }

    /// Makes all nodes compare their data and scrub their files. Returns the time to pass to
    /// [`verify_outcome`](Self::verify_outcome).
    ///
    /// # Errors
    /// If this node does not lead, or cannot compare.
    pub(crate) fn verify(&mut self, view: ClusterView) -> Result<Time, VerifyError> {
        if !view.leads() {
            return Err(VerifyError::NotLeader);
        }
        if self.comparison.is_none() {
            return Err(VerifyError::Unsupported);
        }
        self.digests.verify();
        Ok(view.now)
    }

    /// Returns the outcome of [`verify`](Self::verify), once it is complete.
    pub(crate) fn verify_outcome(&self, view: ClusterView, asked: Time) -> Option<VerifyOutcome> {
        self.digests.verify_outcome(view.replica().id, view.replica().membership(), asked, view.now)
    }

    /// Passes a finding to this node's health state, and queues the tasks that result.
    pub(super) fn record(&mut self, finding: HealthEvent, outbox: &mut Outbox) {
        let findings = self.findings.get_or_insert_default();
        for reaction in self.own.step(finding) {
            match reaction {
                HealthAction::MarkSuspect(is_suspect) => findings.is_suspect = Some(is_suspect),
                HealthAction::MarkWrong => outbox.tasks.push(BackgroundTask::MarkAsWrong),
                HealthAction::MarkDisputed(is_disputed) => {
                    outbox.tasks.push(BackgroundTask::MarkAsDisputed(is_disputed))
                }
                HealthAction::ScrubAgain => {
                    info!("compaction has removed the damaged part of the log");
                    self.scrub.request();
                }
                HealthAction::Log(line) => error!("{line}"),
            }
        }
    }

    /// Returns `None` if nothing was found since the last call.
    pub(super) fn take_findings(&mut self) -> Option<Findings> {
        self.findings.take()
    }

    /// Handles a member's health report.
    pub(super) fn on_report(&mut self, view: ClusterView, from: NodeId, mut report: HealthReport) {
        if view.replica().is_witness() {
            report.digests.clear();
        }
        if self.comparison.is_some() {
            self.results.on_report(from, &report, view.now);
            self.digests.on_report(from, report, view.replica().term(), view.now);
        }
    }

    /// Returns this node's health report, as far as it concerns the data, if one is due.
    pub(super) fn due_report(&mut self, view: ClusterView) -> Option<HealthReport> {
        let (id, members) = (view.replica().id, view.replica().membership());
        let (condition, scrubs) = (self.own.condition(), self.scrub.is_busy());
        let report = self.digests.report(id, members, condition, scrubs, view.now)?;
        self.results.on_report(id, &report, view.now);
        Some(report)
    }

    /// Finds out how the nodes compare their data, and returns that unless they do not.
    pub(super) fn begin_comparing(
        &mut self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
    ) -> Option<Comparison> {
        // A machine may have no digests while it replays the entries of an older level.
        if view.settings.verify_every == Micros(0) || applier.level() < Level::OLDEST_SERVED {
            return None;
        }
        let machine = applier.machine();
        Some(*self.comparison.get_or_insert_with(|| Comparison {
            is_quick: machine.hosting().quick_digest().is_some(),
            is_stable: machine.has_stable_digest(),
        }))
    }

    /// Takes the digests that are due after entries were applied, and judges this node by them.
    /// Without a `comparison`, only a backup that waits for a check advances.
    pub(super) fn advance<M: StateMachine>(
        &mut self,
        view: ClusterView,
        comparison: Option<Comparison>,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
        outbox: &mut Outbox,
    ) {
        let Some(Comparison { is_quick, is_stable }) = comparison else {
            return self.advance_checked_snapshot(view, false, applier, snapshots);
        };
        let replica = view.replica();
        let last = view.leads().then(|| replica.log().last().index);
        self.digests.exclude(&replica.log().roles().witnesses);
        self.digests.standbys = replica.log().roles().standbys_among(replica.membership());
        self.digests.request_due_checks(view.now, replica.term(), last, is_quick);
        let has_no_state = !applier.is_between_entries() || applier.deployment.is_halted();
        let mut is_deep = false;
        while let Some(check) =
            self.digests.take_due_check(applier.applied(), has_no_state, view.now)
        {
            is_deep |= check.is_deep();
            self.take_digest(view, check, applier, outbox);
        }
        self.advance_checked_snapshot(view, is_deep, applier, snapshots);
        let finding = self.digests.finding(replica.id, replica.membership());
        let has_majority = finding.is_some();
        if let Some(finding) = finding.filter(|it| is_stable || *it == HealthEvent::Agreed) {
            self.record(finding, outbox);
        }
        if is_stable {
            self.advance_dispute(view, has_majority, snapshots.local.is_file_intact(), outbox);
        }
    }

    fn take_digest(
        &mut self,
        view: ClusterView,
        check: ConsistencyCheck,
        applier: &mut Applier<impl StateMachine>,
        outbox: &mut Outbox,
    ) {
        if check.depth == CheckDepth::DeepAndScrubFiles {
            self.scrub.request();
        }
        if check.is_deep() {
            self.results.on_check(check.index, view.now);
            // A digest changes nothing, so a panic in it fails only the check.
            let steps = catch_unwind(AssertUnwindSafe(|| applier.deep_digest()));
            let steps = steps
                .unwrap_or_else(|panic| Box::new(std::iter::once_with(|| resume_unwind(panic))));
            outbox.tasks.push(BackgroundTask::Digest { check, steps });
        } else if let Some(value) = applier.machine().hosting().quick_digest() {
            self.digests.on_digest(StateDigest { check, value });
        }
    }

    /// Handles a finished deep digest. A digest reads the whole database, so it also serves as a
    /// scrub.
    pub(super) fn on_digest(
        &mut self,
        digest: StateDigest,
        machine: &mut impl StateMachine,
        outbox: &mut Outbox,
    ) {
        let disk = OnDisk::of(machine);
        let failed = disk.and_then(|disk| Some((disk.digest_error()?.to_string(), disk.damage())));
        let Some((why, damage)) = failed else { return self.digests.on_digest(digest) };
        self.digests.on_failure(digest.check, why);
        if let Some(damage) = damage {
            self.record(HealthEvent::Damaged(damage), outbox);
        }
    }

    /// Asks for a scrub of all files.
    pub(super) fn request_scrub(&mut self) {
        self.scrub.request();
    }

    /// Returns the scrub, or the quick probe of the files, that is due.
    pub(super) fn due_scrub(&mut self, now: Time) -> Option<BackgroundTask> {
        self.scrub.task(now)
    }

    /// Notes the end of a scrub of all files, or `only` of one snapshot.
    pub(super) fn on_scrub_finished(&mut self, only: Option<LogPosition>, now: Time) {
        self.scrub.on_read(only, now);
    }

    /// Handles what a scrub or a probe has found in the log.
    pub(super) fn on_log_read(
        &mut self,
        settings: &ServerSettings,
        found: Found,
        outbox: &mut Outbox,
    ) {
        if let Some(damage) = found.log {
            self.record(HealthEvent::Damaged(damage), outbox);
        }
        if let Some(first) = found.first_segment {
            self.record(HealthEvent::FirstSegment(first), outbox);
        }
        if !settings.may_be_quarantined {
            self.record(HealthEvent::QuarantineCalledOff, outbox);
        }
    }
}
