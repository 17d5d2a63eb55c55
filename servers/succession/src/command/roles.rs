//! Who votes after `raft restore --cluster` or `raft recover`.

use std::collections::BTreeSet;

use messages::{Contact, NodeId, NodeKind, Sites, with_absent_hosts};
use states::quorum::witness_rule_violation;

use super::{HeldState, Host, Role};

/// The initial members of a successor.
pub(super) struct Roles {
    /// The data nodes that vote, and the witness.
    pub voters: Vec<Contact>,
    /// The standbys and the plain learners.
    pub learners: Vec<Contact>,
    /// The hosts at the site that votes, and at the other site.
    pub sites: Sites,
}

/// Assigns each host the role that it had before. Roles come from the `newest` log, unless only the
/// source knows the sites, as when all disks were lost and the hosts have formed an empty cluster.
pub(super) fn assign(
    hosts: &[&Host],
    newest: Option<&Host>,
    source: &HeldState,
) -> Result<Roles, String> {
    let present = newest.map(|newest| {
        with_absent_hosts(
            [Role::Voter, Role::Standby].map(|it| newest.with_role(it)),
            &newest.sites,
        )
    });
    let recorded = Some(source.sites.clone()).filter(|sites| !sites[1].is_empty());
    let continues_source =
        newest.is_some_and(|it| it.lineage.clusters().any(|known| known == source.cluster));
    let records = if continues_source { [present, recorded] } else { [recorded, present] };
    let data_nodes = hosts.iter().filter(|host| host.kind.holds_data());
    let has_voter = |sites: &&Sites| data_nodes.clone().any(|host| sites[0].contains(host.name()));
    let site_of = |host: &Host| {
        let mut usable = records.iter().flatten().filter(has_voter);
        let known = usable.find_map(|sites| sites.iter().position(|it| it.contains(host.name())));
        let is_learner = newest.is_some_and(|it| it.members.get(host.name()) == Some(&Role::Other));
        (!is_learner).then(|| known.unwrap_or(usize::from(host.kind == NodeKind::Standby)))
    };
    let mut sites = Sites::default();
    for host in data_nodes.clone() {
        if let Some(site) = site_of(host) {
            sites[site].insert(host.name().to_owned());
        }
    }
    // If only the standbys' site is left, all of it votes. Earlier takeovers may have given its
    // hosts different kinds.
    let placed = &sites[0] | &sites[1];
    let mut known = records.iter().flatten();
    if !known.clone().any(|it| has_voter(&it)) && known.any(|it| placed.is_subset(&it[1])) {
        sites = [placed, BTreeSet::new()];
    }
    if sites[0].is_empty() {
        sites = [data_nodes.map(|host| host.name().to_owned()).collect(), BTreeSet::new()];
    }
    let votes = |host: &&&Host| host.kind == NodeKind::Witness || sites[0].contains(host.name());
    let (voters, learners): (Vec<&&Host>, Vec<_>) = hosts.iter().partition(votes);
    refuse_witnesses(&voters)?;
    let contacts = |hosts: Vec<&&Host>| hosts.iter().map(|host| host.contact.clone()).collect();
    let earlier = records.iter().flatten().next().cloned().unwrap_or_default();
    let sites = with_absent_hosts(sites, &earlier);
    Ok(Roles { voters: contacts(voters), learners: contacts(learners), sites })
}

fn refuse_witnesses(voters: &[&&Host]) -> Result<(), String> {
    let is_witness = |NodeId(place)| voters[place as usize].kind == NodeKind::Witness;
    let places = BTreeSet::from_iter((0..voters.len() as u64).map(NodeId));
    let witness = voters.iter().find(|host| host.kind == NodeKind::Witness);
    match (witness_rule_violation(&places, is_witness), witness) {
        (Some(why), Some(witness)) => Err(format!(
            "{why}. Start another data node, even with an empty directory; or stop the witness, and \
             add --without {}",
            witness.name()
        )),
        _ if voters.is_empty() => Err("--without leaves no node".to_owned()),
        _ => Ok(()),
    }
}
