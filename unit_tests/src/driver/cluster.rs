//! Several nodes on one virtual clock, with a network that the test controls. Frames and writes
//! take no time, except on a node whose turns the test takes one by one.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Boot, Content, Level, NodeId, NodeKind, Operation};
use servers::group::api::{ANY_STALENESS, Batch, Outcome, Token};
use servers::group::outbox::Parcel;
use servers::group::server::{Event, Server, ServerSettings};
use servers::machine::StateMachine;
use servers::transport::Lane;
use simulation::Fate;
use states::{Micros, Role, Time};

use super::{Driver, Output, START, Setup};

const FIRST_INCARNATION: Boot = Boot(1 << 32);

/// The sender and the receiver of a frame.
type Link = (u64, u64);

/// Nodes and the network between them.
pub struct Cluster<M> {
    nodes: BTreeMap<u64, Driver<M>>,
    now: Time,
    stopped: BTreeSet<u64>,
    paused: Vec<u64>,
    slow_disks: Vec<u64>,
    performs_tasks: bool,
    last_token: u64,
    outcomes: BTreeMap<Token, Vec<Outcome>>,
    network: Network,
}

#[derive(Default)]
struct Network {
    sent: Vec<Content>,
    cut: BTreeSet<Link>,
    without_log_lane: BTreeSet<Link>,
    refusing: BTreeSet<Link>,
    holding: BTreeSet<Link>,
    held: Vec<(u64, Event)>,
    is_duplicating: bool,
    is_lost: Option<Box<Filter>>,
}

type Filter = dyn FnMut(&Content) -> bool;

impl<M: StateMachine + Default> Cluster<M> {
    /// Starts nodes with empty data directories.
    pub fn of(setups: impl IntoIterator<Item = Setup>) -> Cluster<M> {
        let start = |mut setup: Setup| {
            setup.settings.incarnation = FIRST_INCARNATION;
            (setup.id, Driver::new(setup))
        };
        Cluster {
            nodes: setups.into_iter().map(start).collect(),
            now: START,
            stopped: BTreeSet::new(),
            paused: Vec::new(),
            slow_disks: Vec::new(),
            performs_tasks: false,
            last_token: 0,
            outcomes: BTreeMap::new(),
            network: Network::default(),
        }
    }

    /// Starts nodes 1 to `size`. Node 1 has the earliest election timeout.
    pub fn new(size: u64) -> Cluster<M> {
        Cluster::favoring_node_1(size, Level::FIRST, &ServerSettings::default())
    }

    /// Starts nodes 1 to `size` and lets node 1 be elected.
    pub fn elected(size: u64) -> Cluster<M> {
        Cluster::new(size).elect()
    }

    /// Like [`Cluster::elected`], with these settings.
    pub fn with_settings(size: u64, settings: ServerSettings) -> Cluster<M> {
        Cluster::at_level(size, Level::FIRST, &settings)
    }

    /// Like [`Cluster::elected`], for a cluster that begins at the newest level.
    pub fn newest(size: u64) -> Cluster<M> {
        Cluster::at_level(size, Level::NEWEST, &ServerSettings::default())
    }

    /// Like [`Cluster::with_settings`], for a cluster that begins at this level.
    pub fn at_level(size: u64, level: Level, settings: &ServerSettings) -> Cluster<M> {
        Cluster::favoring_node_1(size, level, settings).elect()
    }

    /// Like [`Cluster::newest`], for two data nodes and a witness, which is node 3.
    pub fn with_witness(budget: u64, abandon_after: Option<Micros>) -> Cluster<M> {
        let mut cluster = Cluster::favoring_node_1(3, Level::NEWEST, &ServerSettings::default());
        let settings = &mut cluster.node(3).setup.settings;
        (settings.kind, settings.witness_log) = (NodeKind::Witness, budget);
        settings.abandon_after = abandon_after;
        cluster.restart(3);
        let cluster = cluster.elect();
        assert!(cluster.server(1).replica().log().roles().witnesses.contains(&NodeId(3)));
        cluster
    }

    /// Starts nodes 1 to `size`, with seeds that put node 1's election timeout well before the others'.
    pub fn favoring_node_1(size: u64, first_level: Level, settings: &ServerSettings) -> Cluster<M> {
        let mut setup = Setup::new(size, settings.clone());
        setup.config.first_level = first_level;
        let seeded = |seed: u64| {
            Cluster::of((1..=size).map(|id| Setup { id, seed: 100 * seed + id, ..setup.clone() }))
        };
        let is_first = |cluster: &Cluster<M>| {
            let due = |id| cluster.server(id).deadline().expect("an election timeout");
            (2..=size).all(|other| due(1) + Micros(20_000) < due(other))
        };
        (0..).map(seeded).find(is_first).expect("a seed")
    }

    fn elect(mut self) -> Cluster<M> {
        self.run_for(600);
        for node in self.nodes.values() {
            assert_eq!(node.server.leadership().leader, Some(NodeId(1)), "node 1 leads");
        }
        self
    }

    // Nodes.

    /// Returns a node, with its clock set to the cluster's.
    pub fn node(&mut self, id: u64) -> &mut Driver<M> {
        let node = self.nodes.get_mut(&id).expect("a node of the cluster");
        node.now = self.now;
        node
    }

    /// Returns a node's server. That of a stopped node stays as it was.
    pub fn server(&self, id: u64) -> &Server<M> {
        &self.nodes[&id].server
    }

    /// Like [`Cluster::server`], for changes.
    pub fn server_mut(&mut self, id: u64) -> &mut Server<M> {
        &mut self.node(id).server
    }

    /// Returns a node's state machine.
    pub fn machine(&self, id: u64) -> &M {
        self.server(id).machine()
    }

    /// Returns the first of these nodes that considers itself the leader.
    pub fn leader_among(&self, ids: &[u64]) -> Option<u64> {
        ids.iter().copied().find(|id| self.server(*id).leadership().role == Role::Leader)
    }

    /// Returns the nodes that take turns.
    pub fn running(&self) -> Vec<u64> {
        let runs = |id: &u64| !self.stopped.contains(id) && !self.paused.contains(id);
        self.nodes.keys().copied().filter(runs).collect()
    }

    /// From now on, these nodes, and no others, take no turns. Their frames wait.
    pub fn pause(&mut self, ids: &[u64]) {
        self.paused = ids.to_vec();
    }

    /// From now on, the disks of these nodes, and no others, finish no write by themselves.
    pub fn slow_disks(&mut self, ids: &[u64]) {
        self.slow_disks = ids.to_vec();
    }

    /// Returns whether a node is among the [`slow_disks`](Cluster::slow_disks).
    pub fn has_slow_disk(&self, id: u64) -> bool {
        self.slow_disks.contains(&id)
    }

    /// Says whether the nodes perform their background tasks by themselves from now on.
    pub fn perform_tasks(&mut self, performs: bool) {
        self.performs_tasks = performs;
    }

    /// Kills the process of a node.
    pub fn stop(&mut self, id: u64) {
        self.stopped.insert(id);
    }

    /// Kills the process of a node and restarts it from its disk.
    pub fn restart(&mut self, id: u64) {
        self.restart_as(id, self.server(id).incarnation().next(17));
    }

    /// Like [`Cluster::restart`], as this incarnation.
    pub fn restart_as(&mut self, id: u64, incarnation: Boot) {
        self.stopped.remove(&id);
        self.node(id).setup.settings.incarnation = incarnation;
        self.node(id).restart(|| Fate::Lost);
    }

    /// Gives a node an empty data directory for its next start.
    pub fn erase(&mut self, id: u64) {
        let node = self.node(id);
        (node.disk, node.outcome_file) = (node.setup.empty_disk(), Vec::new());
    }

    /// Lets all nodes perform the handshake from their next start on.
    pub fn remember_starts(&mut self) {
        self.nodes
            .values_mut()
            .for_each(|node| node.setup.settings.known_incarnations.add(FIRST_INCARNATION));
    }

    /// Queues an event for a node's next turn.
    pub fn tell(&mut self, id: u64, event: Event) {
        self.node(id).inbox.push(event);
    }

    // Clients.

    /// Queues a client's batch at a node.
    pub fn submit(&mut self, at: u64, operations: Vec<Operation>) -> Token {
        self.submit_late(at, 0, operations)
    }

    /// Queues a batch that arrived this number of milliseconds ago.
    pub fn submit_late(&mut self, at: u64, millis: u64, operations: Vec<Operation>) -> Token {
        let arrived = Time(self.now.0 - millis * 1_000);
        self.submit_batch(at, Batch { arrived, operations, stale: None })
    }

    /// Queues a batch that may read local data of any age.
    pub fn submit_stale(&mut self, at: u64, operations: Vec<Operation>) -> Token {
        self.submit_aged(at, ANY_STALENESS, operations)
    }

    /// Queues a batch that may read local data of this age.
    pub fn submit_aged(&mut self, at: u64, age: Micros, operations: Vec<Operation>) -> Token {
        self.submit_batch(at, Batch { arrived: self.now, operations, stale: Some(age) })
    }

    fn submit_batch(&mut self, at: u64, batch: Batch) -> Token {
        self.last_token += 1;
        let token = Token(self.last_token);
        self.tell(at, Event::batch(token, batch));
        token
    }

    /// Returns the first outcome of a batch.
    pub fn outcome(&self, token: Token) -> Option<&Outcome> {
        self.outcomes.get(&token)?.first()
    }

    /// Returns the number of outcomes that a batch has got.
    pub fn replies_to(&self, token: Token) -> usize {
        self.outcomes.get(&token).map_or(0, Vec::len)
    }

    // Time and turns.

    /// Returns the virtual time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Advances the clock by this number of milliseconds, without any turn.
    pub fn pass_time(&mut self, millis: u64) {
        self.now = self.now + Micros(millis * 1_000);
    }

    /// Lets this number of milliseconds pass, and executes everything that happens in them.
    pub fn run_for(&mut self, millis: u64) {
        let (end, running) = (self.now + Micros(millis * 1_000), self.running());
        loop {
            self.settle(&running);
            match running.iter().filter_map(|id| self.server(*id).deadline()).min() {
                Some(next) if next <= end => self.now = self.now.max(next),
                _ => break,
            }
        }
        self.now = end;
    }

    fn settle(&mut self, running: &[u64]) {
        for _ in 0..10_000 {
            let mut is_quiet = true;
            for &id in running {
                let (node, syncs) = (&self.nodes[&id], !self.slow_disks.contains(&id));
                let is_due = node.server.deadline().is_some_and(|deadline| deadline <= self.now);
                let works = self.performs_tasks && node.has_work();
                if is_due || works || !node.inbox.is_empty() || (syncs && !node.jobs.is_empty()) {
                    is_quiet = false;
                    if works {
                        self.node(id).work();
                    }
                    self.turn(id);
                    if syncs {
                        self.complete_writes(id);
                    }
                }
            }
            if is_quiet {
                return;
            }
        }
        panic!("the servers never come to rest");
    }

    /// Executes a turn of one node, and sends its messages.
    pub fn turn(&mut self, id: u64) -> Output {
        self.turn_with(id, &|_| {})
    }

    /// Like [`Cluster::turn`], with something that happens before entries are applied.
    pub fn turn_with(&mut self, id: u64, meanwhile: &dyn Fn(&Server<M>)) -> Output {
        let refusing = self.network.refusing.clone();
        let output = self.node(id).turn_with(&|to| refusing.contains(&(id, to.0)), meanwhile);
        for (token, outcome) in &output.replies {
            self.outcomes.entry(*token).or_default().push(outcome.clone());
        }
        output.sends.iter().for_each(|parcel| self.send(id, parcel.clone()));
        output
    }

    /// Lets the disk of a node finish all its writes, and sends the messages that have waited.
    pub fn complete_writes(&mut self, id: u64) {
        self.node(id).sync().into_iter().for_each(|parcel| self.send(id, parcel));
    }

    // The network.

    /// Sends a frame of a node over the network, with all its faults.
    pub fn send(&mut self, from: u64, (NodeId(to), lane, mut envelopes): Parcel) {
        let (incarnation, link) = (self.server(from).incarnation(), (from, to));
        let network = &mut self.network;
        network.sent.extend(envelopes.iter().map(|envelope| envelope.content.clone()));
        if network.refusing.contains(&link)
            || (lane == Lane::Log && network.without_log_lane.contains(&link))
        {
            return;
        }
        if let Some(is_lost) = &mut network.is_lost {
            envelopes.retain(|envelope| !is_lost(&envelope.content));
        }
        let frame =
            || Event::Envelopes { from: NodeId(from), incarnation, envelopes: envelopes.clone() };
        if network.holding.contains(&link) {
            network.held.push((to, frame()));
        } else if !network.cut.contains(&link)
            && let Some(node) = self.nodes.get_mut(&to)
        {
            node.inbox.extend(network.is_duplicating.then(frame));
            node.inbox.push(frame());
        }
    }

    /// Returns all messages that nodes have sent, including those that did not arrive.
    pub fn sent(&self) -> &[Content] {
        &self.network.sent
    }

    /// Delivers a frame past the network's faults. The sender need not exist.
    pub fn deliver(&mut self, from: u64, to: u64, contents: Vec<Content>) {
        let incarnation = self.nodes.get(&from).map_or(Boot(1), |node| node.server.incarnation());
        self.node(to).deliver(NodeId(from), incarnation, contents);
    }

    /// Tells all other nodes that their connections to this one are lost.
    pub fn close_connections(&mut self, id: u64) {
        let others = self.nodes.iter_mut().filter(|(other, _)| **other != id);
        others.for_each(|(_, node)| node.inbox.push(Event::Lost(NodeId(id))));
    }

    /// Loses all frames in this direction.
    pub fn cut(&mut self, from: u64, to: u64) {
        self.network.cut.insert((from, to));
    }

    /// Loses all frames from and to this node.
    pub fn isolate(&mut self, id: u64) {
        for other in self.nodes.keys().copied().filter(|other| *other != id) {
            self.network.cut.extend([(id, other), (other, id)]);
        }
    }

    /// Holds back all frames in this direction until [`Cluster::heal`].
    pub fn hold(&mut self, from: u64, to: u64) {
        self.network.holding.insert((from, to));
    }

    /// Restores the links that were cut or held, and delivers the frames that were held back.
    pub fn heal(&mut self) {
        self.network.cut.clear();
        self.network.holding.clear();
        for (to, event) in std::mem::take(&mut self.network.held) {
            self.tell(to, event);
        }
    }

    /// Lets the transport drop frames in this direction and report it.
    pub fn refuse_to_send(&mut self, from: u64, to: u64) {
        self.network.refusing.insert((from, to));
    }

    /// Ends [`Cluster::refuse_to_send`].
    pub fn send_again(&mut self, from: u64, to: u64) {
        self.network.refusing.remove(&(from, to));
    }

    /// Lets every frame arrive twice from now on.
    pub fn duplicate_frames(&mut self) {
        self.network.is_duplicating = true;
    }

    /// From now on, loses what one node sends to another on the lane of the log, as happens behind a
    /// frame that exceeds the MTU.
    pub fn block_log_lane(&mut self, from: u64, to: u64) {
        self.network.without_log_lane.insert((from, to));
    }

    /// From now on, loses the messages that this filter selects. It replaces the previous filter.
    pub fn lose(&mut self, is_lost: impl FnMut(&Content) -> bool + 'static) {
        self.network.is_lost = Some(Box::new(is_lost));
    }
}
