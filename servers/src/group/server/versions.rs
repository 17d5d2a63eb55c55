//! Versions of an embedding application. The log records the version whose commands may be
//! proposed. Must never raise it before every data node has reported that version since its last
//! start.

use messages::outcomes::Fitness;
use messages::{Item, NodeId};
use states::{Input, Micros, Role};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::admin::requests::Order;
use crate::group::health::member_health::Versions;
use crate::group::requests::no_ops::NO_OP;
use crate::machine::StateMachine;
use crate::os::log::info;
use crate::storage::WalError;

/// Time between two attempts to let an older version lead. Commands wait during one that fails.
const OLDER_VERSION_TRANSFER_INTERVAL: Micros = Micros(2_000_000);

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

    /// Returns the healthy data voters that could lead instead of this node, as (version, id)
    /// pairs.
    fn successors(&self) -> impl Iterator<Item = (u32, NodeId)> {
        self.roster().data_voters().filter_map(|voter| {
            let report =
                self.peers.current_report(voter).filter(|it| it.fitness == Fitness::Fit)?;
            let answers = self.is_healthy(voter) == Some(true)
                || (self.outcomes.exchange.has_answered(voter) && !self.has_led_for_a_timeout());
            answers.then_some((report.application_version, voter))
        })
    }

    fn has_led_for_a_timeout(&self) -> bool {
        let election = self.replica().config.election;
        self.health.led_since.is_some_and(|since| self.now >= since + election)
    }

    /// Returns the voter that should lead next, if the programs of the voters make a difference.
    pub(super) fn preferred_successor(&self) -> Option<NodeId> {
        let is_special = |voter| {
            self.peers.current_report(voter).is_some_and(|report| {
                report.fitness != Fitness::Fit
                    || report.application_version != self.settings.version
            })
        };
        let matters = self.records_outcomes() && self.roster().data_voters().any(is_special);
        self.successors().min().filter(|_| matters).map(|(_, voter)| voter)
    }

    /// Returns whether a node runs a later version than this one, so that it should not lead.
    pub(super) fn runs_newer_version(&self, node: NodeId) -> bool {
        self.records_outcomes() && self.version_of(node) > Some(self.settings.version)
    }

    /// Transfers leadership to a node that runs an older version, while this node's version is not
    /// in force yet. Such a leader refuses the commands that older nodes cannot read.
    pub(super) fn transfer_to_older_version(&mut self) {
        let may_try = self
            .outcomes
            .older_version_transfer_at
            .is_none_or(|at| self.now >= at + OLDER_VERSION_TRANSFER_INTERVAL);
        if self.settings.version > self.applier.sessions().version()
            && self.state().role() == Role::Leader
            && may_try
            && !self.admin.requests.has_transfer()
            && let Some((version, voter)) = self.successors().min()
            && version < self.settings.version
        {
            info!("transferring leadership to a node that still runs version {version}");
            self.outcomes.older_version_transfer_at = Some(self.now);
            self.administer(Order::HandOver(Some(voter)));
        }
    }

    pub(super) fn is_transferring_to_older_version(&self) -> bool {
        self.outcomes.older_version_transfer_at == Some(self.now)
            && self.admin.requests.has_transfer()
    }
}
