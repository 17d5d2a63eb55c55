//! Gives the driver access to the server's parts, and gathers the reports that span several of them.

use std::path::Path;

use messages::NodeId;
use messages::outcomes::Fitness;

use super::Server;
use crate::group::apply::applier::Applier;
use crate::group::apply::disk_machine::OnDisk;
use crate::group::health::assessment::Assessment;
use crate::group::health::member_health::SelfCheck;
use crate::group::health::verdict::{Evidence, Obstacle};
use crate::group::integrity::DataChecks;
use crate::group::integrity::digests::MachineWarnings;
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    pub(crate) fn view(&self) -> ClusterView<'_> {
        view!(self)
    }

    /// Returns the facts by which this node judges itself and the other members.
    pub(crate) fn members(&self) -> Assessment<'_> {
        self.health.assess(self.view(), self.checks.own())
    }

    /// Returns the checks of this node's data and files.
    pub fn checks(&self) -> &DataChecks {
        &self.checks
    }

    pub(crate) fn checks_mut(&mut self) -> (&mut DataChecks, ClusterView<'_>) {
        (&mut self.checks, view!(self))
    }

    pub(crate) fn snapshots(&self) -> &SnapshotState<M> {
        &self.snapshots
    }

    pub(crate) fn snapshots_mut(&mut self) -> (&mut SnapshotState<M>, ClusterView<'_>) {
        (&mut self.snapshots, view!(self))
    }

    /// Returns the part that owns the state machine.
    pub fn applier(&self) -> &Applier<M> {
        &self.applier
    }

    /// Returns the state machine, to take a digest of it or to defragment it.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.applier.machine
    }

    /// Returns the directory of the state machine's database, if it has one.
    pub fn machine_directory(&mut self) -> Option<&Path> {
        OnDisk::of(&mut self.applier.machine).map(|disk| disk.directory())
    }

    /// Returns the details of this node's health that the public `Status` omits.
    pub fn self_check(&self) -> SelfCheck {
        let program = self.deploys.check_program(self.view(), &self.applier);
        let unanswered_since = self.requests.forwarded.unanswered_since();
        self.members().self_check(program, self.leader_log_time, unanswered_since)
    }

    /// Returns what the members have reported; nothing unless this node leads.
    pub fn evidence(&self) -> Evidence {
        let mut evidence = self.members().evidence(self.snapshots.are_failing(&self.applier));
        // Such a leader only passes its log on.
        if self.deploys.fitness() == Fitness::SetAside && self.view().leads() {
            evidence.obstacle = Some(Obstacle::WrongData);
        }
        evidence
    }

    pub(crate) fn machine_warnings(&self) -> MachineWarnings {
        let deployment = &self.applier.deployment;
        MachineWarnings {
            snapshot: self.snapshots.machine_failure().map(str::to_owned),
            digest: self.checks.digests.failure().map(str::to_owned),
            cannot_restore: self.snapshots.commit_at_restore_failure
                == Some(self.replica().commit_index()),
            difference: deployment.describe_difference(self.machine()),
            repaired: self.repaired_difference().map(str::to_owned),
            resolves_differences: self.view().records_outcomes()
                && deployment.verifier().is_some_and(|it| it.resolves_differences()),
            has_unstable_digest: self.checks.comparison().is_some_and(|it| !it.is_stable),
        }
    }

    /// Returns the leader if the requests that this node forwards to it keep timing out.
    pub(crate) fn unresponsive_leader(&self) -> Option<NodeId> {
        self.leadership.unresponsive_leader(self.view())
    }
}
