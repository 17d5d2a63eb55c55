//! Versions of an embedding application. The log records the version whose commands may be
//! proposed. Must never raise it before every data node has reported that version since its last
//! start.

use messages::{Item, NodeId};
use states::{Input, Role};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::health::member_health::Versions;
use crate::group::requests::no_ops::NO_OP;
use crate::machine::StateMachine;
use crate::os::log::info;
use crate::storage::WalError;

impl<M: StateMachine> Server<M> {
    /// Checks that the node can continue.
    ///
    /// # Errors
    /// If the state machine has failed, or its program is too old or too new for the log.
    pub fn check_machine(&self) -> Result<(), WalError> {
        self.applier.check()
    }

    pub(super) fn versions(&self) -> Versions {
        let (own, applied) = (self.settings.version, self.applier.sessions().version());
        let reported = self.roster().data_holders().filter_map(|node| self.version_of(node));
        let lowest = if own > applied { reported.fold(own, u32::min) } else { own };
        Versions { own, applied, lowest }
    }

    /// Returns the members that a leader does not hear from, if they alone keep it from raising the
    /// version.
    pub(crate) fn awaited_for_version(&self) -> Vec<NodeId> {
        let Versions { applied, lowest, .. } = self.versions();
        if lowest <= applied || self.state().role() != Role::Leader {
            return Vec::new();
        }
        self.roster().data_holders().filter(|node| self.version_of(*node).is_none()).collect()
    }

    /// Returns the version of a member that is heard.
    fn version_of(&self, node: NodeId) -> Option<u32> {
        if node == self.replica().id {
            return Some(self.settings.version);
        }
        let report = self.peers.current_report(node)?;
        self.hears(node, REPORT_GAP).then_some(report.application_version)
    }

    /// Lets a leader raise the log's version to the highest that all data nodes have. A new cluster
    /// states its version before its first command, and does not wait long for a silent node.
    pub(super) fn raise_version(&mut self) {
        let applied = self.applier.sessions().version();
        let is_first = self.applier.is_pristine() && self.records_outcomes();
        if (self.settings.version <= applied && !is_first)
            || self.state().role() != Role::Leader
            || self.now < self.admin.next_version_proposal
            || (self.records_outcomes() && !self.decides_outcomes())
            || (is_first && self.applied() < self.replica().log().last().index)
        {
            return;
        }
        let election = self.replica().config.election;
        let versions = self.roster().data_holders().map(|node| self.version_of(node));
        let common = match is_first && (self.has_led_for_a_timeout() || self.settings.version == 1)
        {
            true => versions.flatten().min(),
            false => versions.min().flatten(),
        };
        if let Some(common) = common.filter(|common| is_first || *common > applied) {
            self.admin.next_version_proposal = self.now + election;
            let items = vec![Item::RaiseApplicationVersion(common)];
            self.step(Input::Propose { id: NO_OP, leader_term: None, items });
        }
    }

    /// Requests a snapshot at each point before which no later program should have to apply
    /// entries: at the beginning, after the version has risen, and after differences were accepted.
    pub(super) fn take_due_snapshots(&mut self) {
        let (replica, version) = (self.replica(), self.applier.sessions().version());
        let has_replayed = self.outcomes.has_replayed
            || replica.log().term_at(self.applied()) == Some(replica.term());
        if self.applier.is_pristine() || !self.applier.is_trusted() || !has_replayed {
            return;
        }
        let is_first = !std::mem::replace(&mut self.outcomes.has_replayed, true)
            && self.snapshots.on_disk_machine_exports.is_none()
            && (self.snapshot().is_none() || self.settings.accepts_differences);
        let has_risen = std::mem::replace(&mut self.outcomes.saved_version, version) < version;
        if has_risen {
            info!("version {version} of the application is in force");
        }
        if has_risen || is_first {
            self.request_snapshot();
        }
    }

    pub(super) fn has_led_for_a_timeout(&self) -> bool {
        let election = self.replica().config.election;
        self.health.led_since.is_some_and(|since| self.now >= since + election)
    }

    /// Returns by how many versions a program is ahead of the one in force, if that matters for who
    /// should lead.
    pub(super) fn versions_ahead(&self, version: u32) -> u32 {
        let ahead = version.saturating_sub(self.applier.sessions().version());
        if ahead > 0 && self.records_outcomes() { ahead } else { 0 }
    }
}
