//! The checks of failover and repair, which run the rules on from the disks of a state.

use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::sync::Mutex;

use messages::{Level, Membership, NodeId};
use states::Replica;

use super::cluster::{Action, Cluster};
use super::scenarios::Scenario;
use crate::digest::hasher;

/// Number of times that each node may stand, or wait as a leader, until the cluster has recovered.
const ROUNDS: usize = 8;

/// Digests of the disks from which clusters have recovered.
#[derive(Default)]
pub(super) struct Recovered(Mutex<HashSet<u64>>);

impl Recovered {
    pub fn check(&self, scenario: &Scenario, cluster: &Cluster) -> Result<(), String> {
        let mut hasher = hasher();
        cluster.nodes.iter().for_each(|node| node.hash_disk(&mut hasher));
        cluster.commits.hash(&mut hasher);
        let digest = hasher.finish();
        if self.0.lock().expect("no panic under it").contains(&digest) {
            return Ok(());
        }
        let (restarted, quorums) = (cluster.restarted(), smallest_quorums(cluster));
        for ids in &quorums {
            run(scenario, restarted.clone(), ids, |cluster, leader| {
                let replica = cluster.replica(leader);
                replica.log().term_at(replica.commit_index()) == Some(replica.term())
                    && !(replica.membership().is_joint()
                        && must_leave_joint(scenario, replica, ids))
            })
            .map_err(|why| format!("failover to {ids:?}: {why}"))?;
        }
        if !quorums.is_empty() {
            let everyone = Vec::from_iter(1..=cluster.nodes.len() as u64);
            run(scenario, restarted, &everyone, is_repaired)
                .map_err(|why| format!("repair: {why}"))?;
        }
        self.0.lock().expect("no panic under it").insert(digest);
        Ok(())
    }
}

/// Returns the smallest sets of sound nodes that are a quorum of the committed members, and of all
/// later ones on any disk.
fn smallest_quorums(cluster: &Cluster) -> Vec<Vec<u64>> {
    let ids =
        |set: u32| (1..=cluster.nodes.len() as u64).filter(move |id| set >> (id - 1) & 1 == 1);
    let is_sound =
        |id| !cluster.replica(id).is_recovering() && !cluster.roles.abandoned.contains(&NodeId(id));
    let logged = cluster.nodes.iter().map(|node| node.replica().log());
    let logged = logged.flat_map(|log| log.memberships_from(log.base().index));
    let later = logged.filter(|members| members.version > cluster.members.version);
    let members: Vec<&Membership> = later.chain([&*cluster.members]).collect();
    let halves = members.iter().flat_map(|it| [&it.voters, &it.next_voters]);
    let is_quorum = |set: u32| {
        halves
            .clone()
            .filter(|half| !half.is_empty())
            .all(|half| 2 * ids(set).filter(|id| half.contains(&NodeId(*id))).count() > half.len())
    };
    let is_smallest = |set: u32| ids(set).all(|id| !is_quorum(set & !(1 << (id - 1))));
    let sets = (0..1 << cluster.nodes.len()).filter(|set| ids(*set).all(is_sound));
    sets.filter(|set| is_quorum(*set) && is_smallest(*set)).map(|set| ids(set).collect()).collect()
}

/// Returns whether these nodes must end or revert the leader's membership change by themselves.
/// At level 12, that takes a majority of data nodes among either the old or the new voters.
fn must_leave_joint(scenario: &Scenario, leader: &Replica, ids: &[u64]) -> bool {
    let is_data_node = |id: &&NodeId| ids.contains(&id.0) && !scenario.witnesses.contains(&id.0);
    let halves = [&leader.membership().voters, &leader.membership().next_voters];
    scenario.level >= Level::THIRTEENTH
        || halves.iter().any(|half| 2 * half.iter().filter(is_data_node).count() > half.len())
}

/// Runs these nodes without faults until they have a leader for which `is_done` holds.
fn run(
    scenario: &Scenario,
    mut cluster: Cluster,
    ids: &[u64],
    is_done: impl Fn(&Cluster, u64) -> bool,
) -> Result<(), String> {
    let leader = |cluster: &Cluster| ids.iter().copied().find(|id| cluster.node(*id).leads());
    for id in ids.iter().cycle().take(ROUNDS * ids.len()) {
        cluster.perform(scenario, leader(&cluster).map_or(Action::Campaign(*id), Action::Wait));
        cluster.settle(ids);
        cluster.broken.take().map_or(Ok(()), Err)?;
        if leader(&cluster).is_some_and(|leader| is_done(&cluster, leader)) {
            return Ok(());
        }
    }
    Err(leader(&cluster).map_or("no leader is elected".to_owned(), |id| format!("n{id} is stuck")))
}

fn is_repaired(cluster: &Cluster, leader: u64) -> bool {
    let leader = cluster.replica(leader);
    let (members, last) = (leader.membership(), leader.log().last());
    let is_whole = |it: &Replica| !it.is_recovering() && it.log().last() == last;
    members.all().all(|id| is_whole(cluster.replica(id.0)))
        && !members.is_joint()
        && leader.commit_index() == last.index
        && leader.log().roles().abandoned.is_empty()
        && leader.data_nodes_blocking_writes().is_empty()
}
