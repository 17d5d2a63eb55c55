//! Versions of an embedding application. The log records the version whose commands may be
//! proposed. Must never raise it before every data node has reported that version since its last
//! start.

use messages::{Item, NodeId};
use states::Input;

use super::{Deploys, decides_outcomes};
use crate::group::apply::applier::Applier;
use crate::group::health::member_health::Versions;
use crate::group::requests::no_ops::NO_OP;
use crate::group::snapshots::SnapshotState;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;
use crate::os::log::info;

/// Returns the versions that this node knows of. `applied` is the one in force.
pub(super) fn of(view: ClusterView, applied: u32) -> Versions {
    let (own, roster) = (view.settings.version, view.roster());
    let reported = roster.data_holders().filter_map(|node| view.version_of(node));
    let lowest = if own > applied { reported.fold(own, u32::min) } else { own };
    Versions { own, applied, lowest }
}

/// Returns the members that a leader does not hear from, if they alone keep it from raising the
/// version.
pub(crate) fn awaited_members(view: ClusterView, applied: u32) -> Vec<NodeId> {
    if of(view, applied).lowest <= applied || !view.leads() {
        return Vec::new();
    }
    view.roster().data_holders().filter(|node| view.version_of(*node).is_none()).collect()
}

impl Deploys {
    /// Lets a leader raise the log's version to the highest that all data nodes have. A new cluster
    /// states its version before its first command, and does not wait long for a silent node.
    pub fn propose_version(
        &mut self,
        view: ClusterView,
        applier: &Applier<impl StateMachine>,
    ) -> Option<Input> {
        let applied = applier.sessions().version();
        let is_first = applier.deployment.is_pristine && view.records_outcomes();
        if (view.settings.version <= applied && !is_first)
            || !view.leads()
            || view.now < self.next_version_proposal
            || (view.records_outcomes() && !decides_outcomes(applier))
            || (is_first && applier.applied() < view.replica().log().last().index)
        {
            return None;
        }
        let election = view.replica().config.election;
        let roster = view.roster();
        let versions = roster.data_holders().map(|node| view.version_of(node));
        let common = match is_first && (view.has_led_for_a_timeout() || view.settings.version == 1)
        {
            true => versions.flatten().min(),
            false => versions.min().flatten(),
        };
        let common = common.filter(|common| is_first || *common > applied)?;
        self.next_version_proposal = view.now + election;
        let items = vec![Item::RaiseApplicationVersion(common)];
        Some(Input::Propose { id: NO_OP, leader_term: None, items })
    }

    /// Requests a snapshot at each point before which no later program should have to apply
    /// entries: at the beginning, after the version has risen, and after differences were accepted.
    pub(super) fn take_due_snapshots<M: StateMachine>(
        &mut self,
        view: ClusterView,
        applier: &Applier<M>,
        snapshots: &mut SnapshotState<M>,
    ) {
        let (replica, version) = (view.replica(), applier.sessions().version());
        let has_replayed =
            self.has_replayed || replica.log().term_at(applier.applied()) == Some(replica.term());
        if applier.deployment.is_pristine || !applier.deployment.is_trusted() || !has_replayed {
            return;
        }
        let is_first = !std::mem::replace(&mut self.has_replayed, true)
            && snapshots.on_disk_machine_exports.is_none()
            && (snapshots.newest().is_none() || view.settings.accepts_differences);
        let has_risen = std::mem::replace(&mut self.saved_version, version) < version;
        if has_risen {
            info!("version {version} of the application is in force");
        }
        if has_risen || is_first {
            snapshots.request(view, applier.applied());
        }
    }
}
