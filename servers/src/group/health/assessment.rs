//! Gathers the [vitals](super::member_health) of this node and, at a leader, of all members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use messages::health::DataCondition;
use messages::health::RefusedClients;
use messages::outcomes::Fitness;
use messages::{LogTime, NodeId};
use states::{Micros, PeerObservations, Time, WallTime};

use super::HealthTables;
use super::member_health::{ProgramCheck, SelfCheck, UnhealthyReason, Vitals};
use crate::group::integrity::local_state::{Integrity, OwnHealth};
use crate::group::peers::HeardPeer;
use crate::group::view::{ClusterView, REPORT_GAP};

/// The facts by which a node judges itself and the other members.
#[derive(Clone, Copy)]
pub(crate) struct Assessment<'a> {
    pub view: ClusterView<'a>,
    pub own: &'a OwnHealth,
    pub(super) tables: &'a HealthTables,
}

impl<'a> Assessment<'a> {
    /// Returns the details of this node's health that the public `Status` omits.
    pub fn self_check(
        &self,
        program: ProgramCheck,
        leader_log_time: Option<LogTime>,
        unanswered_since: Option<Time>,
    ) -> SelfCheck {
        let (replica, log) = (self.view.replica(), self.view.replica().log());
        // Only a leader knows these, and the status is published after most turns.
        let (mut emptied_ago, mut one_way) = (BTreeMap::new(), BTreeSet::new());
        if self.view.leads() {
            for node in replica.membership().all() {
                if let Some((now, at)) = leader_log_time.zip(log.data_directory_emptied_at(node)) {
                    emptied_ago.insert(node, Micros(now.0.saturating_sub(at.0)));
                }
                one_way.extend(self.view.is_one_way(node).then_some(node));
            }
        }
        let (mut counted_incarnations, mut counted_generations) =
            (BTreeMap::new(), BTreeMap::new());
        for node in replica.membership().followers(replica.id) {
            let Some(counted) = self.tables.handshake.last_counted(node) else { continue };
            counted_generations.insert(node, counted.generation);
            if Some(counted.incarnation) < self.view.peers.incarnation(node) {
                counted_incarnations.insert(node, counted.incarnation);
            }
        }
        // A removed node announces an older membership, or none, and has no newer writes.
        let members = replica.membership();
        let unknown = self.view.peers.addresses().filter(|(node, _, version)| {
            *version > members.version
                && !members.is_member(*node)
                && self.view.hears(*node, REPORT_GAP)
        });
        let readiness = (self.own_vitals().health())
            .and(self.own.is_connected().ok_or(UnhealthyReason::Unconnected))
            .and(program.is_verified.ok_or(UnhealthyReason::Unverified));
        SelfCheck {
            integrity: self.own.integrity(),
            is_disputed: self.own.is_disputed(),
            readiness,
            unanswered_since,
            refusal: program.refusal,
            emptied_ago,
            counted_incarnations,
            counted_generations,
            one_way,
            unknown_callers: unknown.map(|(node, at, _)| (node, at.join(" or "))).collect(),
            versions: program.versions,
            kind: self.view.kind_of(replica.id),
            roles: Arc::clone(replica.log().roles()),
            budget: self.view.witness_budget(),
            awaited: replica.data_nodes_blocking_writes().to_vec(),
            standby_lags: self.tables.standby_lags.at(leader_log_time),
            is_detached: self.view.settings.is_detached,
            last_written: WallTime(
                log.last_entry_time().0.saturating_add_signed(log.wall_clock_offset()),
            ),
        }
    }

    fn own_vitals(&self) -> Vitals {
        let replica = self.view.replica();
        Vitals {
            is_intact: self.own.integrity() == Integrity::Intact,
            counts: !replica.is_recovering() && replica.membership().is_member(replica.id),
            is_led: self.view.state().leader(replica).is_some(),
            is_current: self.own.has_caught_up(),
        }
    }

    /// Returns whether a member is healthy, or `None` if this node does not lead.
    pub fn is_healthy(&self, node: NodeId) -> Option<bool> {
        Some(self.vitals_of(node)?.health().is_ok())
    }

    /// Returns what this node knows of a member, or `None` if it does not lead.
    pub fn vitals_of(&self, node: NodeId) -> Option<Vitals> {
        let (state, replica) = (self.view.state(), self.view.replica());
        Some(if node == replica.id && self.view.leads() {
            let is_current = self.tables.watermark.is_reached_by(replica.log().durable_index());
            Vitals { is_current, ..self.own_vitals() }
        } else {
            let report = self.view.peers.current_report(node);
            Vitals {
                counts: state.counts_towards_quorum(node)?,
                is_intact: report.map_or(!self.view.exchanges_reports(), |it| {
                    it.data_condition == DataCondition::Healthy && it.fitness != Fitness::SetAside
                }),
                is_led: self.view.answers_heartbeats(node),
                is_current: self.tables.watermark.is_reached_by(state.match_index(node)?)
                    && !replica.log().roles().abandoned.contains(&node),
            }
        })
    }

    /// Returns whether frames have gone both ways between this node and each voter that the leader
    /// hears.
    pub fn is_connected(&self) -> bool {
        let replica = self.view.replica();
        let Some(leader) = self.view.state().leader(replica) else { return false };
        if leader == replica.id || !self.view.exchanges_reports() {
            return self.own_vitals().is_current;
        }
        self.view.peers.current_report(leader).is_some_and(|report| {
            let mut others =
                report.recently_heard_voters.iter().filter(|voter| **voter != replica.id);
            others.all(|voter| self.tables.handshake.is_known_to(*voter))
        })
    }

    /// Returns the nodes that this node currently hears, with the addresses that they have
    /// announced.
    pub fn heard_peers(&self) -> impl Iterator<Item = HeardPeer<'a>> + use<'a> {
        self.tables.handshake.heard_peers(self.view)
    }

    /// Returns whether a member refuses clients, as far as this node knows.
    pub fn refuses_clients(&self, node: NodeId) -> bool {
        self.refused_clients(node) != RefusedClients::None
    }

    /// Returns which clients a member refuses, as far as this node knows.
    pub fn refused_clients(&self, node: NodeId) -> RefusedClients {
        let found = self.tables.refused_clients.get(&node).copied().unwrap_or_default();
        found.max(self.view.peers.refused_clients(node))
    }

    /// Returns what a leader tells its Raft core about the other voters: which of them may not lead,
    /// and which are running although they do not answer.
    pub fn observations(&self, receiving_snapshot: Option<NodeId>) -> PeerObservations {
        let (view, replica) = (self.view, self.view.replica());
        let voters = || replica.membership().others(replica.id);
        PeerObservations {
            cannot_lead: voters()
                .filter(|it| view.reports_wrong_data(*it) || self.has_better_leader_than(*it))
                .collect(),
            running_but_unreachable: voters().filter(|voter| view.is_cut_off(*voter)).collect(),
            receiving_snapshot,
            is_data_disputed: self.own.is_disputed(),
        }
    }

    /// Returns whether this leader should prefer another voter to one that refuses clients.
    fn has_better_leader_than(&self, voter: NodeId) -> bool {
        let serves = |node| !self.refuses_clients(node) && self.is_healthy(node) == Some(true);
        self.refuses_clients(voter) && self.view.roster().data_voters().any(serves)
    }
}
