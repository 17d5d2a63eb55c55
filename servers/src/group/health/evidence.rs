//! Gathers what a leader knows for the [verdict](super::verdict) on its cluster, from heartbeat
//! replies and from the health reports that members send once a second.

use messages::{Learner, Membership, NodeId, NodeKind};
use states::{Role, Space, quorum};

use super::assessment::Assessment;
use super::member_health::Vitals;
use super::membership_guard::PromotionObstacle;
use super::verdict::{Evidence, Obstacle, Situation};
use crate::group::api::Status;

impl Assessment<'_> {
    /// Returns what the members have reported; nothing unless this node leads. In a cluster without
    /// problems or a witness, this allocates no memory.
    pub fn evidence(&self, lacks_snapshots: bool) -> Evidence {
        let (state, replica) = (self.view.state(), self.view.replica());
        if state.role() != Role::Leader {
            return Evidence::default();
        }
        let members = replica.membership();
        let is_full = |node: &NodeId| match *node == replica.id {
            true => replica.disk_space() != Space::Enough,
            false => state.is_follower_disk_full(*node),
        };
        let is_unsound = |node: &NodeId| {
            let stores = |vitals| Vitals { is_intact: true, ..vitals }.health().is_ok();
            self.vitals_of(*node).is_some_and(|vitals| !vitals.is_intact && stores(vitals))
        };
        let is_unreported = |node: &NodeId| {
            self.view.voters_heard_by(*node).is_none()
                || self.tables.new_voters.contains(*node, self.view.now)
        };
        let all = Vec::from_iter(members.all());
        let links = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
        Evidence {
            witnesses: all
                .iter()
                .copied()
                .filter(|it| self.view.kind_of(*it) == NodeKind::Witness)
                .collect(),
            has_abandoned_node: !replica.log().roles().abandoned.is_empty(),
            is_data_disputed: self.own.is_disputed(),
            is_leader_new: !self.view.has_committed_as_leader(),
            full: all.iter().copied().filter(is_full).collect(),
            unsound: all.iter().copied().filter(is_unsound).collect(),
            refusing_clients: self
                .view
                .replica()
                .membership()
                .all()
                .filter(|it| self.refuses_clients(*it))
                .map(|it| (it, self.refused_clients(it)))
                .collect(),
            broken_links: links
                .filter(|(from, to)| from != to && self.is_broken(*from, *to))
                .collect(),
            unreported: members.others(replica.id).filter(is_unreported).collect(),
            obstacle: self.obstacle(lacks_snapshots),
        }
    }

    fn obstacle(&self, lacks_snapshots: bool) -> Option<Obstacle> {
        if self.own.withholds_data() {
            Some(Obstacle::WrongData)
        } else if !self.view.replica().data_nodes_blocking_writes().is_empty() {
            Some(Obstacle::FullWitness)
        } else {
            lacks_snapshots.then_some(Obstacle::FailingSnapshots)
        }
    }

    /// Returns whether this leader knows that messages from one member do not reach another.
    fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        let replica = self.view.replica();
        if from == replica.id || to == replica.id {
            return !self.view.answers_heartbeats(if from == replica.id { to } else { from });
        }
        // Followers send each other nothing but their reports.
        let members = replica.membership();
        let is_listed = match members.is_voter(from) {
            true => !self.tables.new_voters.contains(from, self.view.now),
            false => members.learners.iter().any(|learner| learner.node == from && learner.joins),
        };
        let should_be_heard = is_listed
            && (self.view.peers.current_report(from).is_some()
                || !self.view.answers_heartbeats(from));
        should_be_heard && self.view.voters_heard_by(to).is_some_and(|heard| !heard.contains(&from))
    }

    /// Returns a voter that would keep the cluster from committing after a membership change: an
    /// unhealthy one, or one that a broken link cuts off. A change that is invalid for other
    /// reasons is left to the Raft core.
    pub fn voter_blocking_change(
        &self,
        wanted: &Membership,
        status: &Status,
        evidence: Evidence,
    ) -> Option<NodeId> {
        let present = self.view.replica().membership();
        let changes_voters = self.view.has_committed_as_leader()
            && !present.is_joint()
            && wanted.version == present.version
            && wanted.voters != present.voters;
        if !changes_voters {
            return None;
        }
        // A full disk still takes membership changes, which may be the way to replace it.
        let evidence = Evidence { full: Vec::new(), ..evidence };
        let after = Situation::of(status, evidence)?.with_voters(wanted.voters.clone());
        if after.can_commit_without(&[]) {
            return None;
        }
        let is_healthy = |voter| after.healthy.contains(&voter);
        match quorum::is_majority(&wanted.voters, is_healthy) {
            true => after.broken_links().next().map(|(_, receiver)| receiver),
            false => wanted.voters.iter().copied().find(|voter| !is_healthy(*voter)),
        }
    }

    /// Returns the learners that must not be promoted now: the unhealthy ones, and those that would
    /// weaken the cluster. The Raft core checks everything else.
    pub fn learners_to_defer(&self, situation: impl FnOnce() -> Option<Situation>) -> Vec<NodeId> {
        let is_healthy = |learner: &&Learner| self.is_healthy(learner.node) == Some(true);
        let learners = || self.view.replica().membership().learners.iter();
        let mut deferred =
            Vec::from_iter(learners().filter(|it| !is_healthy(it)).map(|it| it.node));
        if learners().any(|learner| learner.joins && is_healthy(&learner))
            && let Some(situation) = situation()
        {
            let waiting = situation.waiting_learners().into_iter();
            let weakening = waiting.filter(|(_, why)| matches!(why, PromotionObstacle::Weakens(_)));
            deferred.extend(weakening.map(|(node, _)| node));
        }
        deferred
    }
}
