//! What a node sees of the protocol, for people who watch it: the steps of elections, the round
//! trips of heartbeats, one write each second, and the stages of all requests. Must never grow with
//! the time or the load, nor hold a key or a value.

mod entry_trace;
mod round_trips;
mod stages;
mod steps;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use messages::{Content, Envelope, LogIndex, LogPosition, Message, NodeId, Term};
use states::{Decision, Log, Micros, Role, Time};

pub use self::entry_trace::EntryTrace;
pub use self::round_trips::RoundTrips;
use self::round_trips::Stopwatch;
pub use self::stages::StageDurations;
use self::stages::Uncommitted;
pub use self::steps::Step;
use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::monitoring::warnings::PollInputs;
use crate::transport::LinkFailure;

/// Maximum number of steps that wait to be taken.
const MAX_STEPS: usize = 500;
/// Maximum number of terms that are reported for a log.
const MAX_TERMS: usize = 12;

/// A summary of a node's Raft state after a turn.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftSummary {
    /// The name of the node's role.
    pub role: &'static str,
    /// The node's term.
    pub term: Term,
    /// Whom the node has voted for in its term.
    pub vote: Option<NodeId>,
    /// The leader of the node's term, if known.
    pub leader: Option<NodeId>,
    /// The node may have forgotten what it promised.
    pub is_recovering: bool,
    /// In this order: the snapshot's last index, and the applied, commit, durable and last log
    /// index.
    pub marks: [LogIndex; 5],
    /// The first entry of each of the newest terms that is still in the log, oldest first.
    pub terms: Vec<LogPosition>,
}

/// What a node knows of its link to another one, besides its status.
#[derive(Clone, Debug, Default)]
pub struct Link {
    /// The time from a heartbeat to its reply. Only a leader measures this time.
    pub round_trip: Option<Micros>,
    /// The shortest round trip since this value was last taken.
    pub least_round_trip: Option<Micros>,
    /// The shortest round trip since this node started.
    pub distance: Option<Micros>,
    /// The reason why the other node is not reached.
    pub failure: Option<LinkFailure>,
    stopwatch: Stopwatch,
}

/// Records one node's protocol activity, as reported by its driver.
#[derive(Debug, Default)]
pub struct Observer {
    /// The node's Raft state after its last turn.
    pub stand: RaftSummary,
    /// The time of the node's last turn.
    pub turn: Time,
    /// When a node that does not lead will try an election, and its shortest time-out.
    pub timer: Option<(Time, Micros)>,
    /// The configured time between two heartbeats.
    pub heartbeat: Micros,
    /// The links to the other members.
    pub links: BTreeMap<NodeId, Link>,
    /// The last write that was traced to its end.
    pub trail: Option<EntryTrace>,
    /// Where the time of requests has gone.
    pub stages: StageDurations,
    uncommitted: Uncommitted,
    following: Option<EntryTrace>,
    steps: VecDeque<Step>,
    /// Number of the newest steps whose turn has not ended.
    open: usize,
    /// Number of steps that were dropped because nobody took them in time.
    dropped: u64,
    /// The last term in which this node has seen an entry committed. Until that happens in a term,
    /// the first append and the first reply of each kind are recorded as steps; `appends` lists
    /// those already recorded.
    settled: Term,
    appends: BTreeSet<(NodeId, &'static str)>,
}

impl Observer {
    /// Returns the steps of all ended turns since the last call, and how many were lost before
    /// them.
    pub fn take_steps(&mut self) -> (Vec<Step>, u64) {
        let ended = self.steps.len().saturating_sub(self.open);
        (self.steps.drain(..ended).collect(), std::mem::take(&mut self.dropped))
    }

    pub(crate) fn on_frame(&mut self, is_sent: bool, peer: NodeId, envelopes: &[Envelope]) {
        for envelope in envelopes {
            let Content::Raft { term, message } = &envelope.content else { continue };
            self.time(is_sent, peer, *term, message);
            let Some((kind, is_of_log)) = steps::kind_of(message) else { continue };
            if !is_of_log || (*term > self.settled && self.appends.insert((peer, kind))) {
                let what = if is_sent { "sends" } else { "gets" };
                self.add(Step { term: Some(*term), ..Step::new(what, kind, Some(peer)) });
            }
        }
    }

    fn time(&mut self, is_sent: bool, peer: NodeId, term: Term, message: &Message) {
        let Some(link) = self.links.get_mut(&peer).filter(|_| !message.is_keep_alive()) else {
            return;
        };
        if is_sent {
            link.stopwatch.on_sent(term, message, self.turn);
        } else if let Some(time) = link.stopwatch.on_received(term, message.without_generation()) {
            link.round_trip = (self.stand.role == Role::Leader.name()).then_some(time);
            link.least_round_trip = link.least_round_trip.into_iter().chain(link.round_trip).min();
            link.distance = link.distance.into_iter().chain(link.round_trip).min();
        }
    }

    pub(crate) fn on_lost(&mut self, peer: NodeId) {
        self.add(Step::new("loses", "", Some(peer)));
    }

    pub(crate) fn on_decision(&mut self, decision: &Decision) {
        if let Some(step) = Step::of(decision) {
            self.add(step);
        }
    }

    /// Learns which peers are reached and how long syncs took, and adds the new round trips.
    pub(crate) fn exchange_facts(&mut self, facts: &mut PollInputs) {
        self.stages.sync.add(&facts.syncs);
        self.links.retain(|id, _| facts.peers.contains_key(id));
        for (id, peer) in &mut facts.peers {
            let link = self.links.entry(*id).or_default();
            link.failure.clone_from(&peer.unreachable);
            peer.round_trips = link.stopwatch.measured.take();
        }
    }

    fn add(&mut self, step: Step) {
        if self.steps.len() == MAX_STEPS {
            self.steps.pop_front();
            self.dropped += 1;
        }
        self.steps.push_back(step);
        self.open += 1;
    }

    /// Ends a turn. Allocates only if it had steps.
    pub(crate) fn after_turn<M: StateMachine>(&mut self, server: &Server<M>, ended: Time) {
        let (replica, state) = (server.replica(), server.state());
        let (log, hard, leader) = (replica.log(), replica.hard_state(), state.leader(replica));
        let is_new = (hard.term, state.role().name()) != (self.stand.term, self.stand.role);
        if is_new {
            self.heartbeat = replica.config.heartbeat;
            self.links.values_mut().for_each(|it| it.round_trip = None);
            (self.trail, self.following) = (None, None);
            self.uncommitted = Uncommitted::default();
        }
        if hard.term != self.stand.term {
            self.appends.clear();
        }
        if leader.is_some_and(|it| it != replica.id) && (is_new || leader != self.stand.leader) {
            self.add(Step::new("follows", "", leader));
        }
        if self.settled < hard.term && log.term_at(replica.commit_index()) == Some(hard.term) {
            self.settled = hard.term;
            self.add(Step::new("commits", "", None));
        }
        let mut terms = std::mem::take(&mut self.stand.terms);
        if self.open > 0 || terms.last().map(|first| first.term) != Some(log.last().term) {
            terms = term_starts(log);
        }
        let snapshot = replica.snapshot().map(|meta| meta.position.index).unwrap_or_default();
        let [.., before] = self.stand.marks;
        let last = log.last().index;
        self.stand = RaftSummary {
            role: state.role().name(),
            term: hard.term,
            vote: hard.voted_for,
            leader,
            is_recovering: hard.recovering_from_data_loss,
            marks: [snapshot, server.applied(), replica.commit_index(), log.durable_index(), last],
            terms,
        };
        for step in self.steps.iter_mut().rev().take(std::mem::take(&mut self.open)) {
            step.stand = (!step.is_input()).then(|| self.stand.clone());
        }
        self.turn = server.now();
        let leads = state.role() == Role::Leader;
        self.timer = state.deadline().filter(|_| !leads).map(|at| (at, replica.config.election));
        if leads && last > before {
            self.uncommitted.on_appended(last, self.turn);
        }
        self.uncommitted.on_committed(
            replica.commit_index(),
            self.turn,
            &mut self.stages.replication,
        );
        self.stages.busy += (ended - self.turn).0;
        if leads && last > before && self.following.is_none() {
            self.following = EntryTrace::begin(last, self.turn, self.trail.as_ref());
        }
        if let Some(ended) = self.following.take_if(|trail| trail.advance(server)) {
            self.trail = Some(ended);
        }
    }
}

/// Returns the first entries of the newest terms. The log's base stands for all before it.
fn term_starts(log: &Log) -> Vec<LogPosition> {
    let (mut found, base, mut end) = (Vec::new(), log.base().index.0, log.last().index.0);
    while let Some(term) = log.term_at(LogIndex(end)).filter(|_| end > 0) {
        let mut first = base;
        while first < end {
            let middle = first.midpoint(end);
            match log.term_at(LogIndex(middle)) == Some(term) {
                true => end = middle,
                false => first = middle + 1,
            }
        }
        found.insert(0, LogPosition { term, index: LogIndex(first) });
        if first == base || found.len() == MAX_TERMS {
            break;
        }
        end = first - 1;
    }
    found
}
