//! Gathers what a leader knows for the [verdict](crate::group::health::verdict) on its cluster,
//! from heartbeat replies and from the health reports that members send once a second.

use messages::{NodeId, NodeKind};
use states::{Role, Space};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::health::member_health::Vitals;
use crate::group::health::verdict::{Evidence, Obstacle};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Returns what the members have reported; nothing unless this node leads. In a cluster without
    /// problems or a witness, this allocates no memory.
    pub fn evidence(&self) -> Evidence {
        let (state, replica) = (self.state(), self.replica());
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
            self.voters_heard_by(*node).is_none()
                || self.health.new_voters.contains(*node, self.now)
        };
        let links =
            members.all().flat_map(|from| members.followers(from).map(move |to| (from, to)));
        Evidence {
            witnesses: members.all().filter(|it| self.kind_of(*it) == NodeKind::Witness).collect(),
            has_abandoned_node: !replica.log().roles().abandoned.is_empty(),
            is_data_disputed: self.is_disputed(),
            is_leader_new: !self.has_committed_as_leader(),
            full: members.all().filter(is_full).collect(),
            unsound: members.all().filter(is_unsound).collect(),
            refusing_clients: self.refusing_clients().to_vec(),
            broken_links: links.filter(|(from, to)| self.is_broken(*from, *to)).collect(),
            unreported: members.others(replica.id).filter(is_unreported).collect(),
            obstacle: self.obstacle(),
        }
    }

    fn obstacle(&self) -> Option<Obstacle> {
        if self.health.own.withholds_data() {
            Some(Obstacle::WrongData)
        } else if !self.replica().data_nodes_blocking_writes().is_empty() {
            Some(Obstacle::FullWitness)
        } else {
            self.lacks_snapshots().then_some(Obstacle::FailingSnapshots)
        }
    }

    /// Returns the voters that a running member hears.
    fn voters_heard_by(&self, node: NodeId) -> Option<&[NodeId]> {
        let is_current = self.hears(node, REPORT_GAP);
        let report = self.peers.current_report(node).filter(|_| is_current);
        report.map(|report| &report.recently_heard_voters[..])
    }

    /// Returns whether this leader knows that messages from one member do not reach another.
    fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        let replica = self.replica();
        if from == replica.id || to == replica.id {
            return !self.answers_heartbeats(if from == replica.id { to } else { from });
        }
        // Followers send each other nothing but their reports.
        let members = replica.membership();
        let is_listed = match members.is_voter(from) {
            true => !self.health.new_voters.contains(from, self.now),
            false => members.learners.iter().any(|learner| learner.node == from && learner.joins),
        };
        let should_be_heard = is_listed
            && (self.peers.current_report(from).is_some() || !self.answers_heartbeats(from));
        should_be_heard && self.voters_heard_by(to).is_some_and(|heard| !heard.contains(&from))
    }
}
