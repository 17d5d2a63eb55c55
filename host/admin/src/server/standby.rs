//! The standbys in a node's status and metrics.

use messages::NodeKind;
use servers::group::api::Status;
use servers::group::health::member_health::SelfCheck;

use super::node::Admin;
use crate::protocol::exposition::Page;
use crate::protocol::standby::{Lags, lags};
use crate::protocol::status::ClusterStatus;

impl Admin {
    /// Names the standbys in a status. The setting counts only until the node is a member.
    pub(crate) fn name_standbys(
        &self,
        named: &mut ClusterStatus,
        status: &Status,
        check: &SelfCheck,
    ) {
        let mut standbys = lags(named, status, check);
        if self.settings.kind == NodeKind::Standby && !status.membership.is_member(status.id) {
            standbys.insert(named.node.clone(), None);
        }
        if standbys.contains_key(&named.node) {
            NodeKind::Standby.name().clone_into(&mut named.role);
        }
        for row in named.members.iter_mut().filter(|row| row.role.as_deref() != Some("silent")) {
            if standbys.contains_key(&row.name) {
                row.role = Some(NodeKind::Standby.name().to_owned());
            }
        }
    }

    /// Returns the standbys as this node knows them.
    pub fn standbys(&self) -> Lags {
        let (status, check) = self.mailbox.published().checked_status();
        lags(&self.cluster(), &status, &check)
    }

    /// Returns the metrics of the standbys, if this node leads any.
    pub fn standby_metrics(&self) -> String {
        let known = self.standbys().into_iter().filter_map(|(name, lag)| Some((name, lag?)));
        let (mut page, lags) = (Page::default(), Vec::from_iter(known));
        if !lags.is_empty() {
            page.gauge("raft_standby_lag_seconds", "Age of the oldest entry that a standby lacks.")
                .by("standby", lags.into_iter().map(|(name, lag)| (name, lag as f64 / 1e3)));
        }
        page.text
    }
}
