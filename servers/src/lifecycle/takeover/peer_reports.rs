//! What a node concludes from the reports of other hosts: whether another cluster serves in the
//! place of its own. Must only be given reports of hosts that have proved the cluster's secret,
//! or a successor that has proved itself.

use std::collections::BTreeSet;

use messages::{ClusterId, LogIndex, Supersession};

use super::{Stop, Summary, TakeoverState};

/// The facts about a running node that decide which of two clusters keeps serving.
#[derive(Clone, Copy, Debug)]
pub struct RunningNodeFacts<'a> {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The clusters that the node's cluster has replaced.
    pub superseded: &'a BTreeSet<ClusterId>,
    /// Those of them that it has only inherited, with their successors.
    pub inherited: &'a BTreeSet<Supersession>,
    /// The number of voters.
    pub voters: usize,
    /// Whether the node knows a leader. For the deciding node, also requires that it has begun to
    /// serve.
    pub has_leader: bool,
    /// The summary of the node's takeover state.
    pub summary: &'a Summary,
}

impl RunningNodeFacts<'_> {
    /// Returns the clusters whose place an operator has told this node's cluster to take.
    fn taken_over(&self) -> BTreeSet<ClusterId> {
        Supersession::not_inherited(self.superseded, self.inherited)
    }
}

/// Returns whether a cluster with these sets supersedes `old`, in whose favour an operator has given
/// up the `abandoned` clusters. An inherited entry counts until all its takeovers are undone.
pub(in crate::lifecycle) fn supersedes(
    superseded: &BTreeSet<ClusterId>,
    inherited: &BTreeSet<Supersession>,
    old: ClusterId,
    abandoned: &BTreeSet<ClusterId>,
) -> bool {
    let successors = inherited.iter().filter(|it| it.old == old).map(|it| it.successor);
    let successors = BTreeSet::from_iter(successors);
    superseded.contains(&old) && (successors.is_empty() || !successors.is_subset(abandoned))
}

impl TakeoverState {
    /// Returns the summary that a node of `cluster`, whose log ends at `last`, reports to others.
    pub fn summary(&self, cluster: ClusterId, last: LogIndex) -> Summary {
        Summary {
            is_tentative: !self.has_entries(cluster, last),
            is_superseded: self.successor_of(cluster).is_some(),
            successor: self
                .stop_of(cluster)
                .filter(|it| !it.is_for_rival)
                .and_then(|it| it.successor),
            is_closed: false,
            is_configured_standby: false,
            abandoned: self.abandoned_for(cluster).collect(),
        }
    }

    /// Returns the takeover state after learning from other nodes of the same cluster. So a node
    /// that was down or has lost its disk follows an operator's `--cancel` or `--resume` too, and
    /// one that cannot reach a successor stops as well.
    pub fn after_peers<'a>(
        &self,
        cluster: ClusterId,
        peers: impl IntoIterator<Item = &'a Summary>,
    ) -> TakeoverState {
        let mut next = self.clone();
        let mut successors = BTreeSet::new();
        for peer in peers {
            successors.extend(peer.successor);
            next.abandoned.extend(peer.abandoned.iter().map(|other| (cluster, *other)));
        }
        let abandoned = BTreeSet::from_iter(next.abandoned_for(cluster));
        let was_cancelled =
            self.accepted_plan(cluster).is_some_and(|it| abandoned.contains(&it.to));
        if was_cancelled {
            next.withdraw(cluster);
        }
        if let Some(stop) = self.stop_of(cluster)
            && !stop.is_for_rival
            && stop.successor.map_or(was_cancelled, |it| abandoned.contains(&it))
        {
            next.stop = next.accepted_plan(cluster).map(|_| Stop { successor: None, ..stop });
        }
        if next.successor_of(cluster).is_none()
            && let Some(successor) = successors.difference(&abandoned).next()
        {
            next.stop = Some(Stop { cluster, successor: Some(*successor), is_for_rival: false });
        }
        next
    }

    /// Returns the takeover state after a probe round in which the `others` have answered.
    pub fn after_round(&self, own: RunningNodeFacts, others: &[RunningNodeFacts]) -> TakeoverState {
        let cluster = own.cluster;
        let peers = others.iter().filter(|other| other.cluster == cluster);
        let mut next = self.after_peers(cluster, peers.map(|peer| peer.summary));
        if next.successor_of(cluster).is_none()
            && let Some(stop) = others.iter().find_map(|other| next.stop_for(own, *other))
        {
            next.stop = Some(stop);
        }
        next
    }

    /// Returns the takeover state after a host has proved that `successor` has superseded the
    /// node's cluster.
    pub fn after_proof(&self, cluster: ClusterId, successor: ClusterId) -> TakeoverState {
        let mut next = self.clone();
        if self.successor_of(cluster).is_none()
            && self.abandoned_for(cluster).all(|it| it != successor)
        {
            next.stop = Some(Stop { cluster, successor: Some(successor), is_for_rival: false });
        }
        next
    }

    /// Returns the stop to record if this node must yield to the cluster of `other`.
    fn stop_for(&self, own: RunningNodeFacts, other: RunningNodeFacts) -> Option<Stop> {
        let (cluster, its) = (own.cluster, other.summary);
        if other.cluster == cluster || its.is_tentative || its.is_superseded {
            return None;
        }
        let stop = |is_for_rival| Stop { cluster, successor: Some(other.cluster), is_for_rival };
        if other.has_leader && its.abandoned.contains(&cluster) {
            return Some(stop(true));
        }
        if self.abandoned.contains(&(cluster, other.cluster)) {
            return None;
        }
        let abandoned = self.abandoned_for(cluster).collect();
        if supersedes(other.superseded, other.inherited, cluster, &abandoned) {
            return Some(stop(false));
        }
        // Two groups have taken over, each excluding the other. The one that already serves
        // continues. If both serve, all nodes must make the same choice. A restored copy shares its
        // source's predecessors, but has not taken over from them.
        let is_rival = !own.superseded.contains(&other.cluster)
            && !own.taken_over().is_disjoint(&other.taken_over());
        let loses = !own.has_leader || (own.voters, cluster) < (other.voters, other.cluster);
        (is_rival && other.has_leader && loses).then(|| stop(true))
    }
}
