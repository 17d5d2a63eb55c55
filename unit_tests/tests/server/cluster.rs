//! A cluster of servers in virtual time, with a network that the test controls. Disks finish writes
//! at once, except on a server whose turns a test takes one by one.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use messages::{
    Boot, Content, Entry, Envelope, Forward, ForwardOutcome, ForwardReply, GroupId, Heartbeat,
    Level, LogIndex, LogTime, Membership, Message, NodeId, Operation, Round, Term,
};
use servers::group::api::{ANY_AGE, Batch, Outcome, Token};
use servers::group::apply::sessions::Sessions;
use servers::group::outbox::{Job, Parcel};
use servers::group::server::{Event, Server, Settings};
use servers::machine::{Applied, Chunks, StateMachine, Unreadable, one_chunk};
use servers::transport::Lane;
use states::{Config, HardState, Log, Micros, Replica, Role, Time, WallTime, WriteId};

/// The virtual time at the start, above zero so that a test can use earlier times.
const START_MILLIS: u64 = 10_000;

/// Records all commands. The reply to a command contains its number, the reply to a query the
/// number of commands so far. The command `alarm 500` is due 500 ms later; due alarms are removed,
/// two by each entry. The query `alarms` returns how many are left. The last field says whether it
/// was told that it has replaced another.
#[derive(Default)]
pub struct History(Vec<String>, BTreeSet<(LogTime, usize)>, pub Cell<bool>);

impl StateMachine for History {
    fn apply(&mut self, at: Applied, command: &[u8], reply: &mut Vec<u8>) {
        let text = String::from_utf8(command.to_vec()).unwrap();
        if let Some(millis) = text.strip_prefix("alarm ") {
            let due = at.time.0 + millis.parse::<u64>().unwrap() * 1_000;
            self.1.insert((LogTime(due), self.0.len()));
        }
        self.0.push(text);
        reply.extend_from_slice(command);
        reply.extend_from_slice(format!("#{}", self.0.len()).as_bytes());
    }

    fn query(&self, query: &[u8], reply: &mut Vec<u8>) {
        let count = if query == b"alarms" { self.1.len() } else { self.0.len() };
        reply.extend_from_slice(query);
        reply.extend_from_slice(format!("={count}").as_bytes());
    }

    fn advance(&mut self, at: Applied) {
        for _ in 0..2 {
            if self.next_due().is_some_and(|due| due <= at.time) {
                self.1.pop_first();
            }
        }
    }

    fn next_due(&self) -> Option<LogTime> {
        self.1.first().map(|(due, _)| *due)
    }

    fn is_due(&self, query: &[u8], now: LogTime) -> bool {
        query == b"alarms" && self.next_due().is_some_and(|due| due <= now)
    }

    fn fresh(&self) -> History {
        History::default()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        one_chunk(self.0.join("\n").into_bytes())
    }

    fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
        let text = std::str::from_utf8(chunk).map_err(|_| Unreadable("text"))?;
        self.0 = text.lines().map(str::to_owned).collect();
        Ok(())
    }

    fn on_installed(&self) {
        self.2.set(true);
    }

    fn digest(&self) -> u64 {
        self.0.len() as u64
    }
}

pub fn command(text: &str) -> Operation {
    Operation::Command(Bytes::copy_from_slice(text.as_bytes()))
}

pub fn query(text: &str) -> Operation {
    Operation::Query(Bytes::copy_from_slice(text.as_bytes()))
}

struct Node {
    server: Server<History>,
    running: bool,
    inbox: Vec<Event>,
    jobs: Vec<Job>,
    /// The content of its disk.
    hard_state: HardState,
    entries: Vec<Entry>,
    last_turn: (Vec<Parcel>, Vec<Job>),
}

pub struct Bench {
    first_level: Level,
    nodes: BTreeMap<u64, Node>,
    now: Time,
    settings: Settings,
    seed: u64,
    next_token: u64,
    outcomes: BTreeMap<Token, Vec<Outcome>>,
    cut: BTreeSet<(u64, u64)>,
    holding: BTreeSet<(u64, u64)>,
    held: Vec<(u64, Event)>,
    refusing: BTreeSet<(u64, u64)>,
    duplicating: bool,
    forwards_to_lose: usize,
    forwards: Vec<Forward>,
    forward_replies: Vec<(u64, ForwardOutcome)>,
    /// Number, offset and length of each part of an answer that was sent.
    reply_parts: Vec<(u64, u64, usize)>,
    /// How many more parts arrive; later ones are lost.
    parts_to_pass: usize,
    slow_disks: BTreeSet<u64>,
    /// Nodes that take no turns, but for which frames wait.
    busy: Vec<u64>,
}

impl Bench {
    /// Creates nodes 1 to `count`. Node 1 has the earliest election timeout.
    pub fn new(count: u64) -> Bench {
        Bench::with_settings(count, Settings::default())
    }

    /// Creates nodes 1 to `count` and lets node 1 be elected.
    pub fn elected(count: u64) -> Bench {
        let mut bench = Bench::new(count);
        bench.elect();
        bench
    }

    /// Like [`Bench::elected`], for a cluster that begins at the newest level.
    pub fn newest(count: u64) -> Bench {
        let mut bench = (0..)
            .map(|seed| Bench::seeded(count, Settings::default(), Level::NEWEST, seed))
            .find(Bench::one_first)
            .unwrap();
        bench.elect();
        bench
    }

    pub fn with_budget(count: u64, apply_budget: usize) -> Bench {
        let mut bench =
            Bench::with_settings(count, Settings { apply_budget, ..Settings::default() });
        bench.elect();
        bench
    }

    pub fn with_waiting_bytes(count: u64, waiting_bytes: usize) -> Bench {
        let mut bench =
            Bench::with_settings(count, Settings { waiting_bytes, ..Settings::default() });
        bench.elect();
        bench
    }

    /// Like [`Bench::elected`], with answers to other nodes in parts of this size.
    pub fn with_reply_part(count: u64, reply_part: usize) -> Bench {
        let mut bench = Bench::with_settings(count, Settings { reply_part, ..Settings::default() });
        bench.elect();
        bench
    }

    fn with_settings(count: u64, settings: Settings) -> Bench {
        (0..)
            .map(|seed| Bench::seeded(count, settings.clone(), Level::FIRST, seed))
            .find(Bench::one_first)
            .unwrap()
    }

    fn seeded(count: u64, settings: Settings, first_level: Level, seed: u64) -> Bench {
        let mut bench = Bench {
            first_level,
            nodes: BTreeMap::new(),
            now: Time(START_MILLIS * 1_000),
            settings,
            seed,
            next_token: 1,
            outcomes: BTreeMap::new(),
            cut: BTreeSet::new(),
            holding: BTreeSet::new(),
            held: Vec::new(),
            refusing: BTreeSet::new(),
            duplicating: false,
            forwards_to_lose: 0,
            forwards: Vec::new(),
            forward_replies: Vec::new(),
            reply_parts: Vec::new(),
            parts_to_pass: usize::MAX,
            slow_disks: BTreeSet::new(),
            busy: Vec::new(),
        };
        for id in 1..=count {
            let boot = Boot(1 << 32);
            let (hard_state, entries) = (HardState::default(), Vec::new());
            let server = bench.start(id, count, boot, hard_state, entries.clone());
            let node = Node {
                server,
                running: true,
                inbox: Vec::new(),
                jobs: Vec::new(),
                hard_state,
                entries,
                last_turn: Default::default(),
            };
            bench.nodes.insert(id, node);
        }
        bench
    }

    fn start(
        &self,
        id: u64,
        count: u64,
        boot: Boot,
        hard_state: HardState,
        entries: Vec<Entry>,
    ) -> Server<History> {
        let membership = Membership::of((1..=count).map(NodeId));
        let seed = self.seed * 100 + id + boot.0;
        let config = Config { first_level: self.first_level, ..Config::default() };
        let log = Log::recovered(entries);
        let replica =
            Replica::recovered(NodeId(id), membership, config, seed, hard_state, None, log);
        let mut settings = Settings { boot, ..self.settings.clone() };
        if settings.lineage.introduction().is_some() {
            settings.lineage.add(boot);
        }
        Server::new(
            settings,
            replica,
            (History::default(), Sessions::default()),
            0,
            self.now,
            self.wall(),
        )
    }

    /// Whether node 1's election timeout is well before the others'.
    fn one_first(&self) -> bool {
        let due = |id: &u64| self.nodes[id].server.deadline().unwrap();
        self.nodes.keys().skip(1).all(|other| due(&1) + Micros(20_000) < due(other))
    }

    fn elect(&mut self) {
        self.run_for(600);
        for node in self.nodes.values() {
            assert_eq!(node.server.leadership().leader, Some(NodeId(1)), "node 1 leads");
        }
        self.forwards.clear();
    }

    fn wall(&self) -> WallTime {
        WallTime(1_700_000_000_000_000 + self.now.0)
    }

    // Clients.

    pub fn submit(&mut self, at: u64, operations: Vec<Operation>) -> Token {
        let arrived = self.now;
        self.submit_batch(at, Batch { arrived, operations, stale: None })
    }

    pub fn submit_stale(&mut self, at: u64, operations: Vec<Operation>) -> Token {
        self.submit_aged(at, ANY_AGE, operations)
    }

    pub fn submit_aged(&mut self, at: u64, age: Micros, operations: Vec<Operation>) -> Token {
        let arrived = self.now;
        self.submit_batch(at, Batch { arrived, operations, stale: Some(age) })
    }

    pub fn submit_arrived(&mut self, at: u64, millis: u64, operations: Vec<Operation>) -> Token {
        let arrived = Time(millis * 1_000);
        self.submit_batch(at, Batch { arrived, operations, stale: None })
    }

    fn submit_batch(&mut self, at: u64, batch: Batch) -> Token {
        let token = Token(self.next_token);
        self.next_token += 1;
        self.nodes.get_mut(&at).unwrap().inbox.push(Event::batch(token, batch));
        token
    }

    pub fn outcome(&self, token: Token) -> Option<&Outcome> {
        self.outcomes.get(&token).and_then(|outcomes| outcomes.first())
    }

    pub fn replies_to(&self, token: Token) -> usize {
        self.outcomes.get(&token).map_or(0, Vec::len)
    }

    // Time, disks and servers.

    /// Lets `millis` milliseconds pass, and executes everything that happens in them.
    pub fn run_for(&mut self, millis: u64) {
        let end = self.now + Micros(millis * 1_000);
        loop {
            self.settle();
            let deadlines = self.nodes.values().filter(|node| node.running);
            let next = deadlines.filter_map(|node| node.server.deadline()).min();
            match next {
                Some(next) if next <= end => self.now = self.now.max(next),
                _ => break,
            }
        }
        self.now = end;
    }

    fn settle(&mut self) {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        for round in 0.. {
            assert!(round < 10_000, "the servers never come to rest");
            let mut quiet = true;
            for id in &ids {
                let node = &self.nodes[id];
                let due = node.server.deadline().is_some_and(|deadline| deadline <= self.now);
                let writes = !node.jobs.is_empty() && !self.slow_disks.contains(id);
                if node.running && (due || !node.inbox.is_empty() || writes) {
                    quiet = false;
                    self.turn(*id);
                    if !self.slow_disks.contains(id) {
                        self.complete_writes(*id);
                    }
                }
            }
            if quiet {
                return;
            }
        }
    }

    /// Executes a turn of one server, with everything that it has received.
    pub fn turn(&mut self, id: u64) {
        self.turn_with(id, |_| {});
    }

    /// Like [`Bench::turn`], with something that happens before entries are applied.
    pub fn turn_with(&mut self, id: u64, meanwhile: impl FnOnce(&Server<History>)) {
        let (now, wall) = (self.now, self.wall());
        let node = self.nodes.get_mut(&id).unwrap();
        let events = std::mem::take(&mut node.inbox);
        node.server.receive(now, wall, events);
        meanwhile(&node.server);
        node.server.apply();
        let outbox = node.server.outbox();
        let sends = outbox.sends.take();
        let jobs = std::mem::take(&mut outbox.jobs);
        let replies = std::mem::take(&mut outbox.replies);
        outbox.decisions.clear();
        node.last_turn = (sends.clone(), jobs.clone());
        node.jobs.extend(jobs);
        for (token, outcome) in replies {
            self.outcomes.entry(token).or_default().push(outcome);
        }
        for parcel in sends {
            self.send(id, parcel);
        }
    }

    /// From now on, the disks of these nodes, and no others, finish no write.
    pub fn slow_disks(&mut self, nodes: &[u64]) {
        self.slow_disks = nodes.iter().copied().collect();
    }

    /// The disk of a server finishes all its writes.
    pub fn complete_writes(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        let mut written: Option<WriteId> = None;
        let mut promises = Vec::new();
        for job in std::mem::take(&mut node.jobs) {
            if let Some(write) = job.write {
                node.hard_state = write.hard_state;
                if let Some(first) = write.entries.first() {
                    node.entries.truncate(first.position.index.0 as usize - 1);
                    node.entries.extend(write.entries);
                }
                written = Some(write.id);
            }
            promises.extend(job.promises);
        }
        node.inbox.extend(written.map(Event::Written));
        for parcel in promises {
            self.send(id, parcel);
        }
    }

    pub fn pass_time(&mut self, millis: u64) {
        self.now = self.now + Micros(millis * 1_000);
    }

    pub fn now_millis(&self) -> u64 {
        self.now.0 / 1_000
    }

    /// Lets time pass in which these nodes take no turn, but send their signs of life.
    pub fn busy_for(&mut self, millis: u64, ids: &[u64]) {
        self.nodes.iter_mut().for_each(|(id, node)| node.running &= !ids.contains(id));
        self.busy = ids.to_vec();
        for _ in 0..millis / 50 {
            for id in ids {
                let server = self.server(*id);
                let sign = Vec::from_iter(server.sign_of_life());
                for to in server.watchers() {
                    self.send(*id, (to, Lane::Control, sign.clone()));
                }
            }
            self.run_for(50);
        }
        self.busy.clear();
        self.nodes.iter_mut().for_each(|(id, node)| node.running |= ids.contains(id));
    }

    /// Kills the process of a node.
    pub fn stop(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.running = false;
        node.inbox.clear();
        node.jobs.clear();
    }

    /// Tells all other nodes that their connections to this one are lost.
    pub fn close_connections(&mut self, id: u64) {
        let others = self.nodes.iter_mut().filter(|(other, _)| **other != id);
        others.for_each(|(_, node)| node.inbox.push(Event::Lost(NodeId(id))));
    }

    /// Kills the process of a node and restarts it from its disk.
    pub fn restart(&mut self, id: u64) {
        self.restart_as(id, self.server(id).boot().next(17));
    }

    /// Empties the disk of a node, for its next start.
    pub fn erase(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        (node.hard_state, node.entries) = Default::default();
    }

    pub fn tell(&mut self, id: u64, event: Event) {
        self.nodes.get_mut(&id).unwrap().inbox.push(event);
    }

    pub fn restart_as(&mut self, id: u64, boot: Boot) {
        self.stop(id);
        let count = self.nodes.len() as u64;
        let node = &self.nodes[&id];
        let server = self.start(id, count, boot, node.hard_state, node.entries.clone());
        let node = self.nodes.get_mut(&id).unwrap();
        (node.server, node.running) = (server, true);
    }

    /// Restarts a node with this priority.
    pub fn restart_with_priority(&mut self, id: u64, priority: u64) {
        self.settings.priority = priority;
        self.restart(id);
        self.settings.priority = 0;
    }

    pub fn restart_with_version(&mut self, id: u64, version: u32) {
        self.settings.version = version;
        self.restart(id);
    }

    /// Lets nodes introduce themselves from their next start on.
    pub fn remember_starts(&mut self) {
        self.settings.lineage.add(Boot(1 << 32));
    }

    pub fn server(&self, id: u64) -> &Server<History> {
        &self.nodes[&id].server
    }

    pub fn server_mut(&mut self, id: u64) -> &mut Server<History> {
        &mut self.nodes.get_mut(&id).unwrap().server
    }

    /// The commands applied on a node.
    pub fn history(&self, id: u64) -> Vec<String> {
        self.server(id).machine().0.clone()
    }

    pub fn leader_among(&self, ids: &[u64]) -> Option<u64> {
        ids.iter().copied().find(|id| self.server(*id).leadership().role == Role::Leader)
    }

    /// The messages and writes of a server's last turn.
    pub fn last_turn(&self, id: u64) -> &(Vec<Parcel>, Vec<Job>) {
        &self.nodes[&id].last_turn
    }

    // The network.

    fn send(&mut self, from: u64, (to, _, mut envelopes): Parcel) {
        let to = to.0;
        for envelope in &envelopes {
            match &envelope.content {
                Content::Forward(forward) => self.forwards.push(forward.clone()),
                Content::ForwardReply(reply) => {
                    self.forward_replies.push((reply.number, reply.outcome.clone()));
                }
                Content::ForwardReplyPart(part) => {
                    self.reply_parts.push((part.number, part.offset, part.bytes.len()));
                }
                Content::Raft { .. }
                | Content::ForwardReplyAck(_)
                | Content::SnapshotPart(_)
                | Content::SnapshotPartReply(_)
                | Content::Introduction(_)
                | Content::Recognition(_)
                | Content::Offer(_)
                | Content::AskHeld
                | Content::Held(_)
                | Content::Kept(_)
                | Content::Health(_) => {}
            }
        }
        if self.refusing.contains(&(from, to)) {
            self.server_mut(from).not_sent(NodeId(to), &envelopes);
            return;
        }
        if self.forwards_to_lose > 0 {
            let before = envelopes.len();
            envelopes.retain(|envelope| !matches!(envelope.content, Content::Forward(_)));
            self.forwards_to_lose -= before - envelopes.len();
        }
        envelopes.retain(|envelope| {
            let is_part = matches!(envelope.content, Content::ForwardReplyPart(_));
            let passes = !is_part || self.parts_to_pass > 0;
            self.parts_to_pass = self.parts_to_pass.saturating_sub(usize::from(is_part));
            passes
        });
        if self.holding.contains(&(from, to)) {
            let boot = self.server(from).boot();
            self.held.push((to, Event::Envelopes { from: NodeId(from), boot, envelopes }));
        } else if !self.cut.contains(&(from, to)) {
            if self.duplicating {
                self.deliver(from, to, envelopes.clone());
            }
            self.deliver(from, to, envelopes);
        }
    }

    /// Delivers a frame to a server. The sender need not exist.
    pub fn deliver(&mut self, from: u64, to: u64, envelopes: Vec<Envelope>) {
        let boot = self.nodes.get(&from).map_or(Boot(1), |node| node.server.boot());
        self.deliver_of(boot, from, to, envelopes);
    }

    /// Delivers a frame of this boot of the sender.
    pub fn deliver_of(&mut self, boot: Boot, from: u64, to: u64, envelopes: Vec<Envelope>) {
        let is_busy = self.busy.contains(&to);
        let Some(node) = self.nodes.get_mut(&to).filter(|node| node.running || is_busy) else {
            return;
        };
        node.inbox.push(Event::Envelopes { from: NodeId(from), boot, envelopes });
    }

    pub fn deliver_forward(
        &mut self,
        from: u64,
        to: u64,
        number: u64,
        leader_term: Term,
        operations: Vec<Operation>,
    ) {
        let forward = Forward {
            number,
            leader_term,
            operations,
            first: number,
            takes_parts: false,
            batch: number,
            floor: 0,
            generation: LogIndex(0),
        };
        let content = Content::Forward(forward);
        self.deliver(from, to, vec![Envelope { group: GroupId(0), content }]);
    }

    /// Delivers a heartbeat of a sender that leads this term.
    pub fn deliver_heartbeat(&mut self, from: u64, to: u64, term: Term) {
        let heartbeat = Heartbeat::new(Round(1), LogIndex(0));
        let content = Content::Raft { term, message: Message::Heartbeat(heartbeat) };
        self.deliver(from, to, vec![Envelope { group: GroupId(0), content }]);
    }

    pub fn deliver_reply(&mut self, from: u64, to: u64, number: u64, outcome: ForwardOutcome) {
        let content = Content::ForwardReply(ForwardReply { number, outcome });
        self.deliver(from, to, vec![Envelope { group: GroupId(0), content }]);
    }

    /// Loses all frames in this direction.
    pub fn cut(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    /// Holds back all frames in this direction until [`Bench::heal`].
    pub fn hold(&mut self, from: u64, to: u64) {
        self.holding.insert((from, to));
    }

    pub fn isolate(&mut self, id: u64) {
        for other in self.nodes.keys().copied().filter(|other| *other != id) {
            self.cut.extend([(id, other), (other, id)]);
        }
    }

    /// Lets all frames pass again and delivers those that were held back.
    pub fn heal(&mut self) {
        self.cut.clear();
        self.holding.clear();
        for (to, event) in std::mem::take(&mut self.held) {
            self.nodes.get_mut(&to).unwrap().inbox.push(event);
        }
    }

    /// Lets the transport drop frames in this direction and report it.
    pub fn refuse_to_send(&mut self, from: u64, to: u64) {
        self.refusing.insert((from, to));
    }

    pub fn send_again(&mut self, from: u64, to: u64) {
        self.refusing.remove(&(from, to));
    }

    /// Lets every frame arrive twice from now on.
    pub fn duplicate_frames(&mut self) {
        self.duplicating = true;
    }

    pub fn lose_next_forward(&mut self) {
        self.forwards_to_lose = 1;
    }

    pub fn lose_forwards(&mut self) {
        self.forwards_to_lose = usize::MAX;
    }

    /// Lets this number of parts of long answers arrive, and loses all later ones.
    pub fn pass_reply_parts(&mut self, count: usize) {
        self.parts_to_pass = count;
    }

    /// Number, offset and length of each part of an answer that was sent.
    pub fn reply_parts(&self) -> &[(u64, u64, usize)] {
        &self.reply_parts
    }

    /// Number of batches forwarded since the election, copies included.
    pub fn forwards_sent(&self) -> usize {
        self.forwards.len()
    }

    pub fn forwards(&self) -> Vec<Forward> {
        self.forwards.clone()
    }

    pub fn last_forward(&self) -> (Forward, u64) {
        let forward = self.forwards.last().expect("a copy was handed out").clone();
        let number = forward.number;
        (forward, number)
    }

    /// The replies to forwarded batches.
    pub fn forward_replies(&self) -> Vec<(u64, ForwardOutcome)> {
        self.forward_replies.clone()
    }
}
