//! Gathers the [vitals](crate::group::health::member_health) of this node and, at a leader, of all
//! members.

use std::sync::Arc;

use messages::health::DataCondition;
use messages::outcomes::Fitness;
use messages::{Learner, Membership, NodeId};
use states::{Micros, Role, Time, WallTime, quorum};

use super::Server;
use super::incarnation::REPORT_GAP;
use crate::group::health::local_state::HealthEvent;
use crate::group::health::member_health::{SelfCheck, UnhealthyReason, Vitals};
use crate::group::health::membership_guard::PromotionObstacle;
use crate::group::health::verdict::{Evidence, Situation};
use crate::machine::StateMachine;

impl<M: StateMachine> Server<M> {
    /// Returns the details of this node's health that the public `Status` omits.
    pub fn self_check(&self) -> SelfCheck {
        let (replica, log) = (self.replica(), self.replica().log());
        let emptied_ago = replica.membership().all().filter_map(|node| {
            Some((
                node,
                Micros(
                    self.leader_log_time?
                        .0
                        .saturating_sub(replica.log().data_directory_emptied_at(node)?.0),
                ),
            ))
        });
        let counted_incarnations = replica.membership().followers(replica.id).filter_map(|node| {
            let counted = self.health.handshake.last_counted(node)?.incarnation;
            (counted < self.peers.incarnation(node)?).then_some((node, counted))
        });
        let counted_generations = (replica.membership().followers(replica.id))
            .filter_map(|node| Some((node, self.health.handshake.last_counted(node)?.generation)));
        // A removed node announces an older membership, or none, and has no newer writes.
        let members = replica.membership();
        let unknown = self.peers.addresses().filter(|(node, _, version)| {
            *version > members.version && !members.is_member(*node) && self.hears(*node, REPORT_GAP)
        });
        let is_verified = self.applier.is_trusted() && !self.holds_commands();
        let is_verified = is_verified.then_some(()).ok_or(UnhealthyReason::Unverified);
        SelfCheck {
            integrity: self.integrity(),
            is_disputed: self.is_disputed(),
            readiness: self.health.own.readiness(self.own_vitals()).and(is_verified),
            refusal: self.refusal(),
            emptied_ago: emptied_ago.collect(),
            counted_incarnations: counted_incarnations.collect(),
            counted_generations: counted_generations.collect(),
            one_way: replica.membership().all().filter(|node| self.is_one_way(*node)).collect(),
            unknown_callers: unknown.map(|(node, at, _)| (node, at.join(" or "))).collect(),
            versions: self.versions(),
            kind: self.kind(),
            roles: Arc::clone(replica.log().roles()),
            budget: self.budget(),
            awaited: replica.data_nodes_blocking_writes().to_vec(),
            standby_lags: self.standby_lags(),
            is_detached: self.settings.is_detached,
            last_written: WallTime(
                log.last_entry_time().0.saturating_add_signed(log.wall_clock_offset()),
            ),
        }
    }

    /// Returns whether this node leads, and a member's process has long answered none of its
    /// heartbeats. Without fences, such a process could not be replaced safely, so none is named.
    fn is_one_way(&self, node: NodeId) -> bool {
        let replica = self.replica();
        let is_long_ago = |at: Time| self.now >= at + replica.config.election + REPORT_GAP;
        self.health.led_since.is_some_and(is_long_ago)
            && !replica.config.is_plain_protocol()
            && self.peers.last_answered_at(node).is_some_and(is_long_ago)
    }

    fn own_vitals(&self) -> Vitals {
        let replica = self.replica();
        let counts = !replica.is_recovering() && replica.membership().is_member(replica.id);
        self.health.own.vitals(counts, self.state().leader(replica).is_some())
    }

    /// Returns whether a member is healthy, or `None` if this node does not lead.
    pub(super) fn is_healthy(&self, node: NodeId) -> Option<bool> {
        Some(self.vitals_of(node)?.health().is_ok())
    }

    /// Returns what this node knows of a member, or `None` if it does not lead.
    pub(super) fn vitals_of(&self, node: NodeId) -> Option<Vitals> {
        let (state, replica) = (self.state(), self.replica());
        Some(if node == replica.id && state.role() == Role::Leader {
            let is_current = self.health.watermark.is_reached_by(replica.log().durable_index());
            Vitals { is_current, ..self.own_vitals() }
        } else {
            let report = self.peers.current_report(node);
            Vitals {
                counts: state.counts_towards_quorum(node)?,
                is_intact: report.map_or(!self.exchanges_reports(), |it| {
                    it.data_condition == DataCondition::Healthy && it.fitness != Fitness::SetAside
                }),
                is_led: self.answers_heartbeats(node),
                is_current: self.health.watermark.is_reached_by(state.match_index(node)?)
                    && !replica.log().roles().abandoned.contains(&node),
            }
        })
    }

    /// Returns whether a node was heard within the longest election timeout plus `slack`.
    pub(super) fn hears(&self, node: NodeId, slack: Micros) -> bool {
        self.peers
            .last_heard_at(node)
            .is_some_and(|at| self.now < at + self.max_election_timeout() + slack)
    }

    /// Returns whether a node has answered a heartbeat within the longest election timeout. Being
    /// heard is not enough, since a node behind a firewall may send without receiving.
    pub(super) fn answers_heartbeats(&self, node: NodeId) -> bool {
        self.peers
            .last_answered_at(node)
            .is_some_and(|at| self.now < at + self.max_election_timeout())
    }

    fn max_election_timeout(&self) -> Micros {
        Micros(self.replica().config.election.0 * 3 / 2)
    }

    /// Returns a voter that would keep the cluster from committing after a membership change: an
    /// unhealthy one, or one that a broken link cuts off. A change that is invalid for other
    /// reasons is left to the Raft core.
    pub(super) fn voter_blocking_change(&self, wanted: &Membership) -> Option<NodeId> {
        let present = self.replica().membership();
        let changes_voters = self.has_committed_as_leader()
            && !present.is_joint()
            && wanted.version == present.version
            && wanted.voters != present.voters;
        if !changes_voters {
            return None;
        }
        // A full disk still takes membership changes, which may be the way to replace it.
        let evidence = Evidence { full: Vec::new(), ..self.evidence() };
        let after = Situation::of(&self.status(), evidence)?.with_voters(wanted.voters.clone());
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
    fn learners_to_defer(&self) -> Vec<NodeId> {
        let is_healthy = |learner: &&Learner| self.is_healthy(learner.node) == Some(true);
        let learners = || self.replica().membership().learners.iter();
        let mut deferred =
            Vec::from_iter(learners().filter(|it| !is_healthy(it)).map(|it| it.node));
        if learners().any(|learner| learner.joins && is_healthy(&learner))
            && let Some(situation) = Situation::of(&self.status(), self.evidence())
        {
            let waiting = situation.waiting_learners().into_iter();
            let weakening = waiting.filter(|(_, why)| matches!(why, PromotionObstacle::Weakens(_)));
            deferred.extend(weakening.map(|(node, _)| node));
        }
        deferred
    }

    pub(super) fn has_committed_as_leader(&self) -> bool {
        let replica = self.replica();
        self.state().role() == Role::Leader
            && replica.log().term_at(replica.commit_index()) == Some(replica.term())
    }

    pub(super) fn update_vitals(&mut self) {
        let leads = self.state().role() == Role::Leader;
        self.health.led_since = leads.then_some(self.health.led_since.unwrap_or(self.now));
        self.health.new_voters.update(self.raft.replica.membership(), self.now);
        if leads {
            self.health.watermark.advance(self.now, &self.raft.replica);
            let deferred = self.learners_to_defer();
            self.raft.defer_promotion(deferred);
        }
        if self.replica().is_recovering() || self.is_unloaded() {
            self.record_finding(HealthEvent::LacksState);
        } else if self.health.own.is_warming_up()
            && self.has_caught_up()
            && self.applier.is_trusted()
        {
            self.record_finding(HealthEvent::CaughtUp);
        }
        if self.health.own.is_warming_up() && self.is_connected() {
            self.record_finding(HealthEvent::Connected);
        }
    }

    /// Returns whether this node has applied a commit index of its leader. Heartbeats tell only the
    /// part that a follower has, so it needs the index of a linearizable read. Level 1 has no such
    /// reads; there an entry of the present term has to do. A witness also goes by the commit index
    /// in appends.
    fn has_caught_up(&self) -> bool {
        let (replica, applied) = (self.replica(), self.applied());
        if replica.is_witness() {
            if applied < self.requests.leader_commit {
                return false;
            }
        } else if self.state().role() != Role::Leader && !replica.config.is_plain_protocol() {
            return self
                .requests
                .read_index_requests
                .last_index()
                .is_some_and(|index| index <= applied);
        }
        applied >= replica.commit_index() && replica.log().term_at(applied) == Some(replica.term())
    }

    /// Returns whether frames have gone both ways between this node and each voter that the leader
    /// hears.
    fn is_connected(&self) -> bool {
        let replica = self.replica();
        let Some(leader) = self.state().leader(replica) else { return false };
        if leader == replica.id || !self.exchanges_reports() {
            return self.own_vitals().is_current;
        }
        self.peers.current_report(leader).is_some_and(|report| {
            let mut others =
                report.recently_heard_voters.iter().filter(|voter| **voter != replica.id);
            others.all(|voter| self.health.handshake.is_known_to(*voter))
        })
    }
}
