//! Keeps a new program from changing what an application has acknowledged
//! (`docs/internals/deploys.md`), by acting on what [`outcomes`](super::outcomes) finds. The nodes
//! of the key-value store skip all of this.
//!
//! In reading order:
//! - `exchange`: how the records of outcomes get from node to node;
//! - `checks`: when the nodes compare their states;
//! - `versions`: when the application's version rises;
//! - `clean_stop`: a stopping node saves its state for the next program;
//! - `repairs`: how a node that differs gets the leader's state;
//! - [`self_check`]: how a leader first finds out whether it is the wrong one.

mod checks;
mod clean_stop;
mod exchange;
pub(super) mod repairs;
pub mod self_check;
pub(crate) mod versions;

use messages::outcomes::Fitness;
use messages::{LogIndex, Operation};
use states::{Micros, Time, quorum};

use self::checks::Checks;
pub(super) use self::checks::makes_checks;
use self::clean_stop::Stop;
pub(super) use self::clean_stop::{MAX_CHECK_WAIT, StopStep};
use self::exchange::RecordExchange;
pub(super) use self::exchange::publish_outcomes;
use self::repairs::{RepairRequests, Repairs};
use crate::group::apply::applier::Applier;
use crate::group::health::member_health::ProgramCheck;
use crate::group::integrity::digests::Digests;
use crate::group::outbox::Outbox;
use crate::group::outcomes::records::Records;
use crate::group::outcomes::verifier::{Verifier, VerifierRole};
use crate::group::snapshots::SnapshotState;
use crate::group::view::{ClusterView, REPORT_GAP};
use crate::machine::StateMachine;

/// Number of election timeouts for which a node with an unverified state lets others campaign
/// first.
const DEFERRED_ELECTIONS: u64 = 2;
/// Number of election timeouts without a leader after which a node that is set aside campaigns all the
/// same. It may have the longest log, which it then passes on with the leadership.
const STRANDED_ELECTIONS: u64 = 4;

/// What a node of an application remembers in order to protect deploys, apart from its verifier.
#[derive(Default)]
pub(super) struct Deploys {
    exchange: RecordExchange,
    /// The followers that this leader repairs.
    repairs: Repairs,
    /// This follower's own requests for a repair.
    repair_requests: RepairRequests,
    checks: Checks,
    /// The last change of the state when this leader's successor was last confirmed.
    handed_over_at: Option<LogIndex>,
    /// Since when this node has been set aside without a leader.
    stranded_since: Option<Time>,
    /// The fitness that this node last reported to the others.
    fitness: Fitness,
    /// Until when this node leaves the election to nodes whose state is certain.
    defers_until: Time,
    /// The version in force in the state that this node has loaded, or has last asked to save.
    saved_version: u32,
    /// When this node may next propose a version of the application.
    next_version_proposal: Time,
    /// This node has replayed what it had, and so knows the version in force.
    has_replayed: bool,
    /// This leader has kept requests waiting, because it may not append commands yet.
    pub has_held_commands: bool,
    stop: Option<Stop>,
}

impl Deploys {
    /// Starts verifying outcomes against the content of the outcome file. Must be called before the
    /// first turn.
    pub fn load_records(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
        file: &[u8],
    ) {
        let (log, applied) = (view.replica().log(), applier.applied());
        let records = Records::read(file, view.settings.cluster, log.last().index);
        self.saved_version = applier.sessions().version();
        let is_on_disk = applier.machine.hosting_mut().on_disk().is_some();
        if records.ends_unchecked(applied) && !is_on_disk && view.roster().data_voters().count() > 1
        {
            let election = view.replica().config.election;
            self.defers_until = view.now + Micros(DEFERRED_ELECTIONS * election.0);
        }
        applier.deployment.set_verifier(Verifier::new(
            view.settings.program(),
            records,
            applied,
            is_on_disk,
        ));
    }

    /// Does the work that is due before entries are applied and requests are dispatched. Returns
    /// whether a leader must propose an entry, to get ahead of a follower that it repairs.
    pub fn advance<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<M>,
        snapshots: &mut SnapshotState<M>,
        outbox: &mut Outbox,
    ) -> bool {
        self.update_role(view, applier);
        self.take_due_snapshots(view, applier, snapshots);
        if !view.records_outcomes() {
            return false;
        }
        if makes_checks(view, applier) && !applier.deployment.is_handing_over {
            self.handed_over_at = None;
        }
        let needs_entry = self.advance_repairs(view, applier, snapshots, outbox);
        self.advance_checks(view, applier, snapshots, outbox);
        needs_entry
    }

    /// Returns the fitness to lead that this node reports.
    pub fn fitness(&self) -> Fitness {
        self.fitness
    }

    /// Updates this node's fitness after entries were applied. Returns whether it has changed.
    pub fn update_fitness(
        &mut self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
        is_retiring: bool,
    ) -> bool {
        let Some(verifier) = applier.deployment.verifier() else { return false };
        let differs_again = self.repair_requests.repeated.is_some();
        let is_reluctant = is_retiring || !verifier.is_trusted() || differs_again;
        let fitness = match verifier.is_quarantined(applier.applied()) {
            true => Fitness::SetAside,
            false if is_reluctant && view.records_outcomes() => Fitness::Reluctant,
            false => Fitness::Fit,
        };
        let is_stranded =
            fitness == Fitness::SetAside && view.state().leader(view.replica()).is_none();
        self.stranded_since = is_stranded.then(|| self.stranded_since.unwrap_or(view.now));
        std::mem::replace(&mut self.fitness, fitness) != fitness
    }

    /// Returns whether this node must not stand for election, and should give up its leadership.
    #[inline]
    pub fn is_unfit_to_decide(&self, view: ClusterView) -> bool {
        let defers = view.now < self.defers_until && !view.leads();
        (self.fitness == Fitness::SetAside && !self.must_pass_on_log(view))
            || self.is_saving()
            || defers
    }

    /// Returns whether no leader emerges, although a voter with the right state runs.
    fn must_pass_on_log(&self, view: ClusterView) -> bool {
        let timeout = Micros(STRANDED_ELECTIONS * view.replica().config.election.0);
        let could_lead = |voter| {
            let report = view.peers.current_report(voter).filter(|_| view.hears(voter, REPORT_GAP));
            report.is_some_and(|it| it.fitness != Fitness::SetAside)
        };
        self.stranded_since.is_some_and(|since| view.now >= since + timeout)
            && !view.leads()
            && view.roster().data_voters().any(could_lead)
    }

    /// Returns what this node's health report says about its program.
    pub fn check_program(
        &self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
    ) -> ProgramCheck {
        let repeated = self.repair_requests.repeated.as_ref().map(|difference| {
            format!(
                "{difference}, although its state had just been repaired. The leader's state is \
                 unchanged: start the previous program, or see docs/deploys.md"
            )
        });
        ProgramCheck {
            is_verified: applier.deployment.is_trusted()
                && !is_unprepared_leader(view, applier)
                && repeated.is_none(),
            refusal: self.refusal(view, applier).or(repeated),
            versions: versions::of(view, applier.sessions().version()),
        }
    }

    /// Tells the verifier whether the deep checks can find and heal a wrong node, and returns the
    /// same. Digests prove nothing if they come from different versions, are unstable, or if the
    /// other voters with data are no majority. But an on-disk machine cannot check itself in any
    /// other way.
    pub fn trusts_majority(
        &mut self,
        view: ClusterView,
        applier: &mut Applier<impl StateMachine>,
        digests: &mut Digests,
        is_stable: bool,
    ) -> bool {
        if applier.deployment.verifier().is_none() || !view.records_outcomes() {
            return is_stable;
        }
        let (id, members, roster) = (view.replica().id, view.replica().membership(), view.roster());
        let mut reports = roster.data_holders().filter_map(|it| view.peers.current_report(it));
        let is_mixed = reports.any(|report| report.application_version != view.settings.version);
        let is_heard = |node| node == id || view.hears(node, REPORT_GAP);
        let testifies = |node| is_heard(node) && view.kind_of(node).holds_data();
        let can_outvote = quorum::remaining_fault_tolerance(members, testifies) > 0;
        let is_on_disk = applier.machine.hosting_mut().on_disk().is_some();
        let trusts = !is_mixed && ((is_stable && can_outvote) || is_on_disk);
        let differed_at = view.other_leader().and_then(|it| digests.differing_nodes().get(&it));
        let differed_at = differed_at.copied();
        let Some(verifier) = applier.deployment.verifier_mut() else { return trusts };
        let agreed_at =
            verifier.awaits_majority().then(|| digests.agreed_at(id, members)).flatten();
        verifier.set_trusts_majority(trusts);
        agreed_at.into_iter().for_each(|index| verifier.on_majority_agreed(index));
        if verifier.awaits_majority() {
            digests.request_check();
        }
        let is_news = std::mem::replace(&mut self.exchange.differed_at, differed_at) != differed_at;
        verifier.wants_check |= is_news && differed_at.is_some() && !trusts;
        trusts
    }
}

fn decides_outcomes(applier: &Applier<impl StateMachine>) -> bool {
    applier.deployment.verifier().is_some_and(|verifier| verifier.role() == VerifierRole::Decides)
}

/// Returns whether a leader must hold back new commands.
#[inline]
pub(super) fn holds_commands(view: ClusterView, applier: &Applier<impl StateMachine>) -> bool {
    (applier.deployment.is_handing_over && view.leads()) || is_unprepared_leader(view, applier)
}

/// Returns whether this node leads, but has not reproduced what was decided, or the log does not
/// record the first version yet.
#[inline]
fn is_unprepared_leader(view: ClusterView, applier: &Applier<impl StateMachine>) -> bool {
    let Some(verifier) = applier.deployment.verifier().filter(|_| view.records_outcomes()) else {
        return false;
    };
    view.leads()
        && (verifier.role() != VerifierRole::Decides
            || applier.deployment.is_pristine
            || applier.is_outdated())
}

/// Replaces the commands of a forwarded batch that this program cannot read with refusals.
pub(super) fn refuse_unreadable(
    applier: &Applier<impl StateMachine>,
    operations: &mut [Operation],
) {
    if applier.deployment.verifier().is_none() {
        return;
    }
    for operation in operations {
        if let Operation::Command(command) | Operation::Session { command, .. } = operation
            && let Some(refusal) =
                applier.machine().versioned().and_then(|it| it.refuse_if_unreadable(command))
        {
            *command = refusal.into();
        }
    }
}
