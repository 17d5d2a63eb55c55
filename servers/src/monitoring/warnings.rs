//! Lasting problems at a node, or at other nodes as it sees them. Each is logged once when it has
//! lasted for a while, and once when it is over. The checks run in periodic *polls*. Must never
//! read a clock, nor log a problem again and again because it comes and goes.
//!
//! In reading order: `checks`, a function for each kind of problem; `follower_lag`, which followers
//! keep up with their leader; `log_suppression`, when a problem is logged and when it is over.
//! `docs/warnings.md` explains the log lines to users.

mod checks;
pub mod disk_space;
mod follower_lag;
pub mod health;
mod log_suppression;
mod network_latency;
pub mod overload;
mod replication;
mod sync_latency;
pub mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use messages::health::DataCondition;
use messages::{LogIndex, LogPosition, NodeId};
use states::{Decision, Micros, Time};

use self::checks::View;
use self::follower_lag::FollowerLag;
use self::log_suppression::WarningLog;
pub(crate) use self::log_suppression::escape_control_characters;
use self::network_latency::PeerRoundTrips;
use self::sync_latency::SlowSyncs;
use self::witness::{BudgetUsage, WitnessFacts};
use crate::group::admission::Overload;
use crate::group::api::{Status, Trouble};
use crate::group::deploys::versions::awaited_members;
use crate::group::health::verdict::{ClusterVerdict, Evidence, Situation};
use crate::group::integrity::digests::MachineWarnings;
use crate::group::integrity::local_state::Dispute;
use crate::group::integrity::local_state::Integrity;
use crate::group::server::Server;
use crate::histogram::Histogram;
use crate::machine::StateMachine;
use crate::monitoring::observer::RoundTrips;
use crate::peers::gate::{Gate, Refusal};
use crate::peers::registry::PeerRegistry;
use crate::storage::Writer;
use crate::storage::retention::DiskUsage;
use crate::transport::{self, Transport};

/// Interval at which a node polls for problems.
const POLL_INTERVAL: Micros = Micros(500_000);
/// Minimum time without a message after which a node counts as silent; longer if the election
/// timeout is long.
const SILENCE: Micros = Micros(1_000_000);
/// Number of polls over which changes of role are counted.
const REMEMBERED_POLLS: usize = 20;
/// Number of changes of role in the remembered polls above which a node is in an election storm.
const MANY_CHANGES: usize = 12;

/// A line for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogLine {
    /// A problem has lasted for a while.
    Wrong(String),
    /// A problem is over.
    Over(String),
}

/// The inputs of one poll for problems, in addition to the node's status.
#[derive(Clone, Debug, Default)]
pub struct PollInputs {
    /// Facts about each other member.
    pub peers: BTreeMap<NodeId, Peer>,
    /// Reasons why frames were refused since the last poll.
    pub refused: BTreeSet<Refusal>,
    /// Number of the writer thread's current loop iteration, or `None` while it waits for work.
    pub disk_round: Option<u64>,
    /// The state of the volume.
    pub disk_usage: DiskUsage,
    /// The latencies of the syncs since the last poll.
    pub syncs: Histogram,
    /// What this node and those that it hears have found out about themselves.
    pub conditions: BTreeMap<NodeId, DataCondition>,
    /// The finer verdict of this node on itself.
    pub integrity: Integrity,
    /// The nodes whose data differed from this node's when last compared, and at which index.
    pub differing: BTreeMap<NodeId, LogIndex>,
    /// The stage of the dispute about this node's data, if there is one.
    pub dispute: Option<Dispute>,
    /// The state machine's problems.
    pub machine: MachineWarnings,
    /// The silent members for which this leader waits before it raises the application's version.
    pub awaited_for_version: Vec<NodeId>,
    /// The leader runs an older version, and keeps the level too low for this node to serve.
    pub is_level_too_low: bool,
    /// This node has lately stepped down because it made no progress as the leader.
    pub yields: bool,
    /// The leader, if the requests that this node forwards to it keep timing out.
    pub unresponsive_leader: Option<NodeId>,
    /// Why writes have lately had to wait outside the log, if they have.
    pub overload: Option<Overload>,
    /// Until when this node or a voter was last too busy for a turn, plus an election timeout.
    pub busy_until: Time,
    /// What is known of a witness.
    pub witness: WitnessFacts,
    /// What the members have reported to this node as their leader.
    pub evidence: Evidence,
}

/// What a node knows about another one in addition to its status.
#[derive(Clone, Debug, Default)]
pub struct Peer {
    /// Reason why the node cannot be reached, if that is known.
    pub unreachable: Option<transport::LinkFailure>,
    /// The peer is a follower of this node and waits for a snapshot.
    pub needs_snapshot: bool,
    /// The round trips to the peer since the last poll.
    pub round_trips: Option<RoundTrips>,
}

/// Detects and tracks the lasting problems of one node.
#[derive(Debug)]
pub struct Warnings {
    /// The election timeout.
    election: Micros,
    next_poll: Time,
    follower_lag: FollowerLag,
    distances: PeerRoundTrips,
    disk: Disk,
    slow_syncs: SlowSyncs,
    consumption: BudgetUsage,
    /// Peers that were heard at the last poll.
    heard: BTreeSet<NodeId>,
    /// Peers that are not reached, with the number of their frames when that began.
    unreached: BTreeMap<NodeId, u64>,
    /// Last position of the log at the last poll.
    end: LogPosition,
    signs: ProblemSigns,
    /// Number of changes of role in each remembered poll interval.
    changes: VecDeque<usize>,
    log: WarningLog,
    present: Arc<[Trouble]>,
    /// At a leader, the last situation and its verdict. Each turn needs one, but it rarely changes.
    judged: Option<(Arc<Situation>, ClusterVerdict)>,
}

/// Decisions of the Raft core since the last poll that point to a problem.
#[derive(Debug, Default)]
struct ProblemSigns {
    /// Followers that no longer hold what they had acknowledged, with the ends of their logs.
    recovering: BTreeMap<NodeId, LogPosition>,
    /// Followers whose snapshot transfer has failed.
    given_up: BTreeSet<NodeId>,
    /// A leader, and the index up to which it counts on entries that this node does not hold.
    lacking: Option<(NodeId, LogIndex)>,
    /// Nodes that sent something that no correct node sends, with a description.
    impossible: BTreeMap<NodeId, &'static str>,
}

/// The writer thread's current loop iteration, and when it was first seen.
#[derive(Debug, Default)]
struct Disk {
    round: Option<u64>,
    since: Time,
}

impl PollInputs {
    /// Gathers the facts of a running node. Takes the gate's refusals.
    pub fn gather<M: StateMachine>(
        server: &Server<M>,
        transport: &dyn Transport,
        gate: &mut Gate,
        writer: &Writer,
    ) -> PollInputs {
        let (replica, state) = (server.replica(), server.state());
        let peer = |id: NodeId| Peer {
            unreachable: transport.link_failure(id),
            needs_snapshot: state.needs_snapshot(id),
            round_trips: None,
        };
        PollInputs {
            peers: replica.membership().followers(replica.id).map(|id| (id, peer(id))).collect(),
            refused: gate.take_refusals(),
            disk_round: writer.loop_iteration_if_busy(),
            disk_usage: DiskUsage::default(),
            syncs: writer.take_sync_latencies(),
            conditions: server.checks().conditions(server.view()),
            integrity: server.checks().own().integrity(),
            differing: server.checks().differing_nodes().clone(),
            dispute: server.checks().own().dispute(),
            machine: server.machine_warnings(),
            awaited_for_version: awaited_members(server.view(), server.sessions().version()),
            is_level_too_low: server.follows_below_min_level(),
            yields: replica.is_in_election_backoff(server.now()),
            unresponsive_leader: server.unresponsive_leader(),
            overload: server.overload(),
            busy_until: server.busy_until(),
            witness: WitnessFacts {
                roles: Arc::clone(replica.log().roles()),
                budget: server.view().witness_budget(),
                unattainable_budget: server.view().unattainable_witness_budget(),
                awaited: replica.data_nodes_blocking_writes().to_vec(),
            },
            evidence: server.evidence(),
        }
    }
}

impl Warnings {
    /// Creates the state of a node without known problems. `election` is its election timeout.
    pub fn new(election: Micros) -> Warnings {
        Warnings {
            election,
            next_poll: Time(0),
            follower_lag: FollowerLag::default(),
            distances: PeerRoundTrips::default(),
            disk: Disk::default(),
            slow_syncs: SlowSyncs::default(),
            consumption: BudgetUsage::default(),
            heard: BTreeSet::new(),
            unreached: BTreeMap::new(),
            end: LogPosition::ZERO,
            signs: ProblemSigns::default(),
            changes: VecDeque::from([0]),
            log: WarningLog::default(),
            present: Arc::default(),
            judged: None,
        }
    }

    /// Returns when the next check for problems is due.
    pub fn deadline(&self) -> Time {
        self.next_poll
    }

    /// Records a decision of the Raft core if it points to a problem.
    pub fn record_decision(&mut self, decision: &Decision) {
        match decision {
            Decision::Forgot(who, end) => drop(self.signs.recovering.insert(*who, *end)),
            Decision::SnapshotFailed(to) => drop(self.signs.given_up.insert(*to)),
            Decision::Mismatched(leader, at) => self.signs.lacking = Some((*leader, at.index)),
            Decision::Lacks(leader, index) => self.signs.lacking = Some((*leader, *index)),
            Decision::Impossible(from, why) => drop(self.signs.impossible.insert(*from, why)),
            _ => {}
        }
    }

    /// Counts a change of role or leader. Returns whether it should be logged; during an election
    /// storm, only the storm itself is logged.
    pub fn changes_role(&mut self) -> bool {
        *self.changes.back_mut().expect("there is always a present look") += 1;
        !self.is_restless()
    }

    /// Looks for problems and completes the status. Returns the lines to log.
    pub fn poll(
        &mut self,
        now: Time,
        status: &mut Status,
        facts: &PollInputs,
        directory: &PeerRegistry,
    ) -> Vec<LogLine> {
        self.next_poll = now + POLL_INTERVAL;
        self.note_unreached(status, facts);
        // A node may be able to send but not receive, which an idle log does not reveal.
        let is_deaf = |id: &NodeId| {
            let frames = status.peers.iter().find(|peer| peer.id == *id).map(|peer| peer.frames);
            self.unreached.get(id).is_some_and(|before| frames > Some(*before))
        };
        let is_blocked = |id: &NodeId| {
            let is_full = *id != status.id && facts.evidence.full.contains(id);
            self.signs.recovering.contains_key(id) || is_full || is_deaf(id)
        };
        self.follower_lag.update(now, status, is_blocked);
        self.distances.update(now, facts);
        self.slow_syncs.record_sample(now, &facts.syncs);
        self.consumption.update(now, facts.witness.budget);
        self.complete_status(status, facts.evidence.clone());
        if facts.disk_round != self.disk.round {
            self.disk = Disk { round: facts.disk_round, since: now };
        }
        let view = View {
            now,
            status,
            facts,
            verdict: self.judged.as_ref().map(|(_, verdict)| verdict),
            silence: SILENCE.max(Micros(3 * self.election.0)),
            heard_before: &self.heard,
            directory,
            follower_lag: &self.follower_lag,
            signs: &self.signs,
            slow_syncs: &self.slow_syncs,
            consumption: &self.consumption,
            is_log_unchanged: std::mem::replace(&mut self.end, status.last) == status.last,
            disk_busy_for: self.disk.round.map_or(Micros(0), |_| now - self.disk.since),
            role_changes: self.is_restless().then(|| self.changes.iter().sum()),
            excessive_round_trip: self.distances.excessive_round_trip(status, self.election),
        };
        let findings = checks::all(&view);
        let heard = view.peers(true).map(|peer| peer.id).collect();
        let notices = self.log.update(now, view.led_term(), findings);
        self.present = self.log.active().into();
        status.troubles = Arc::clone(&self.present);
        (self.signs, self.heard) = (ProblemSigns::default(), heard);
        self.changes.push_back(0);
        self.changes.drain(..self.changes.len().saturating_sub(REMEMBERED_POLLS));
        notices
    }

    /// Adds the known problems, and what follows from them, to a status.
    pub fn complete_status(&mut self, status: &mut Status, evidence: Evidence) {
        // A full disk or a one-way link shows here before the log does.
        let lags = |node| self.follower_lag.keeps_up(node) == Some(false);
        status.replicates = status.replicates.map(|is_healthy| is_healthy && !lags(status.id));
        for peer in &mut status.peers {
            peer.replicates = peer.replicates.map(|is_healthy| is_healthy && !lags(peer.id));
        }
        let situation = Situation::of(status, evidence);
        if situation.as_ref() != self.situation().map(Arc::as_ref) {
            self.judged = situation.map(|situation| {
                let verdict = situation.verdict();
                (Arc::new(situation), verdict)
            });
        }
        status.survives = self.judged.as_ref().map(|(_, verdict)| verdict.survives);
        status.troubles = Arc::clone(&self.present);
    }

    /// Returns the situation of the cluster when the last status was completed, if this node leads.
    pub fn situation(&self) -> Option<&Arc<Situation>> {
        self.judged.as_ref().map(|(situation, _)| situation)
    }

    fn note_unreached(&mut self, status: &Status, facts: &PollInputs) {
        let is_unreached = |id| facts.peers.get(&id).is_some_and(|peer| peer.unreachable.is_some());
        let unreached = status.peers.iter().filter(|peer| is_unreached(peer.id));
        let before = std::mem::take(&mut self.unreached);
        self.unreached = unreached
            .map(|peer| (peer.id, before.get(&peer.id).copied().unwrap_or(peer.frames)))
            .collect();
    }

    fn is_restless(&self) -> bool {
        self.changes.iter().sum::<usize>() > MANY_CHANGES
    }
}
