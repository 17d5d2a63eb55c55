//! What a node knows of itself and its cluster in one turn. The server passes this to its parts
//! instead of itself. Nothing here changes anything.

use messages::health::DataCondition;
use messages::outcomes::Fitness;
use messages::{Level, LogIndex, MembersByKind, NodeId, NodeKind, WitnessDiskBudget};
use states::{Micros, Raft, Replica, Role, State, Time};

use crate::group::peers::Peers;
use crate::group::settings::ServerSettings;

/// Extra silence after which a peer counts as not running. Followers send each other only one
/// report a second.
pub(crate) const REPORT_GAP: Micros = Micros(1_500_000);

/// A node's settings, its Raft state, and what it has heard from the other nodes.
#[derive(Clone, Copy)]
pub(crate) struct ClusterView<'a> {
    pub settings: &'a ServerSettings,
    pub raft: &'a Raft,
    pub peers: &'a Peers,
    pub now: Time,
    /// Since when this node leads, if it does.
    pub led_since: Option<Time>,
}

impl<'a> ClusterView<'a> {
    pub fn replica(&self) -> &'a Replica {
        &self.raft.replica
    }

    pub fn state(&self) -> &'a State {
        self.raft.state()
    }

    pub fn leads(&self) -> bool {
        self.state().role() == Role::Leader
    }

    /// Returns the leader, if that is another node.
    pub fn other_leader(&self) -> Option<NodeId> {
        self.state().leader(self.replica()).filter(|leader| *leader != self.replica().id)
    }

    pub fn has_committed_as_leader(&self) -> bool {
        let replica = self.replica();
        self.leads() && replica.log().term_at(replica.commit_index()) == Some(replica.term())
    }

    pub fn has_led_for_a_timeout(&self) -> bool {
        let election = self.replica().config.election;
        self.led_since.is_some_and(|since| self.now >= since + election)
    }

    /// Returns whether all members send a health report once a second.
    pub fn exchanges_reports(&self) -> bool {
        !self.replica().config.is_plain_protocol()
    }

    /// Returns whether the nodes of this cluster record outcomes.
    pub fn records_outcomes(&self) -> bool {
        self.settings.is_application() && self.replica().log().level() >= Level::FOURTEENTH
    }

    /// Returns the kind of a member, as far as this node knows it. A witness and its leader know
    /// that before the log states it.
    pub fn kind_of(&self, node: NodeId) -> NodeKind {
        let replica = self.replica();
        if (node == replica.id && replica.is_witness()) || self.state().is_witness(replica, node) {
            return NodeKind::Witness;
        }
        replica.log().roles().kind_of(replica.membership(), node)
    }

    /// Returns the members with their kinds.
    pub fn roster(&self) -> MembersByKind<'_, impl Fn(NodeId) -> NodeKind + Copy> {
        MembersByKind::new(self.replica().membership(), |node| self.kind_of(node))
    }

    /// Returns the witness's disk budget, if this node is the witness or a leader that hears from
    /// it.
    pub fn witness_budget(&self) -> Option<WitnessDiskBudget> {
        self.replica().witness_budget().or_else(|| self.state().witness_disk_budget(self.replica()))
    }

    /// Returns the configured budget of a witness, if its disk is too small for that.
    pub fn unattainable_witness_budget(&self) -> Option<u64> {
        let configured = self.settings.witness_log;
        (self.replica().witness_budget()?.limit < configured).then_some(configured)
    }

    /// Returns whether this node is a witness whose leader answers no requests during a dispute.
    /// Unlike a data node, a witness cannot find that out by comparing digests.
    pub fn is_witness_of_dispute(&self) -> bool {
        let report = || self.peers.current_report(self.other_leader()?);
        self.replica().is_witness() && report().is_some_and(|it| it.fitness == Fitness::Disputed)
    }

    /// Returns whether a node was heard within the longest election timeout plus `slack`.
    pub fn hears(&self, node: NodeId, slack: Micros) -> bool {
        self.peers
            .last_heard_at(node)
            .is_some_and(|at| self.now < at + self.max_election_timeout() + slack)
    }

    /// Returns whether a node has answered a heartbeat within the longest election timeout. Being
    /// heard is not enough, since a node behind a firewall may send without receiving.
    pub fn answers_heartbeats(&self, node: NodeId) -> bool {
        self.peers
            .last_answered_at(node)
            .is_some_and(|at| self.now < at + self.max_election_timeout())
    }

    fn max_election_timeout(&self) -> Micros {
        Micros(self.replica().config.election.0 * 3 / 2)
    }

    /// Returns the voters that this node hears, for its health report. A follower includes joining
    /// learners, since the leader must know their links before it promotes them.
    pub fn recently_heard_voters(&self) -> Vec<NodeId> {
        let (id, members, leads) = (self.replica().id, self.replica().membership(), self.leads());
        let joining = members.learners.iter().filter(|it| it.joins && it.node != id && !leads);
        let all = members.others(id).chain(joining.map(|learner| learner.node));
        all.filter(|voter| self.hears(*voter, REPORT_GAP)).collect()
    }

    /// Returns the voters that a running member hears.
    pub fn voters_heard_by(&self, node: NodeId) -> Option<&'a [NodeId]> {
        let is_current = self.hears(node, REPORT_GAP);
        let report = self.peers.current_report(node).filter(|_| is_current);
        report.map(|report| &report.recently_heard_voters[..])
    }

    /// Returns whether this node leads, and a member's process has long answered none of its
    /// heartbeats. Without fences, such a process could not be replaced safely, so none is named.
    pub fn is_one_way(&self, node: NodeId) -> bool {
        let replica = self.replica();
        let is_long_ago = |at: Time| self.now >= at + replica.config.election + REPORT_GAP;
        self.led_since.is_some_and(is_long_ago)
            && !replica.config.is_plain_protocol()
            && self.peers.last_answered_at(node).is_some_and(is_long_ago)
    }

    /// Returns whether a voter has stopped answering this leader, and has been heard since then,
    /// either here or by another voter.
    pub fn is_cut_off(&self, voter: NodeId) -> bool {
        let replica = self.replica();
        let led_since = self.led_since.unwrap_or(self.now);
        let last_answer = self.peers.last_answered_at(voter).unwrap_or_default().max(led_since);
        let silent_from = last_answer + replica.config.election;
        if self.peers.last_heard_at(voter) > Some(silent_from) && self.hears(voter, REPORT_GAP) {
            return true;
        }
        // A report lists the voters that its sender has heard within this time. So it can list a
        // voter that has just died, but not for long.
        let memory = Micros(replica.config.election.0 * 3 / 2 + REPORT_GAP.0);
        let is_conclusive = |at: Time| at > silent_from + memory && self.now < at + memory;
        replica.membership().others(replica.id).any(|reporter| {
            self.peers.reported_at(reporter).is_some_and(is_conclusive)
                && self
                    .peers
                    .current_report(reporter)
                    .is_some_and(|it| it.recently_heard_voters.contains(&voter))
        })
    }

    pub fn reports_wrong_data(&self, voter: NodeId) -> bool {
        self.peers
            .current_report(voter)
            .is_some_and(|it| it.data_condition == DataCondition::DivergedState)
    }

    /// Returns the application's version at a member that is heard.
    pub fn version_of(&self, node: NodeId) -> Option<u32> {
        if node == self.replica().id {
            return Some(self.settings.version);
        }
        let report = self.peers.current_report(node)?;
        self.hears(node, REPORT_GAP).then_some(report.application_version)
    }

    /// Returns the lowest generation that may take the place of a member's newest incarnation. Only
    /// a leader lets a replaced directory do so: it knows whether the replacement is gone, and can
    /// readmit the node.
    pub fn displacing_generation(&self, node: NodeId) -> LogIndex {
        if self.leads() { LogIndex(0) } else { self.replica().log().latest_fence_index(node) }
    }
}
