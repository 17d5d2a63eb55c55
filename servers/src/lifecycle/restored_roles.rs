//! Decides who votes in a cluster that is restored host by host. All hosts decide from the same
//! snapshot and the same member list, so they agree without asking each other.

use std::collections::BTreeSet;

use messages::{NodeKind, Sites, SnapshotMeta};

use crate::storage::Identity;

/// Returns the hosts at the voting site and at the other site, if the snapshot records two sites.
fn recorded_sites(meta: &SnapshotMeta) -> Option<Sites> {
    Some(meta.roles.hosts_by_site(&meta.membership)).filter(|[_, other]| !other.is_empty())
}

/// Returns the role that a listed data node had in the snapshot. Returns `None` if the node's own
/// setting decides: the snapshot records no sites, does not know the node, or has none of its
/// voters in the list.
pub fn kind_of(meta: &SnapshotMeta, name: &str, listed: &BTreeSet<String>) -> Option<NodeKind> {
    let [voters, standbys] =
        recorded_sites(meta).filter(|[voters, _]| !voters.is_disjoint(listed))?;
    let kinds = [(voters, NodeKind::Data), (standbys, NodeKind::Standby)];
    kinds.into_iter().find_map(|(site, kind)| site.contains(name).then_some(kind))
}

/// Returns the initial sites of the restored cluster with this identity.
pub(super) fn sites(meta: &SnapshotMeta, identity: &Identity) -> Sites {
    let Some([voters, standbys]) = recorded_sites(meta) else { return Sites::default() };
    let first = BTreeSet::from_iter(identity.members.values().cloned());
    match (first.is_disjoint(&voters), first.is_disjoint(&standbys)) {
        (false, _) => [voters, standbys],
        (true, false) => [&first & &standbys, voters],
        (true, true) => Sites::default(),
    }
}
