//! Keeps a new program from changing what an application has acknowledged
//! (`docs/internals/deploys.md`), by acting on what [`outcomes`](super::outcomes) finds. The nodes
//! of the key-value store skip all of this.
//!
//! In reading order:
//! - `exchange`: how the records of outcomes get from node to node;
//! - `versions`: when the application's version rises;
//! - `clean_stop`: a stopping node saves its state for the next program;
//! - `repairs`: how a node that differs gets the leader's state;
//! - [`self_check`]: how a leader first finds out whether it is the wrong one.

mod clean_stop;
mod exchange;
pub(super) mod repairs;
pub mod self_check;
pub(crate) mod versions;

use std::collections::BTreeMap;

use messages::outcomes::Fitness;
use messages::{NodeId, Operation};
use states::{Micros, RequestId, Time, quorum};

use self::clean_stop::StopStage;
pub(super) use self::clean_stop::StopStep;
use self::exchange::RecordExchange;
pub(super) use self::exchange::publish_outcomes;
use self::repairs::{RepairRequests, Repairs};
use crate::group::api::Outcome;
use crate::group::apply::applier::Applier;
use crate::group::health::member_health::ProgramCheck;
use crate::group::integrity::digests::Digests;
use crate::group::outbox::Outbox;
use crate::group::outcomes::records::Records;
use crate::group::outcomes::verifier::{Verifier, VerifierRole};
use crate::group::requests::pending::Requests;
use crate::group::snapshots::SnapshotState;
use crate::group::view::{ClusterView, REPORT_GAP};
use crate::machine::StateMachine;

/// Number of election timeouts for which a node with an unverified state lets others campaign
/// first.
const DEFERRED_ELECTIONS: u64 = 2;

/// What a node of an application remembers in order to protect deploys, apart from its verifier.
#[derive(Default)]
pub(super) struct Deploys {
    exchange: RecordExchange,
    /// The followers that this leader repairs.
    repairs: Repairs,
    /// This follower's own requests for a repair.
    repair_requests: RepairRequests,
    /// Replies from the leader that are held back in favour of this node's own replies, which its
    /// callers are certain to be able to decode.
    held_replies: BTreeMap<RequestId, (Time, Outcome)>,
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
    /// The progress of the snapshot for a clean stop.
    stop: Option<StopStage>,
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
        self.request_records(view, applier, outbox);
        self.advance_repairs(view, applier, snapshots, outbox)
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
        let is_reluctant = is_retiring || !verifier.is_trusted();
        let fitness = match verifier.is_quarantined(applier.applied()) {
            true => Fitness::SetAside,
            false if is_reluctant && view.records_outcomes() => Fitness::Reluctant,
            false => Fitness::Fit,
        };
        std::mem::replace(&mut self.fitness, fitness) != fitness
    }

    /// Returns whether this node must not stand for election, and should give up its leadership.
    #[inline]
    pub fn is_unfit_to_decide(&self, view: ClusterView) -> bool {
        let defers = view.now < self.defers_until && !view.leads();
        self.fitness == Fitness::SetAside || self.is_saving() || defers
    }

    /// Returns what this node's health report says about its program.
    pub fn check_program(
        &self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
    ) -> ProgramCheck {
        ProgramCheck {
            is_verified: applier.deployment.is_trusted() && !holds_commands(view, applier),
            refusal: self.refusal(view, applier),
            versions: versions::of(view, applier.sessions().version()),
        }
    }

    /// Keeps the leader's reply to a write until this node has its own, or for an election timeout.
    pub fn hold_reply(&mut self, view: ClusterView, id: RequestId, outcome: Outcome) {
        self.held_replies.insert(id, (view.now + view.replica().config.election, outcome));
    }

    /// Returns the leader's reply to a request, if it was held back.
    pub fn take_held_reply(&mut self, id: RequestId) -> Option<Outcome> {
        self.held_replies.remove(&id).map(|(_, outcome)| outcome)
    }

    /// Returns the leader's held replies for which this node has not produced its own in time.
    pub fn release_held_replies(
        &mut self,
        applier: &Applier<impl StateMachine>,
        pending: &Requests,
        now: Time,
    ) -> Vec<(RequestId, Outcome)> {
        let differs = applier.deployment.verifier().is_some_and(|it| it.difference().is_some());
        let is_over = |id: &RequestId, (until, _): &mut (_, _)| {
            differs || now >= *until || pending.get(*id).is_none()
        };
        self.held_replies.extract_if(.., is_over).map(|(id, (_, outcome))| (id, outcome)).collect()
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
        verifier.wants_digest |= is_news && differed_at.is_some() && !trusts;
        trusts
    }
}

fn decides_outcomes(applier: &Applier<impl StateMachine>) -> bool {
    applier.deployment.verifier().is_some_and(|verifier| verifier.role() == VerifierRole::Decides)
}

/// Returns whether a leader must hold back new commands: until it has reproduced what was
/// decided, and until the log records the first version.
#[inline]
pub(super) fn holds_commands(view: ClusterView, applier: &Applier<impl StateMachine>) -> bool {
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

/// Returns whether a caller should get this node's own reply to its write, if that agrees with the
/// leader's. If the leader runs another version, the caller's type may have other fields.
pub(super) fn prefers_own_reply(
    view: ClusterView,
    machine: &impl StateMachine,
    leader: NodeId,
) -> bool {
    let version = || view.peers.current_report(leader).map(|it| it.application_version);
    view.records_outcomes()
        && machine.scheduling().is_typed()
        && version().is_some_and(|it| it != view.settings.version)
}
