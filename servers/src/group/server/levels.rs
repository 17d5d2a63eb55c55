//! The cluster's feature level, as it concerns one server: whether it is high enough to serve
//! clients, and when a leader raises it to the newest by itself.

use std::time::Duration;

use messages::health::UpgradeConsent;
use messages::{Level, NodeId};
use states::{Config, Micros, Role};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::admin::auto_upgrade::{self, MemberReadiness, PendingUpgrade, UpgradeBlocker};
use crate::group::admin::requests::Order;
use crate::machine::StateMachine;

/// Interval at which a leader checks whether the automatic upgrade is due.
const CHECK_INTERVAL: Micros = Micros(1_000_000);

impl<M: StateMachine> Server<M> {
    /// Returns whether the cluster may still be at a level at which this version does not serve. A
    /// node that replays its log or catches up knows the cluster's level from its data directory.
    pub(super) fn is_below_min_level(&self) -> bool {
        let Config { first_level, min_level, .. } = self.replica().config;
        let applied = self.applier.level().max(self.health.handshake.highest_applied_level());
        applied.max(first_level) < min_level
    }

    /// Returns whether this node follows a leader that has not raised the log to the minimum level,
    /// which a leader of this version does with its first entry.
    pub(crate) fn follows_below_min_level(&self) -> bool {
        let (replica, log) = (self.replica(), self.replica().log());
        self.is_below_min_level()
            && log.level() < replica.config.min_level
            && log.last().term == replica.term()
            && self.state().has_active_leader(replica)
    }

    /// Records whether an archiver of an older version holds the level back.
    pub fn set_outdated_archiver(&mut self, has_outdated_archiver: bool) {
        self.admin.upgrade.has_outdated_archiver = has_outdated_archiver;
    }

    fn awaits_upgrade(&self) -> bool {
        (Level::OLDEST_SERVED..Level::NEWEST).contains(&self.replica().log().level())
    }

    /// Counts the time that this node has run towards the automatic upgrade.
    pub(super) fn update_upgrade_consent(&mut self) {
        let elapsed = self.admin.upgrade.take_elapsed(self.now, self.raft.replica.config.heartbeat);
        self.admin.upgrade.run_time =
            self.awaits_upgrade().then(|| self.health.handshake.add_run_time(elapsed));
    }

    /// Returns what the automatic upgrade waits for, if this node leads below the newest level.
    pub(super) fn pending_upgrade(&self) -> Option<PendingUpgrade> {
        let members = self.replica().membership().all();
        (self.state().role() == Role::Leader && self.awaits_upgrade())
            .then(|| auto_upgrade::plan(members.map(|node| self.readiness_of(node))))
    }

    /// Returns a member that knows of an archiver which a rise to the newest level would stop, if
    /// this node leads below that level.
    pub(super) fn member_with_older_archiver(&self) -> Option<NodeId> {
        let PendingUpgrade::WaitsFor(members) = self.pending_upgrade()? else { return None };
        let found = members.into_iter().find(|(_, why)| *why == UpgradeBlocker::OlderArchiver);
        found.map(|(member, _)| member)
    }

    fn readiness_of(&self, node: NodeId) -> MemberReadiness {
        let (supported, consent) = if node == self.replica().id {
            (Some(Level::NEWEST), self.admin.upgrade.consent())
        } else {
            let report = self.peers.current_report(node);
            (
                self.state().max_supported_level(node).filter(|_| self.hears(node, REPORT_GAP)),
                report.map_or(UpgradeConsent::Unknown, |report| report.upgrade_consent),
            )
        };
        MemberReadiness {
            node,
            supports_level: supported.map(|level| level >= Level::NEWEST),
            consent,
        }
    }

    /// Lets a leader raise the level once all members consent.
    pub(super) fn raise_level_if_due(&mut self) {
        if self.now < self.admin.upgrade.next_check {
            return;
        }
        self.admin.upgrade.next_check = self.now + CHECK_INTERVAL;
        if self.pending_upgrade() == Some(PendingUpgrade::In(Duration::ZERO)) {
            self.administer(Order::RaiseLevel);
        }
    }
}
