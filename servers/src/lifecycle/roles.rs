//! Checks whether a node may take part as a witness, a standby or a data node. Must never let an
//! edited setting change a member's role: a former witness would have an empty state and a log that
//! wins elections.

use messages::{NodeId, NodeKind};
use states::quorum::witness_rule_violation;

use super::Report;

/// Returns the reason to refuse a member that is configured as a witness but is a data node, or the
/// reverse.
pub(super) fn refuse_change(name: &str, present: NodeKind, wanted: NodeKind) -> Option<String> {
    let kind = present.data_directory_kind();
    let remedy = if kind == NodeKind::Witness { "on" } else { "off" };
    (kind != wanted.data_directory_kind()).then(|| {
        format!(
            "node {name} is a {kind}, and a member keeps its role: turn node.witness {remedy}. To \
             change the role, remove the node with `raft member remove`, and start it with an empty \
             data directory"
        )
    })
}

/// Returns why a node cannot become a witness of this leader's cluster, or `None` if it can.
pub(super) fn refuse_witness(leader: &Report, node: NodeId) -> Option<String> {
    let voters = leader.voters.iter().copied().chain([node]).collect();
    let why = witness_rule_violation(&voters, |voter| {
        voter == node || leader.witnesses.contains(&voter)
    })?;
    Some(format!("{why}; correct that first, with `raft member`"))
}
