//! The standbys in the reply to `RAFT.STATUS`, and the reasons to refuse a planned takeover.

use std::collections::{BTreeMap, BTreeSet};

use messages::NodeId;
use servers::group::api::Status;
use servers::group::health::member_health::SelfCheck;

use crate::protocol::report;
use crate::protocol::status::{ClusterStatus, MemberStatus};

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
