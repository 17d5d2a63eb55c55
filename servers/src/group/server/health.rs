//! Connects the digests and the scrubbing of files with the state machine, the lifecycle, the Raft
//! core and the outbox.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use messages::health::{CheckDepth, ConsistencyCheck, DataCondition, HealthReport, StateDigest};
use messages::outcomes::Fitness;
use messages::{Content, Level, LogIndex, LogPosition, NodeId};
use states::{Input, Micros, Role, Time, WriteId};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::background::BackgroundTask;
use crate::group::health::digests::{Comparison, MachineWarnings, VerifyError, VerifyOutcome};
use crate::group::health::local_state::{HealthAction, HealthEvent};
use crate::group::health::member_health::Integrity;
use crate::machine::StateMachine;
use crate::os::log::{error, info};
use crate::storage::scrub::Found;

impl<M: StateMachine> Server<M> {
    /// Returns the data conditions of this node, and of the nodes that it has heard from recently.
    pub fn conditions(&self) -> BTreeMap<NodeId, DataCondition> {
        self.health
            .digests
            .conditions(self.now)
            .chain([(self.replica().id, self.health.own.condition())])
            .collect()
    }

    /// Returns the condition that a node has last reported, and where it answers as a sentinel. A
    /// node that has reported does so once a second.
    pub(crate) fn report_of(&self, node: NodeId) -> Option<(DataCondition, &str)> {
        if node == self.replica().id {
            return Some((
                self.health.own.condition(),
                self.settings.sentinel.as_deref().unwrap_or_default(),
            ));
        }
        self.peers.report(node)
    }

    pub(super) fn on_report(&mut self, from: NodeId, mut report: HealthReport) {
        if !self.replica().membership().is_member(from) {
            return; // it is repeated
        }
        self.peers.note_report(from, &report, self.now);
        self.health.next_observation = self.now;
        self.admin.next_access_comparison = self.now;
        if self.replica().is_witness() {
            report.digests.clear();
        }
        if self.health.comparison.is_some() {
            self.health.results.on_report(from, &report, self.now);
            self.health.digests.on_report(from, report, self.raft.replica.term(), self.now);
        }
    }

    /// Returns the nodes whose data differed from this one's when last compared, and at which
    /// index.
    pub fn differing_nodes(&self) -> &BTreeMap<NodeId, LogIndex> {
        self.health.digests.differing_nodes()
    }

    pub(crate) fn machine_warnings(&self) -> MachineWarnings {
        MachineWarnings {
            snapshot: self
                .snapshots
                .local
                .machine_failure()
                .or_else(|| self.snapshots.on_disk_machine_exports.as_ref()?.failure.as_deref())
                .map(str::to_owned),
            digest: self.health.digests.failure().map(str::to_owned),
            cannot_restore: self.snapshots.commit_at_restore_failure
                == Some(self.replica().commit_index()),
            difference: self.applier.describe_difference(),
            repaired: self.outcomes.repair_requests.repaired.clone(),
            resolves_differences: self.records_outcomes()
                && self.applier.verifier().is_some_and(|it| it.resolves_differences()),
            has_unstable_digest: self.health.comparison.is_some_and(|it| !it.is_stable),
        }
    }

    /// Makes all nodes compare their data and scrub their files. Returns the time to pass to
    /// [`verify_outcome`](Server::verify_outcome).
    ///
    /// # Errors
    /// If this node does not lead, or cannot compare.
    pub fn verify(&mut self) -> Result<Time, VerifyError> {
        if self.state().role() != Role::Leader {
            return Err(VerifyError::NotLeader);
        }
        if self.health.comparison.is_none() {
            return Err(VerifyError::Unsupported);
        }
        self.health.digests.verify();
        Ok(self.now)
    }

    /// Returns the outcome of [`verify`](Server::verify), once it is complete.
    pub fn verify_outcome(&self, asked: Time) -> Option<VerifyOutcome> {
        self.health.digests.verify_outcome(
            self.replica().id,
            self.replica().membership(),
            asked,
            self.now,
        )
    }

    /// Returns what this node has found out about its data and files.
    pub fn integrity(&self) -> Integrity {
        self.health.own.integrity()
    }

    /// Passes a finding to this node's health state, and performs the resulting reactions.
    pub(super) fn record_finding(&mut self, finding: HealthEvent) {
        for reaction in self.health.own.step(finding) {
            match reaction {
                HealthAction::MarkSuspect(is_suspect) => {
                    self.health.handshake.set_suspect(is_suspect)
                }
                HealthAction::MarkWrong => self.outbox.tasks.push(BackgroundTask::MarkAsWrong),
                HealthAction::MarkDisputed(is_disputed) => {
                    self.outbox.tasks.push(BackgroundTask::MarkAsDisputed(is_disputed))
                }
                HealthAction::ScrubAgain => {
                    info!("compaction has removed the damaged part of the log");
                    self.health.scrub.request();
                }
                HealthAction::Log(line) => error!("{line}"),
            }
        }
        self.update_campaign_eligibility();
    }

    pub(super) fn note_divergence(&mut self) {
        if self.replica().is_halted() {
            self.record_finding(HealthEvent::Diverged);
        }
    }

    /// Returns whether all members send a health report once a second.
    pub(super) fn exchanges_reports(&self) -> bool {
        !self.replica().config.is_plain_protocol()
    }

    /// Runs the health checks, and sends the reports, that are due after entries were applied.
    pub(super) fn run_health_checks(&mut self) {
        // A machine may have no digests while it replays the entries of an older level.
        if self.settings.verify_every > Micros(0) && self.applier.level() >= Level::OLDEST_SERVED {
            let machine = self.applier.machine();
            let comparison = *self.health.comparison.get_or_insert_with(|| Comparison {
                is_quick: machine.quick_digest().is_some(),
                is_stable: machine.has_stable_digest(),
            });
            self.compare_digests(comparison);
        } else {
            self.advance_checked_snapshot(false);
        }
        // Even without digests, a report tells the leader which voters this node hears.
        if self.exchanges_reports() {
            self.send_health_report();
        }
        self.outbox.tasks.extend(self.health.scrub.task(self.now));
        self.outbox.tasks.extend(self.snapshots.local.start_requested_scrub());
    }

    fn compare_digests(&mut self, Comparison { is_quick, is_stable }: Comparison) {
        let is_stable = self.trusts_majority(is_stable);
        let (replica, leads) = (&self.raft.replica, self.state().role() == Role::Leader);
        let last = leads.then(|| replica.log().last().index);
        self.health.digests.exclude(&replica.log().roles().witnesses);
        self.health.digests.standbys = replica.log().roles().standbys_among(replica.membership());
        self.health.digests.request_due_checks(self.now, replica.term(), last, is_quick);
        let has_no_state = self.is_mid_entry() || self.is_unloaded() || self.applier.is_halted();
        let mut is_deep = false;
        while let Some(check) =
            self.health.digests.take_due_check(self.applied(), has_no_state, self.now)
        {
            is_deep |= check.is_deep();
            self.take_digest(check);
        }
        self.advance_checked_snapshot(is_deep);
        let finding = self.health.digests.finding(self.replica().id, self.replica().membership());
        if let Some(finding) = finding.filter(|it| is_stable || *it == HealthEvent::Agreed) {
            self.record_finding(finding);
        }
        if is_stable {
            self.advance_dispute();
        }
    }

    fn send_health_report(&mut self) {
        let (id, members) = (self.raft.replica.id, self.raft.replica.membership());
        let (condition, scrubs) = (self.health.own.condition(), self.health.scrub.is_busy());
        let Some(report) = self.health.digests.report(id, members, condition, scrubs, self.now)
        else {
            return;
        };
        self.health.results.on_report(id, &report, self.now);
        let leads = self.state().role() == Role::Leader;
        // The leader must know a learner's links before promoting the learner.
        let joining = members.learners.iter().filter(|it| it.joins && it.node != id && !leads);
        let report = HealthReport {
            recently_heard_voters: members
                .others(id)
                .chain(joining.map(|learner| learner.node))
                .filter(|voter| self.hears(*voter, REPORT_GAP))
                .collect(),
            sentinel_address: self.settings.sentinel.clone().unwrap_or_default(),
            application_version: self.settings.version,
            upgrade_consent: self.admin.upgrade.consent(),
            fitness: self.reported_fitness(),
            client_access: self.admin.client_access,
            handicap: self.leadership.reported_handicap,
            ..report
        };
        for peer in Vec::from_iter(members.followers(id)) {
            self.send(peer, Content::HealthReport(report.clone()));
        }
    }

    fn reported_fitness(&self) -> Fitness {
        let leads = self.state().role() == Role::Leader;
        match self.outcomes.fitness {
            Fitness::Fit if leads && self.is_disputed() && self.health.own.withholds_data() => {
                Fitness::Disputed
            }
            fitness => fitness,
        }
    }

    fn take_digest(&mut self, check: ConsistencyCheck) {
        if check.depth == CheckDepth::DeepAndScrubFiles {
            self.health.scrub.request();
        }
        if check.is_deep() {
            self.health.results.on_check(check.index, self.now);
            // A digest changes nothing, so a panic in it fails only the check.
            let steps = catch_unwind(AssertUnwindSafe(|| self.applier.deep_digest()));
            let steps = steps
                .unwrap_or_else(|panic| Box::new(std::iter::once_with(|| resume_unwind(panic))));
            self.outbox.tasks.push(BackgroundTask::Digest { check, steps });
        } else if let Some(value) = self.machine().quick_digest() {
            self.health.digests.on_digest(StateDigest { check, value });
        }
    }

    pub(super) fn on_written(&mut self, id: WriteId) {
        self.health.handshake.on_written();
        self.step(Input::WriteDurable(id));
    }

    pub(super) fn on_scrub(&mut self, only: Option<LogPosition>, found: Found) {
        self.outbox.tasks.extend(self.snapshots.local.on_scrub_finished(only, found.snapshots));
        if let Some(damage) = found.log {
            self.record_finding(HealthEvent::Damaged(damage));
        }
        if let Some(first) = found.first_segment {
            self.record_finding(HealthEvent::FirstSegment(first));
        }
        if !self.settings.may_be_quarantined {
            self.clear_removed_damage();
        }
    }

    /// Makes the node intact again if compaction has removed all damage that it has found. No
    /// quarantine may be under way.
    pub fn clear_removed_damage(&mut self) {
        self.record_finding(HealthEvent::QuarantineCalledOff);
    }
}
