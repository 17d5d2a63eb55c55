//! Connects [`integrity`](crate::group::integrity) and [`health`](crate::group::health) with the
//! Raft core and the outbox.

use std::collections::BTreeMap;

use messages::health::{HealthReport, RefusedClients};
use messages::outcomes::Fitness;
use messages::{Content, NodeId};
use states::Role;

use super::Server;
use crate::group::health::verdict::Situation;
use crate::group::integrity::digests::Comparison;
use crate::group::integrity::local_state::HealthEvent;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Records which clients this node and other members refuse. Such a node leads only if no other
    /// would serve them, but it still campaigns: an operator needs a leader to repair that.
    pub fn set_refused_clients(&mut self, refused: BTreeMap<NodeId, RefusedClients>) {
        self.health.refused_clients = refused;
        self.checks.digests.repeat_report();
    }

    /// Makes the node intact again if compaction has removed all damage that it has found. No
    /// quarantine may be under way.
    pub fn clear_removed_damage(&mut self) {
        self.record_finding(HealthEvent::QuarantineCalledOff);
    }

    pub(super) fn record_finding(&mut self, finding: HealthEvent) {
        self.checks.record(finding, &mut self.outbox);
        self.act_on_findings();
    }

    /// Must follow each call in which the checks of the data may have found something.
    pub(super) fn act_on_findings(&mut self) {
        let Some(findings) = self.checks.take_findings() else { return };
        if let Some(is_suspect) = findings.is_suspect {
            self.health.handshake.set_suspect(is_suspect);
        }
        self.update_campaign_eligibility();
    }

    pub(super) fn on_report(&mut self, from: NodeId, report: HealthReport) {
        if !self.replica().membership().is_member(from) {
            return; // it is repeated
        }
        self.peers.note_report(from, &report, self.now);
        self.health.on_report(self.now);
        self.checks.on_report(view!(self), from, report);
    }

    /// Tells the other nodes in this turn that something in this node's health report has changed.
    pub(super) fn report_at_once(&mut self) {
        self.checks.digests.repeat_report();
        self.bookkeeping_schedule.interrupt();
    }

    /// Runs the checks of the data, and sends the reports, that are due after entries were applied.
    pub(super) fn check_data(&mut self) {
        let view = view!(self);
        let comparison = self.checks.begin_comparing(view, &self.applier).map(|it| {
            let (applier, digests) = (&mut self.applier, &mut self.checks.digests);
            Comparison {
                is_stable: self.deploys.trusts_majority(view, applier, digests, it.is_stable),
                ..it
            }
        });
        self.checks.advance(
            view,
            comparison,
            &mut self.applier,
            &mut self.snapshots,
            &mut self.outbox,
        );
        self.act_on_findings();
        // Even without digests, a report tells the leader which voters this node hears.
        if self.view().exchanges_reports()
            && let Some(report) = self.checks.due_report(view!(self))
        {
            self.send_health_report(report);
        }
        self.outbox.tasks.extend(self.checks.due_scrub(self.now));
        self.outbox.tasks.extend(self.snapshots.local.start_requested_scrub());
    }

    fn send_health_report(&mut self, of_data: HealthReport) {
        let (view, own) = (view!(self), self.checks.own());
        let fitness = match self.deploys.fitness() {
            Fitness::Fit if view.leads() && own.is_disputed() && own.withholds_data() => {
                Fitness::Disputed
            }
            fitness => fitness,
        };
        let report = HealthReport {
            recently_heard_voters: view.recently_heard_voters(),
            sentinel_address: self.settings.sentinel.clone().unwrap_or_default(),
            application_version: self.settings.version,
            upgrade_consent: self.admin.upgrade.consent(),
            fitness,
            port_settings: self.settings.port_settings,
            refused_clients: self.members().refused_clients(view.replica().id),
            handicap: self.leadership.reported_handicap(),
            ..of_data
        };
        for peer in view.replica().membership().followers(view.replica().id) {
            self.outbox.send(peer, Content::HealthReport(report.clone()));
        }
    }

    /// Updates what is known about this node's health and, at a leader, tells the Raft core about
    /// the members'.
    pub(super) fn assess_members(&mut self) {
        let leads = self.view().leads();
        self.led_since = leads.then_some(self.led_since.unwrap_or(self.now));
        self.health.advance(view!(self));
        if leads {
            let deferred =
                self.members().learners_to_defer(|| Situation::of(&self.status(), self.evidence()));
            self.raft.defer_promotion(deferred);
        }
        if self.replica().is_recovering() || self.applier.is_unloaded() {
            self.record_finding(HealthEvent::LacksState);
        } else if self.checks.own().is_warming_up()
            && self.has_caught_up()
            && self.applier.deployment.is_trusted()
        {
            self.record_finding(HealthEvent::CaughtUp);
        }
        if self.checks.own().is_warming_up() && self.members().is_connected() {
            self.record_finding(HealthEvent::Connected);
        }
        if self.health.take_due_observation(view!(self)) {
            let receiving = self.snapshots.sending.advancing_voter(self.replica().membership());
            self.raft.set_voter_health_observations(self.members().observations(receiving));
        }
        self.health.standby_lags.update(view!(self), self.leader_log_time);
    }

    /// Returns whether this node has applied a commit index of its leader. Heartbeats tell only the
    /// part that a follower has, so it needs the index of a linearizable read. Level 1 has no such
    /// reads; there an entry of the present term has to do. A witness also goes by the commit index
    /// in appends.
    fn has_caught_up(&self) -> bool {
        let (replica, applied) = (self.replica(), self.applied());
        if replica.is_witness() {
            if applied < self.requests.leader_commit {
                return false;
            }
        } else if self.state().role() != Role::Leader && !replica.config.is_plain_protocol() {
            return self
                .requests
                .read_index_requests
                .last_index()
                .is_some_and(|index| index <= applied);
        }
        applied >= replica.commit_index() && replica.log().term_at(applied) == Some(replica.term())
    }
}
