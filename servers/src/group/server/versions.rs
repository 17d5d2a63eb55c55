//! Versions of an embedding application. The log states the one whose commands may be proposed.
//! Must never raise it before every data node has reported that version since its last start.

use messages::{Item, NodeId};
use states::{Input, Role};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::health::member_health::Versions;
use crate::group::requests::no_ops::NO_OP;
use crate::machine::StateMachine;
use crate::storage::WalError;

impl<M: StateMachine> Server<M> {
    /// Checks that the node can go on.
    ///
    /// # Errors
    /// If the state machine has failed, or is too old for the log.
    pub fn check_machine(&self) -> Result<(), WalError> {
        if !self.applier.is_outdated() {
            return WalError::check(self.machine());
        }
        Err(WalError::outdated(self.applier.version, self.applier.sessions().version()))
    }

    pub(super) fn versions(&self) -> Versions {
        let (own, applied) = (self.settings.version, self.applier.sessions().version());
        let reported = self.roster().data_holders().filter_map(|node| self.version_of(node));
        let lowest = if own > applied { reported.fold(own, u32::min) } else { own };
        Versions { own, applied, lowest }
    }

    /// Returns the members that a leader does not hear, if only they keep it from raising the version.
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
        let report = self.peers.present_report(node)?;
        self.hears(node, REPORT_GAP).then_some(report.application_version)
    }

    /// Lets a leader raise the log's version to the highest that all data nodes have.
    pub(super) fn raise_version(&mut self) {
        let applied = self.applier.sessions().version();
        if self.settings.version <= applied
            || self.state().role() != Role::Leader
            || self.now < self.admin.raises_version_at
        {
            return;
        }
        let versions = self.roster().data_holders().map(|node| self.version_of(node));
        if let Some(common) = versions.min().flatten().filter(|common| *common > applied) {
            self.admin.raises_version_at = self.now + self.replica().config.election;
            let items = vec![Item::RaiseApplicationVersion(common)];
            self.step(Input::Propose { id: NO_OP, leader_term: None, items });
        }
    }
}
