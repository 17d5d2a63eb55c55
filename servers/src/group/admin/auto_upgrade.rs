//! Decides when a cluster raises its level automatically.
//!
//! A higher level rules out a rollback, so each member first runs the new version for a while. The
//! member adds up the time for which it has run in its data directory, and its health reports tell
//! the leader how much is left. Restarts and elections therefore do not restart the wait, and
//! neither a wrong clock nor time in which the member is off shortens it.

use std::fmt;
use std::time::Duration;

use messages::health::UpgradeConsent;
use messages::{Level, NodeId};
use states::{Micros, Time};

use crate::group::settings::ServerSettings;
use crate::group::view::{ClusterView, REPORT_GAP};

/// Interval at which a leader checks whether the automatic upgrade is due.
const CHECK_INTERVAL: Micros = Micros(1_000_000);

/// Maximum time beyond a heartbeat interval that lies between two turns of a node that is running.
const MAX_TURN_DELAY: Micros = Micros(2_000_000);

/// What remains to happen before a cluster raises its level to the newest by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingUpgrade {
    /// Only this much time has to pass.
    In(Duration),
    /// These members hold the level back.
    WaitsFor(Vec<(NodeId, UpgradeBlocker)>),
}

/// Why a member keeps its cluster from raising the level by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradeBlocker {
    /// The leader has not heard from the member lately.
    Silent,
    /// The member runs a version that does not support the newest level.
    OlderVersion,
    /// The member's configuration turns automatic upgrades off.
    Setting,
    /// An archiver of an older version reports to the member, and could not read the new entries.
    OlderArchiver,
}

impl fmt::Display for UpgradeBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UpgradeBlocker::Silent => "does not answer",
            UpgradeBlocker::OlderVersion => "runs an older version",
            UpgradeBlocker::Setting => "has cluster.auto_upgrade = \"never\"",
            UpgradeBlocker::OlderArchiver => "knows of an archiver that runs an older version",
        })
    }
}

/// What a leader knows of one member's readiness for the newest level.
#[derive(Clone, Copy, Debug)]
pub struct MemberReadiness {
    /// The member.
    pub node: NodeId,
    /// Whether the member supports the newest level; `None` if the leader has not heard it lately.
    pub supports_level: Option<bool>,
    /// The consent in the member's latest health report.
    pub consent: UpgradeConsent,
}

/// Returns when the level rises, or whom it waits for. A silent standby counts too: it may only be
/// restarting, and the rise cannot be undone.
pub fn plan(members: impl IntoIterator<Item = MemberReadiness>) -> PendingUpgrade {
    let (mut longest, mut blockers) = (0, Vec::new());
    for member in members {
        let blocker = match (member.supports_level, member.consent) {
            (Some(false), _) => UpgradeBlocker::OlderVersion,
            (None, _) | (_, UpgradeConsent::Unknown) => UpgradeBlocker::Silent,
            (_, UpgradeConsent::HeldBySetting) => UpgradeBlocker::Setting,
            (_, UpgradeConsent::HeldByArchiver) => UpgradeBlocker::OlderArchiver,
            (_, UpgradeConsent::After(wait)) => {
                longest = longest.max(wait);
                continue;
            }
        };
        blockers.push((member.node, blocker));
    }
    if !blockers.is_empty() {
        return PendingUpgrade::WaitsFor(blockers);
    }
    PendingUpgrade::In(Duration::from_micros(longest))
}

/// One server's state for the automatic upgrade.
#[derive(Debug)]
pub(crate) struct AutoUpgrade {
    delay: Option<Micros>,
    /// For how long this node has run a program that supports the newest level. `None` unless the
    /// log is at a lower level that is served.
    run_time: Option<Micros>,
    last_turn: Option<Time>,
    pub has_outdated_archiver: bool,
    /// When a leader next checks whether the upgrade is due.
    next_check: Time,
}

impl AutoUpgrade {
    pub fn new(settings: &ServerSettings) -> AutoUpgrade {
        AutoUpgrade {
            delay: settings.auto_upgrade,
            run_time: None,
            last_turn: None,
            has_outdated_archiver: settings.has_outdated_archiver,
            next_check: Time(0),
        }
    }

    /// Returns the consent that this node reports to its leader.
    pub fn consent(&self) -> UpgradeConsent {
        match (self.run_time, self.delay) {
            (None, _) => UpgradeConsent::Unknown,
            // This goes before the setting, since it also holds back an operator's request.
            _ if self.has_outdated_archiver => UpgradeConsent::HeldByArchiver,
            (_, None) => UpgradeConsent::HeldBySetting,
            (Some(run), Some(delay)) => UpgradeConsent::After(delay.0.saturating_sub(run.0)),
        }
    }

    /// Counts the time since the last turn towards this node's consent. `add_run_time` stores it,
    /// and returns the total.
    pub fn count_run_time(
        &mut self,
        view: ClusterView,
        add_run_time: impl FnOnce(Micros) -> Micros,
    ) {
        let last = self.last_turn.replace(view.now).unwrap_or(view.now);
        let longest = Micros(view.replica().config.heartbeat.0 + MAX_TURN_DELAY.0);
        self.run_time = awaits_upgrade(view).then(|| add_run_time((view.now - last).min(longest)));
    }

    /// Returns what the automatic upgrade waits for, if this node leads below the newest level.
    pub fn pending(&self, view: ClusterView) -> Option<PendingUpgrade> {
        let members = || view.replica().membership().all();
        (view.leads() && awaits_upgrade(view))
            .then(|| plan(members().map(|node| self.readiness_of(view, node))))
    }

    /// Returns a member that knows of an archiver which a rise to the newest level would stop, if
    /// this node leads below that level.
    pub fn member_with_older_archiver(&self, view: ClusterView) -> Option<NodeId> {
        let PendingUpgrade::WaitsFor(members) = self.pending(view)? else { return None };
        let found = members.into_iter().find(|(_, why)| *why == UpgradeBlocker::OlderArchiver);
        found.map(|(member, _)| member)
    }

    fn readiness_of(&self, view: ClusterView, node: NodeId) -> MemberReadiness {
        let (supported, consent) = if node == view.replica().id {
            (Some(Level::NEWEST), self.consent())
        } else {
            let report = view.peers.current_report(node);
            (
                view.state().max_supported_level(node).filter(|_| view.hears(node, REPORT_GAP)),
                report.map_or(UpgradeConsent::Unknown, |report| report.upgrade_consent),
            )
        };
        MemberReadiness {
            node,
            supports_level: supported.map(|level| level >= Level::NEWEST),
            consent,
        }
    }

    /// Returns whether this node leads, and should raise the level now because all members consent.
    #[inline]
    pub fn take_due(&mut self, view: ClusterView) -> bool {
        if view.now < self.next_check {
            return false;
        }
        self.next_check = view.now + CHECK_INTERVAL;
        self.pending(view) == Some(PendingUpgrade::In(Duration::ZERO))
    }
}

fn awaits_upgrade(view: ClusterView) -> bool {
    (Level::OLDEST_SERVED..Level::NEWEST).contains(&view.replica().log().level())
}
