//! What people are told of standbys, and the planned takeover.

use std::collections::{BTreeMap, BTreeSet};

use console::exit::{self, Failure};
use messages::{NodeId, NodeKind};
use serde::Deserialize;
use servers::group::api::Status;
use servers::group::health::vitals::SelfCheck;

use crate::dialer::{Dialer, TIMEOUT};
use crate::members::{Plan, named};
use crate::metrics::Page;
use crate::node::Admin;
use crate::report;
use crate::status::{ClusterStatus, MemberStatus};

/// Why a cluster with a witness has no planned takeover.
pub(crate) const HAS_WITNESS: &str =
    "a cluster with a witness cannot swap its sites: remove the witness first";

/// Why a cluster without standbys has none.
pub(crate) const HAS_NONE: &str = "the cluster has no standby; see docs/sites.md";

/// Why a cluster has none while a voter is being added: that would later vote at the wrong site.
pub(crate) const HAS_JOINING: &str = "a node is still being added as a voter: wait for that, or \
                                      remove it; see `raft member list`";

/// The names of the standbys. A leader tells by how many milliseconds each is behind.
pub type Lags = BTreeMap<String, Option<u64>>;

/// The part of the reply to `RAFT.STATUS` that is about standbys.
#[derive(Default, Deserialize)]
pub struct Standbys {
    /// The standbys.
    #[serde(default, rename = "standby_lag_ms")]
    pub lags: Lags,
}

/// Returns the rows of these members.
pub(crate) fn rows<'a>(
    named: &'a ClusterStatus,
    nodes: &BTreeSet<NodeId>,
) -> impl Iterator<Item = (NodeId, &'a MemberStatus)> {
    let rows = named.members.iter().filter_map(|row| Some((NodeId(report::id(&row.id)?), row)));
    rows.filter(|(node, _)| nodes.contains(node))
}

pub(crate) fn lags(named: &ClusterStatus, status: &Status, check: &SelfCheck) -> Lags {
    let standbys = check.roles.standbys_among(&status.membership);
    let lag = |node| check.standby_lags.get(&node).map(|lag| lag.0 / 1_000);
    rows(named, &standbys).map(|(node, row)| (row.name.clone(), lag(node))).collect()
}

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

impl Dialer {
    /// Plans to swap the voters and the standbys of the cluster whose leader's status this is. If
    /// the site of the member `to` votes already, there is nothing to do.
    pub fn plan_takeover(
        &self,
        status: &ClusterStatus,
        to: Option<&str>,
    ) -> Result<Option<Plan>, Failure> {
        let to = to.map(|to| named(status, to)).transpose()?;
        if status.changing {
            return Err(Failure::new(exit::UNAVAILABLE, "a membership change is in progress"));
        }
        if to.is_some_and(|to| to.voter) {
            return Ok(None);
        }
        let standbys = self.standbys_for_takeover(status)?;
        if let Some(to) = to.filter(|to| !standbys.contains(&to.name)) {
            let text = format!("node {} is neither a voter nor a standby", to.name);
            return Err(Failure::new(exit::FAILED, text));
        }
        if status.members.iter().any(|it| !it.voter && it.change.as_deref() == Some("joins")) {
            return Err(Failure::new(exit::FAILED, HAS_JOINING));
        }
        let plan = Plan::new(status, "SWAP", &[], |voters| *voters = standbys)?;
        Ok(Some(plan.doubting_new_voters(status)))
    }

    /// Returns the name of a standby, which stands for the site that does not vote now.
    pub fn first_standby(&self, status: &ClusterStatus) -> Result<String, Failure> {
        Ok(self.standbys_for_takeover(status)?.swap_remove(0))
    }

    /// Asks the leader for its standbys, of which there is at least one.
    fn standbys_for_takeover(&self, status: &ClusterStatus) -> Result<Vec<String>, Failure> {
        let leader = status.leader_address.as_deref().unwrap_or_default();
        let json = self.status(leader, TIMEOUT).map_err(|why| {
            Failure::new(
                exit::UNAVAILABLE,
                format!("the leader, at {leader}, does not answer: {why}"),
            )
        })?;
        let (Standbys { lags }, now) =
            (serde_json::from_slice(&json).unwrap_or_default(), report::read(&json));
        if now.as_ref().is_some_and(|now| !now.witnesses.is_empty()) {
            return Err(Failure::new(exit::FAILED, HAS_WITNESS));
        }
        if now.is_some_and(|now| now.is_changing) {
            return Err(Failure::new(exit::UNAVAILABLE, "a membership change is in progress"));
        }
        if lags.is_empty() {
            return Err(Failure::new(exit::FAILED, HAS_NONE));
        }
        Ok(lags.into_keys().collect())
    }
}
