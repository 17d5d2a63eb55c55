//! Several nodes, the message queues between them, and virtual time. Messages arrive and writes
//! finish only when the test asks for it. After each turn the cluster checks the safety properties
//! of the paper's Figure 3.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use messages::{Item, Level, LogIndex, LogPosition, Membership, Message, NodeId, Term};
use states::{Config, Effects, Input, Micros, Raft, RequestId, Role, Time};

use crate::node::{Node, Outgoing};
use crate::{inputs, notation};

/// A message on its way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InTransit {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term when it made the message.
    pub term: Term,
    /// The content.
    pub message: Message,
}

impl InTransit {
    fn is_between(&self, from: Option<u64>, to: Option<u64>) -> bool {
        from.is_none_or(|from| self.from.0 == from) && to.is_none_or(|to| self.to.0 == to)
    }
}

/// What a node has done in one turn.
#[derive(Clone)]
pub struct Turn {
    /// Its role before the turn.
    pub role: Role,
    /// Its last entry before the turn.
    pub last: LogPosition,
    /// Its commit index before the turn.
    pub commit: LogIndex,
    /// What it was given.
    pub inputs: Vec<Input>,
    /// What it asked for.
    pub effects: Effects,
    /// Its state after the turn.
    pub raft: Raft,
}

/// Nodes n1, n2, … and the messages between them.
#[derive(Clone)]
pub struct Cluster {
    /// The virtual time.
    pub now: Time,
    /// The nodes.
    pub nodes: BTreeMap<NodeId, Node>,
    /// Messages sent and not yet received, oldest first.
    pub queue: Vec<InTransit>,
    /// Messages that rejoin the queue at these times.
    pub delayed: Vec<(Time, InTransit)>,
    /// If set, the turns are collected here, and checking them is left to the caller.
    pub turns: Option<Vec<Turn>>,
    /// The trace since the last [`Cluster::take_trace`].
    trace: String,
    /// Nodes whose messages are lost, in both directions.
    cut: BTreeSet<NodeId>,
    /// Nodes that reach only each other.
    apart: BTreeSet<NodeId>,
    crashed: BTreeSet<NodeId>,
    /// Inputs gathered for one turn.
    held: BTreeMap<NodeId, Vec<Input>>,
    last_request: u64,
    leaders: BTreeMap<Term, NodeId>,
    committed: BTreeMap<u64, LogPosition>,
}

impl Cluster {
    /// Creates `voters` nodes with empty disks and default settings.
    pub fn new(voters: u64) -> Cluster {
        Cluster::with(voters, Config::default())
    }

    /// Creates `voters` nodes with empty disks.
    pub fn with(voters: u64, config: Config) -> Cluster {
        let now = Time(0);
        let nodes = (1..=voters)
            .map(|id| (NodeId(id), Node::start(id, voters, config.clone(), now).0))
            .collect();
        Cluster {
            now,
            nodes,
            queue: Vec::new(),
            delayed: Vec::new(),
            turns: None,
            trace: String::new(),
            cut: BTreeSet::new(),
            apart: BTreeSet::new(),
            crashed: BTreeSet::new(),
            held: BTreeMap::new(),
            last_request: 0,
            leaders: BTreeMap::new(),
            committed: BTreeMap::new(),
        }
    }

    /// The node with this number.
    pub fn node(&self, id: u64) -> &Node {
        &self.nodes[&NodeId(id)]
    }

    /// The same, to change it.
    pub fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&NodeId(id)).expect("a node of this number")
    }

    /// Returns and clears the trace.
    pub fn take_trace(&mut self) -> String {
        std::mem::take(&mut self.trace)
    }

    /// Advances the time; nothing else happens, except that delays end.
    pub fn advance(&mut self, span: Micros) {
        self.now = self.now + span;
        let due = self.delayed.extract_if(.., |(until, _)| *until <= self.now);
        self.queue.extend(due.map(|(_, message)| message));
    }

    /// Gives the node one input, in a turn of its own. If the node gathers inputs, keeps the input
    /// for the gathered turn and returns no effects.
    pub fn input(&mut self, id: u64, input: Input) -> Effects {
        if let Some(held) = self.held.get_mut(&NodeId(id)) {
            held.push(input);
            return Effects::default();
        }
        self.turn(id, vec![input])
    }

    /// Gathers this node's inputs until [`Cluster::end_turn`].
    pub fn begin_turn(&mut self, id: u64) {
        self.held.insert(NodeId(id), Vec::new());
    }

    /// Executes all gathered inputs in one turn.
    pub fn end_turn(&mut self, id: u64) -> Effects {
        let inputs = self.held.remove(&NodeId(id)).unwrap_or_default();
        self.turn(id, inputs)
    }

    /// Executes several inputs in one turn. Promises leave at once if no write is under way.
    pub fn turn(&mut self, id: u64, inputs: Vec<Input>) -> Effects {
        let node = self.nodes.get_mut(&NodeId(id)).expect("a node of this number");
        let was_writing = node.is_writing();
        for input in &inputs {
            let (term, role) = (node.term(), node.role());
            let _ = writeln!(self.trace, "n{id}@{term} {role} ← {}", notation::input(input));
        }
        let replica = &node.raft.replica;
        let (role, last, commit) = (node.role(), replica.log().last(), replica.commit_index());
        let effects = node.turn(self.now, inputs.clone());
        let waits = was_writing || effects.write.is_some();
        let term = self.node(id).term();
        self.trace.push_str(&notation::turn(NodeId(id), Term(term), &effects, waits));
        self.post(id, effects.immediate_messages.clone());
        if !waits && !effects.messages_after_write.is_empty() {
            let (_, promises) = self.node_mut(id).write_one().expect("a job");
            self.post(id, promises);
        }
        match &mut self.turns {
            Some(turns) => {
                let raft = self.nodes[&NodeId(id)].raft.clone();
                turns.push(Turn { role, last, commit, inputs, effects: effects.clone(), raft });
            }
            None => self.check(),
        }
        effects
    }

    /// Advances the time to the node's deadline and gives the node the timeout.
    pub fn timeout(&mut self, id: u64) -> Effects {
        let deadline = self.node(id).raft.state().deadline().expect("a deadline");
        self.advance(deadline - self.now);
        self.input(id, Input::Timeout)
    }

    /// Proposes a command of `bytes` bytes.
    pub fn propose(&mut self, id: u64, bytes: usize, leader_term: Option<Term>) -> Effects {
        self.propose_command(id, Bytes::from(vec![b'x'; bytes]), leader_term)
    }

    /// Proposes this command.
    pub fn propose_command(
        &mut self,
        id: u64,
        command: Bytes,
        leader_term: Option<Term>,
    ) -> Effects {
        let items = vec![Item::Command(command)];
        let request = self.next_request();
        self.input(id, Input::Propose { id: request, leader_term, items })
    }

    /// Proposes a no-op entry.
    pub fn no_op(&mut self, id: u64) -> Effects {
        let request = self.next_request();
        self.input(id, Input::ProposeNoOp(request))
    }

    /// Asks the node to raise the log's level.
    pub fn raise(&mut self, id: u64, level: Level) -> Effects {
        let request = self.next_request();
        self.input(id, Input::RaiseLevel(request, level))
    }

    /// Creates one more node with an empty disk, which is no member.
    pub fn add(&mut self, id: u64) {
        let initial_members = self.nodes.values().next().map_or(0, |node| {
            node.raft.replica.log().membership_at(LogIndex(0)).voters.len() as u64
        });
        let config = self.node(1).raft.replica.config.clone();
        let (node, _) = Node::start(id, initial_members, config, self.now);
        self.nodes.insert(NodeId(id), node);
    }

    /// Asks the node to transfer its leadership.
    pub fn transfer_leadership(&mut self, id: u64, to: Option<u64>) -> Effects {
        let request = self.next_request();
        self.input(id, Input::TransferLeadership(request, to.map(NodeId)))
    }

    /// Asks the node to change the members.
    pub fn change(&mut self, id: u64, wanted: Membership) -> Effects {
        let request = self.next_request();
        self.input(id, Input::ChangeMembership(request, Arc::new(wanted)))
    }

    /// Asks the node for a linearizable read.
    pub fn read(&mut self, id: u64) -> Effects {
        let request = self.next_request();
        self.input(id, Input::ReadIndex(request))
    }

    /// Puts a snapshot up to `index`, by default the commit index, in place on the node's disk.
    pub fn take_snapshot(&mut self, id: u64, index: Option<u64>) {
        let node = self.node_mut(id);
        let index = index.unwrap_or(node.commit());
        let meta = node.take_snapshot(LogIndex(index));
        self.input(id, Input::SnapshotTaken(meta));
    }

    /// Transfers a snapshot, the newest or the one up to `index`, as the servers do: its parts
    /// arrive if the receiver wants them, then it is restored.
    pub fn transfer(&mut self, to: u64, from: u64, index: Option<u64>) {
        let sender = self.node(from);
        let meta = sender.snapshot(index).expect("a snapshot in place").clone();
        let term = sender.term();
        if self
            .input(to, inputs::part(from, term, meta.clone(), false))
            .incoming_snapshots_to_accept
            .is_empty()
        {
            return;
        }
        if self
            .input(to, inputs::part(from, term, meta.clone(), true))
            .snapshot_to_load_into_new_machine
            .is_some()
        {
            self.input(to, Input::SnapshotRestored(meta));
        }
    }

    fn next_request(&mut self) -> RequestId {
        self.last_request += 1;
        RequestId(self.last_request)
    }

    /// The disk finishes the oldest job: its promises leave, then the node learns that the write is
    /// durable.
    pub fn write_one(&mut self, id: u64) -> Effects {
        let node = self.node_mut(id);
        let Some((write, promises)) = node.write_one() else { return Effects::default() };
        for (to, term, message) in &promises {
            let to = notation::node(*to);
            let _ = writeln!(self.trace, "n{id}@{term} → {to} {}", notation::message(message));
        }
        self.post(id, promises);
        write.map_or_else(Effects::default, |write| self.input(id, Input::WriteDurable(write)))
    }

    /// The disk finishes all jobs, including those that arise meanwhile.
    pub fn write_all(&mut self, id: u64) {
        let mut jobs = self.nodes[&NodeId(id)].is_writing();
        while jobs {
            self.write_one(id);
            jobs = self.nodes[&NodeId(id)].is_writing();
        }
    }

    /// Delivers the queued messages between these nodes, in order. Messages sent in reply stay
    /// queued.
    pub fn deliver(&mut self, from: Option<u64>, to: Option<u64>) {
        let arriving = Vec::from_iter(self.queue.extract_if(.., |it| it.is_between(from, to)));
        arriving.into_iter().for_each(|message| self.arrive(message));
    }

    /// Gives a message to its receiver, if that runs.
    pub fn arrive(&mut self, InTransit { from, to, term, message }: InTransit) {
        if self.is_running(to) {
            self.input(to.0, Input::Message { from, term, message });
        }
    }

    /// Whether this node exists, and has not crashed.
    pub fn is_running(&self, id: NodeId) -> bool {
        self.nodes.contains_key(&id) && !self.crashed.contains(&id)
    }

    /// The places in the queue of the messages between these nodes, oldest first.
    pub fn places(&self, from: Option<u64>, to: Option<u64>) -> impl Iterator<Item = usize> {
        (0..self.queue.len()).filter(move |place| self.queue[*place].is_between(from, to))
    }

    /// Drops the queued messages between these nodes; returns their number.
    pub fn lose(&mut self, from: Option<u64>, to: Option<u64>) -> usize {
        self.queue.extract_if(.., |message| message.is_between(from, to)).count()
    }

    /// Delivers messages and finishes writes until none is left. No time passes.
    pub fn settle(&mut self) {
        for _ in 0..1000 {
            self.deliver(None, None);
            let ids: Vec<u64> = self.nodes.keys().map(|id| id.0).collect();
            ids.iter().for_each(|id| self.write_all(*id));
            if self.queue.is_empty() && self.nodes.values().all(|node| !node.is_writing()) {
                return;
            }
        }
        panic!("messages multiply: nothing settles");
    }

    /// Elects this node: its deadline passes, it gets the votes, and its no-op entry is committed.
    pub fn elect(&mut self, id: u64) {
        self.timeout(id);
        self.settle();
        assert_eq!(self.node(id).role(), Role::Leader, "n{id} was not elected:\n{}", self.trace);
    }

    /// Loses all messages from and to this node until [`Cluster::heal`].
    pub fn cut(&mut self, id: u64) {
        self.cut.insert(NodeId(id));
        self.keep(|message| message.from.0 != id && message.to.0 != id);
    }

    /// Loses all messages between these nodes and the others, until the next partition or
    /// [`Cluster::heal`].
    pub fn partition(&mut self, apart: BTreeSet<NodeId>) {
        self.keep(|message| apart.contains(&message.from) == apart.contains(&message.to));
        self.apart = apart;
    }

    /// The nodes that [`Cluster::partition`] has set apart.
    pub fn apart(&self) -> &BTreeSet<NodeId> {
        &self.apart
    }

    fn keep(&mut self, is_kept: impl Fn(&InTransit) -> bool) {
        self.queue.retain(&is_kept);
        self.delayed.retain(|(_, message)| is_kept(message));
    }

    /// Reconnects all nodes.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.apart.clear();
    }

    /// Stops the node; what was not durable is lost.
    pub fn crash(&mut self, id: u64) {
        self.crashed.insert(NodeId(id));
        self.keep(|message| message.to.0 != id);
        let node = self.nodes.remove(&NodeId(id)).expect("a node of this number");
        let (node, _) = node.restart(self.now);
        self.nodes.insert(NodeId(id), node);
    }

    /// Crashes the node and starts it from its disk.
    pub fn restart(&mut self, id: u64) {
        self.crash(id);
        self.crashed.remove(&NodeId(id));
    }

    /// Crashes the node and starts it with an empty disk, or with a copy from when its log ended at
    /// `last`.
    pub fn replace_disk(&mut self, id: u64, last: Option<u64>) {
        self.keep(|message| message.to.0 != id);
        let node = self.nodes.remove(&NodeId(id)).expect("a node of this number");
        let (node, _) = match last {
            None => node.restart_empty(self.now),
            Some(last) => node.restart_older(LogIndex(last), self.now),
        };
        self.nodes.insert(NodeId(id), node);
    }

    fn post(&mut self, from: u64, messages: Vec<Outgoing>) {
        let from = NodeId(from);
        for (to, term, message) in messages {
            let is_across = self.apart.contains(&from) != self.apart.contains(&to);
            if !is_across && !self.cut.contains(&from) && !self.cut.contains(&to) {
                self.queue.push(InTransit { from, to, term, message });
            }
        }
    }

    /// Checks the safety properties of the paper's Figure 3: Election Safety, and of Log Matching,
    /// Leader Completeness and State Machine Safety the observable part: once any node has
    /// committed an entry, no node ever commits another one at that index.
    fn check(&mut self) {
        for (id, node) in &self.nodes {
            if node.role() == Role::Leader {
                let leader = *self.leaders.entry(node.raft.replica.term()).or_insert(*id);
                assert_eq!(leader, *id, "two leaders in term {}", node.term());
            }
            let log = node.log();
            let base =
                Some(node.raft.replica.log().base()).filter(|base| *base != LogPosition::ZERO);
            let committed = log.iter().filter(|position| position.index.0 <= node.commit());
            for position in base.iter().chain(committed) {
                let index = position.index.0;
                let committed = *self.committed.entry(index).or_insert(*position);
                assert_eq!(committed, *position, "n{id} commits another entry at {index}");
            }
        }
    }
}
