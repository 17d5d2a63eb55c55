//! One node of the model: the production rules, and what a server does with their effects.

use std::hash::{Hash, Hasher};

use messages::{
    Entry, LogIndex, LogPosition, Membership, Message, NodeId, Payload, PreVote, Round,
    SnapshotMeta, Term,
};
use states::{
    Config, Decision, HardState, Input, Log, Micros, Raft, Replica, Role, Time, WallTime, WriteId,
};

use super::Scenario;
use crate::digest::hasher;
use crate::node::TIMEOUT;

/// What a node sends, in its term.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(super) enum Sent {
    Message(Term, Message),
    Snapshot(Term, SnapshotMeta),
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub raft: Raft,
    pub clock: Time,
    /// The newest write of a leader whose disk lags.
    pub unsynced: Option<WriteId>,
    /// Why it has dropped a message as one that no correct node sends.
    pub impossible: Option<&'static str>,
    /// Number of disks that it has lost, which tells its recoveries apart.
    lost_disks: u64,
    digest: u64,
}

impl Node {
    /// Starts a node with an empty disk.
    pub fn new(scenario: &Scenario, id: NodeId, lost_disks: u64) -> Node {
        let is_lost = lost_disks > 0;
        let hard_state = HardState {
            recovering_from_data_loss: is_lost,
            cluster_established: is_lost,
            ..HardState::NEW
        };
        Node::launch(scenario, id, lost_disks, (hard_state, None, Vec::new()))
    }

    pub fn emptied(&self, scenario: &Scenario) -> Node {
        Node::new(scenario, self.replica().id, self.lost_disks + 1)
    }

    pub fn restarted(&self, scenario: &Scenario) -> Node {
        let replica = self.replica();
        let disk =
            (replica.hard_state(), replica.snapshot().cloned(), self.durable().cloned().collect());
        Node::launch(scenario, replica.id, self.lost_disks, disk)
    }

    fn launch(
        scenario: &Scenario,
        id: NodeId,
        lost_disks: u64,
        (hard_state, snapshot, entries): (HardState, Option<SnapshotMeta>, Vec<Entry>),
    ) -> Node {
        let config = Config {
            heartbeat: Micros(1_000),
            election: Micros(0),
            append_bytes: 1,
            kept_bytes: 0,
            pinned_bytes: 0,
            first_level: scenario.level,
            ..Config::default()
        };
        let log = Log::recovered_with_evicted(snapshot.as_ref(), Default::default(), entries);
        let members = Membership::of((1..=scenario.voters).map(NodeId));
        let mut replica = Replica::from_persisted_state(
            id, members, config, lost_disks, hard_state, snapshot, log,
        );
        if scenario.witnesses.contains(&id.0) {
            replica.init_as_witness(scenario.budget, scenario.abandons.then_some(TIMEOUT));
        }
        let clock = Time(0);
        let mut raft = Raft::new(replica, clock, WallTime(0));
        raft.finish_turn();
        Node { raft, clock, unsynced: None, impossible: None, lost_disks, digest: 0 }
    }

    /// Handles an input and all that follows from it within the node. Adds what it sends to `sent`.
    pub fn turn(&mut self, scenario: &Scenario, input: Input, sent: &mut Vec<(NodeId, Sent)>) {
        let is_election = matches!(
            input,
            Input::Message { message: Message::PreVote(_) | Message::RequestVote(_), .. }
        );
        let hears = self.leads() && !is_election;
        self.step(input, hears, scenario, sent);
    }

    /// Returns a leader's heartbeat without a new round, with which it answers a pre-vote.
    pub fn heartbeat(&self, scenario: &Scenario, to: NodeId) -> Option<Sent> {
        let (term, mut sent) = (self.replica().term(), Vec::new());
        let request = PreVote { proposed: term, last: LogPosition::ZERO, round: Round(0) };
        let message = Message::PreVote(request);
        self.clone().step(Input::Message { from: to, term, message }, true, scenario, &mut sent);
        let is_beat = |(peer, it): &(NodeId, Sent)| {
            *peer == to && matches!(it, Sent::Message(_, Message::Heartbeat(_)))
        };
        sent.into_iter().find(is_beat).map(|(_, heartbeat)| heartbeat)
    }

    fn step(
        &mut self,
        input: Input,
        hears: bool,
        scenario: &Scenario,
        sent: &mut Vec<(NodeId, Sent)>,
    ) {
        if self.replica().is_witness() {
            let commands = self.durable().filter(|it| matches!(it.payload, Payload::Batch(_)));
            self.raft.replica.set_witness_bytes_used(commands.count() as u64);
        }
        self.raft.replica.config.election = if hears { TIMEOUT } else { Micros(0) };
        self.raft.begin_turn(self.clock, WallTime(0));
        self.raft.step(input);
        let effects = self.raft.finish_turn();
        for decision in effects.decisions {
            if let Decision::Impossible(_, why) = decision {
                self.impossible = Some(why);
            }
        }
        let messages = effects.immediate_messages.into_iter().chain(effects.messages_after_write);
        sent.extend(messages.map(|(to, term, message)| (to, Sent::Message(term, message))));
        for to in effects.send_snapshot_to {
            let meta = self.replica().snapshot().expect("the rules ask only for one that exists");
            sent.push((to, Sent::Snapshot(self.replica().term(), meta.clone())));
        }
        self.unsynced = effects.write.map(|write| write.id).or(self.unsynced);
        if !(scenario.disks_lag && self.leads()) {
            self.sync(scenario, sent);
        }
        if let Some(meta) = effects.snapshot_to_load_into_new_machine {
            self.turn(scenario, Input::SnapshotRestored(meta), sent);
        }
        if self.replica().is_witness() {
            self.compact(scenario, self.replica().witness_discard_index(), sent);
        }
    }

    pub fn sync(&mut self, scenario: &Scenario, sent: &mut Vec<(NodeId, Sent)>) {
        if let Some(write) = self.unsynced.take() {
            self.turn(scenario, Input::WriteDurable(write), sent);
        }
    }

    /// Drops the log up to `index`, as far as it is durable.
    pub fn compact(
        &mut self,
        scenario: &Scenario,
        index: LogIndex,
        sent: &mut Vec<(NodeId, Sent)>,
    ) {
        let log = self.replica().log();
        let index = index.min(log.durable_index());
        if index > log.base().index {
            self.turn(scenario, Input::SnapshotTaken(rules::node::snapshot_of(log, index)), sent);
        }
    }

    /// Computes the digest after the turns of an action.
    pub fn seal(&mut self) {
        let (mut hasher, replica) = (hasher(), self.replica());
        (self.raft.state(), replica.hard_state(), replica.log()).hash(&mut hasher);
        (replica.commit_index(), replica.match_index(), replica.witness_discard_index())
            .hash(&mut hasher);
        (self.leads().then(|| replica.data_nodes_blocking_writes()), self.clock, self.lost_disks)
            .hash(&mut hasher);
        self.digest = hasher.finish();
    }

    /// Adds what survives a crash to a hash.
    pub fn hash_disk(&self, hasher: &mut impl Hasher) {
        (self.replica().hard_state(), self.replica().snapshot()).hash(hasher);
        self.durable().for_each(|entry| (entry.position, &entry.payload).hash(hasher));
    }

    /// The entries on its disk. Only a leader has others, and it never replaces any.
    fn durable(&self) -> impl Iterator<Item = &Entry> {
        let log = self.replica().log();
        let entries = log.entries_within_bytes(log.base().index.next(), usize::MAX);
        entries.take_while(|entry| entry.position.index <= log.durable_index())
    }

    pub fn replica(&self) -> &Replica {
        &self.raft.replica
    }

    pub fn role(&self) -> Role {
        self.raft.state().role()
    }

    pub fn leads(&self) -> bool {
        self.role() == Role::Leader
    }
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest.hash(hasher);
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Node) -> bool {
        self.digest == other.digest
    }
}
