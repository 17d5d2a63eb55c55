//! The automatic upgrade, as a leader's status shows it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use servers::group::api::{PendingUpgrade, Status};

use crate::protocol::status::Names;

/// What remains to happen before a cluster raises its level by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeStatus {
    /// Only this many seconds have to pass.
    InSeconds(u64),
    /// These members hold the level back: each name, with the reason.
    WaitsFor(BTreeMap<String, String>),
}

impl UpgradeStatus {
    pub(super) fn of(pending: &PendingUpgrade, status: &Status, names: &Names) -> UpgradeStatus {
        match pending {
            PendingUpgrade::In(time) => UpgradeStatus::InSeconds(time.as_secs()),
            PendingUpgrade::WaitsFor(members) => {
                let named = members.iter().filter_map(|(node, blocker)| {
                    Some((names.find(status, *node)?.name, blocker.to_string()))
                });
                UpgradeStatus::WaitsFor(named.collect())
            }
        }
    }
}
