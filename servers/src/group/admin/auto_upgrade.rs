//! Decides when a cluster raises its level automatically.
//!
//! A higher level rules out a rollback, so each member first runs the new version for a while. The
//! member stores the log time at which it began in its data directory, and its health reports tell
//! the leader from what time on it consents. Restarts and elections therefore do not restart the
//! wait, and no single wrong clock shortens it.

use std::fmt;
use std::time::Duration;

use messages::health::UpgradeConsent;
use messages::{LogTime, NodeId};
use states::{Micros, Time};

use crate::group::settings::ServerSettings;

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
pub fn plan(now: LogTime, members: impl IntoIterator<Item = MemberReadiness>) -> PendingUpgrade {
    let (mut due, mut blockers) = (LogTime(0), Vec::new());
    for member in members {
        let blocker = match (member.supports_level, member.consent) {
            (Some(false), _) => UpgradeBlocker::OlderVersion,
            (None, _) | (_, UpgradeConsent::Unknown) => UpgradeBlocker::Silent,
            (_, UpgradeConsent::HeldBySetting) => UpgradeBlocker::Setting,
            (_, UpgradeConsent::HeldByArchiver) => UpgradeBlocker::OlderArchiver,
            (_, UpgradeConsent::From(time)) => {
                due = due.max(time);
                continue;
            }
        };
        blockers.push((member.node, blocker));
    }
    if !blockers.is_empty() {
        return PendingUpgrade::WaitsFor(blockers);
    }
    PendingUpgrade::In(Duration::from_micros(due.0.saturating_sub(now.0)))
}

/// One server's state for the automatic upgrade.
#[derive(Debug)]
pub(crate) struct AutoUpgrade {
    delay: Option<Micros>,
    /// The log time since which this node supports the newest level. `None` until the node knows the
    /// log time, and once the log has that level.
    pub supported_since: Option<LogTime>,
    pub has_outdated_archiver: bool,
    /// When a leader next checks whether the upgrade is due.
    pub next_check: Time,
}

impl AutoUpgrade {
    pub fn new(settings: &ServerSettings) -> AutoUpgrade {
        AutoUpgrade {
            delay: settings.auto_upgrade,
            supported_since: None,
            has_outdated_archiver: settings.has_outdated_archiver,
            next_check: Time(0),
        }
    }

    /// Returns the consent that this node reports to its leader.
    pub fn consent(&self) -> UpgradeConsent {
        match (self.supported_since, self.delay) {
            (None, _) => UpgradeConsent::Unknown,
            (_, None) => UpgradeConsent::HeldBySetting,
            _ if self.has_outdated_archiver => UpgradeConsent::HeldByArchiver,
            (Some(since), Some(delay)) => {
                UpgradeConsent::From(LogTime(since.0.saturating_add(delay.0)))
            }
        }
    }
}
