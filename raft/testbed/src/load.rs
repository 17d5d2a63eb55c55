//! Clients that send random commands, all recorded in a [`History`]. Must never send a command
//! twice: refused and lost commands are counted, and new ones are generated.
//!
//! Each client is a thread with one connection at a time, over which it sends pipelines of random
//! commands. It goes to the next node after a refusal, an unknown outcome or a lost connection, and
//! now and then without a reason, so that a node that was deposed while it was paused is also
//! asked. One more thread checks the operations on keys that all clients have finished with, so
//! that a load can run for long without filling the history.

mod commands;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::bail;
use client::Reply;
use linearizability::kv::{Bytes, Command};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::cluster::Cluster;
use crate::history::{CommandOutcome, Connection, History, Session, lock_ignoring_poison};

pub use commands::{Keys, Mix};

/// Time to wait before another attempt: after a failed connection, or while nothing may be sent.
const PAUSE: Duration = Duration::from_millis(10);
/// Time between two checks of the nodes while waiting for writes.
const ROUND: Duration = Duration::from_millis(200);
/// One in this many pipelines is the last over its connection, even if all went well.
const STAY: u32 = 50;
/// When the history is half full, clients slow down so that the remaining space would last about
/// this long at the present rate.
const LAST_HALF: Duration = Duration::from_secs(60);

/// Generates the name and arguments of any command. The parameter is a function that generates a
/// random number below its argument.
pub type AnyCommand = fn(&mut dyn FnMut(usize) -> usize) -> Vec<Bytes>;

/// What the clients of a load do.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Number of clients.
    pub clients: usize,
    /// Maximum number of commands in one pipeline.
    pub pipeline: usize,
    /// The commands to choose from.
    pub mix: Mix,
    /// The keys that commands use.
    pub keys: Keys,
    /// Maximum number of operations per second, of all clients together.
    pub rate: Option<u64>,
    /// Number of acknowledged writes after which clients send nothing more.
    pub goal: Option<u64>,
    /// Whether each client numbers its commands in a session, so that no outcome stays unknown.
    /// Such clients send single commands, and ignore `rate`, `padding` and `most`.
    pub sessions: bool,
    /// Generates commands of any kind instead of those of `mix`. Each client then stays at one
    /// node.
    pub any: Option<AnyCommand>,
    /// Number of bytes to which values are padded when they are sent; see
    /// [`Connection::with_padding`].
    pub padding: usize,
    /// Maximum number of operations in the history. When it is half full, clients slow down more
    /// and more.
    pub most: usize,
    /// Maximum time to wait for a reply. Must be longer than the nodes' client time-out.
    #[doc(alias = "timeout")]
    pub patience: Duration,
    /// Seed of the random commands. Their effects differ from run to run.
    pub seed: u64,
}

impl Plan {
    /// Creates a plan for two clients that send single commands as fast as possible, always to the
    /// same `groups` groups of keys.
    pub fn new(mix: Mix, prefix: &str, groups: usize) -> Plan {
        Plan {
            clients: 2,
            pipeline: 1,
            mix,
            keys: Keys { prefix: prefix.to_owned(), groups, fresh_after: u64::MAX },
            rate: None,
            goal: None,
            sessions: false,
            any: None,
            padding: 0,
            most: usize::MAX,
            patience: Duration::from_secs(10),
            seed: 1,
        }
    }
}

/// Clients that run until [`stop`](Load::stop) is called, or this is dropped.
#[derive(Debug)]
pub struct Load {
    shared: Arc<LoadState>,
    threads: Vec<JoinHandle<()>>,
}

/// The results of a load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Time since the clients were started.
    pub time: Duration,
    /// Number of operations by outcome: `ok`, the first word of an error, `no answer` (sent, but
    /// the connection broke or no reply came in time), `not sent`, or `not applied` (in sessions).
    /// With sessions, also the counts of [`Session::end`].
    pub outcomes: BTreeMap<String, u64>,
    /// Number of acknowledged writes.
    pub acknowledged: u64,
    /// Longest time without an acknowledged write, including the time before the first and after
    /// the last.
    pub longest_gap: Duration,
    /// Whether clients have slowed down because the history is more than half full.
    pub slowed: bool,
}

#[derive(Debug)]
struct LoadState {
    history: Arc<History>,
    addresses: Vec<String>,
    plan: Plan,
    start: Instant,
    stopping: AtomicBool,
    /// Number of operations generated so far.
    drawn: AtomicU64,
    /// The generation of keys that each client uses.
    generations: Vec<AtomicU64>,
    slowed: AtomicBool,
    mix: Mutex<Mix>,
    tally: Mutex<Tally>,
    /// Notified when a write is acknowledged.
    advanced: Condvar,
}

#[derive(Debug)]
struct Tally {
    outcomes: BTreeMap<String, u64>,
    acknowledged: u64,
    /// Number of operations whose outcome is not known yet.
    under_way: u64,
    last_acknowledged: Instant,
    longest_gap: Duration,
}

impl Tally {
    fn count(&mut self, word: &str) {
        match self.outcomes.get_mut(word) {
            Some(count) => *count += 1,
            None => drop(self.outcomes.insert(word.to_owned(), 1)),
        }
    }

    fn acknowledge(&mut self) {
        self.acknowledged += 1;
        self.longest_gap = self.longest_gap.max(self.last_acknowledged.elapsed());
        self.last_acknowledged = Instant::now();
    }
}

impl Load {
    /// Starts the clients, which begin at different nodes.
    ///
    /// # Panics
    /// If there are no addresses, clients or keys, or if the system has no thread left.
    pub fn start(history: &Arc<History>, addresses: Vec<String>, plan: impl Into<Plan>) -> Load {
        let plan: Plan = plan.into();
        assert!(!addresses.is_empty() && plan.clients > 0 && plan.pipeline > 0, "{plan:?}");
        assert!(plan.keys.groups > 0 && plan.keys.fresh_after > 0, "{plan:?}");
        let shared = Arc::new(LoadState::new(history, addresses, plan));
        let threads = (0..shared.plan.clients).map(|number| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || Worker::new(&shared, number).work())
        });
        let mut threads: Vec<JoinHandle<()>> = threads.collect();
        let checker = Arc::clone(&shared);
        threads.push(thread::spawn(move || checker.settle()));
        Load { shared, threads }
    }

    /// Returns the results so far.
    pub fn report(&self) -> Report {
        let tally = self.shared.tally();
        Report {
            time: self.shared.start.elapsed(),
            outcomes: tally.outcomes.clone(),
            acknowledged: tally.acknowledged,
            longest_gap: tally.longest_gap.max(tally.last_acknowledged.elapsed()),
            slowed: self.shared.slowed.load(Ordering::Relaxed),
        }
    }

    /// Changes the commands that clients choose from now on. Has no effect on clients with
    /// sessions.
    pub fn set_mix(&self, mix: Mix) {
        *lock_ignoring_poison(&self.shared.mix) = mix;
    }

    /// Waits until this number of writes has been acknowledged.
    ///
    /// # Errors
    /// If a node has ended by itself, or if no write was acknowledged for as long as
    /// [`Cluster::patience`].
    pub fn wait_for(&self, writes: u64, cluster: &mut Cluster) -> anyhow::Result<()> {
        let mut tally = self.shared.tally();
        while tally.acknowledged < writes {
            let waited = self.shared.advanced.wait_timeout(tally, ROUND);
            tally = waited.unwrap_or_else(PoisonError::into_inner).0;
            let timeout = cluster.patience;
            if tally.last_acknowledged.elapsed() > timeout {
                let (writes, outcomes) = (tally.acknowledged, &tally.outcomes);
                bail!("no write acknowledged for {timeout:?}, after {writes}: {outcomes:?}");
            }
            cluster.check()?;
        }
        Ok(())
    }

    /// Stops the clients and waits for them. Returns the results at the time of the call, but with
    /// the outcomes of the operations that were still under way.
    pub fn stop(mut self) -> Report {
        let mut report = self.report();
        self.end();
        report.outcomes = self.shared.tally().outcomes.clone();
        report
    }

    fn end(&mut self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            // An error means that the thread has panicked, which it has already reported.
            let _ = thread.join();
        }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.end();
    }
}

impl LoadState {
    fn new(history: &Arc<History>, addresses: Vec<String>, plan: Plan) -> LoadState {
        let start = Instant::now();
        let tally = Tally {
            outcomes: BTreeMap::new(),
            acknowledged: 0,
            under_way: 0,
            last_acknowledged: start,
            longest_gap: Duration::ZERO,
        };
        LoadState {
            history: Arc::clone(history),
            addresses,
            start,
            stopping: AtomicBool::new(false),
            drawn: AtomicU64::new(0),
            generations: (0..plan.clients).map(|_| AtomicU64::new(0)).collect(),
            slowed: AtomicBool::new(false),
            mix: Mutex::new(plan.mix),
            tally: Mutex::new(tally),
            advanced: Condvar::new(),
            plan,
        }
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        lock_ignoring_poison(&self.tally)
    }

    /// Counts operations as under way if the goal leaves room for them. Returns whether it does.
    fn begin(&self, operations: usize) -> bool {
        let mut tally = self.tally();
        let begun = tally.acknowledged + tally.under_way + operations as u64;
        let may = self.plan.goal.is_none_or(|goal| begun <= goal);
        tally.under_way += if may { operations as u64 } else { 0 };
        may
    }

    fn stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Ends an operation. It leaves those under way and joins those acknowledged under one lock:
    /// in between, the goal would seem to have room for another.
    fn count(&self, command: &Command, outcome: &CommandOutcome) {
        let mut tally = self.tally();
        tally.under_way -= 1;
        match outcome {
            CommandOutcome::Answered(Reply::Error(text))
            | CommandOutcome::Refused(text)
            | CommandOutcome::Unknown(text) => tally.count(word(text)),
            CommandOutcome::Answered(_) => {
                tally.count("ok");
                if command.is_write() {
                    tally.acknowledge();
                    self.advanced.notify_all();
                }
            }
        }
    }

    /// Counts operations as generated. Returns the time that they should take, so that all clients
    /// together keep to the permitted rate.
    fn pause_after(&self, operations: usize) -> Duration {
        let Plan { clients, rate, most, .. } = self.plan;
        self.drawn.fetch_add(operations as u64, Ordering::Relaxed);
        let kept = self.history.len();
        let slowly = (kept * 2 > most).then(|| {
            self.slowed.store(true, Ordering::Relaxed);
            most.saturating_sub(kept) as f64 / LAST_HALF.as_secs_f64()
        });
        let rate = rate.map(|rate| rate as f64).into_iter().chain(slowly).reduce(f64::min);
        let pause = rate.map_or(0.0, |rate| (clients * operations) as f64 / rate.max(1e-6));
        Duration::try_from_secs_f64(pause).unwrap_or(Duration::MAX)
    }

    /// Checks each generation of keys that all clients have finished with, until the load is
    /// stopped.
    fn settle(&self) {
        let mut next = 0;
        while !self.stopping() {
            let used = self.generations.iter().map(|used| used.load(Ordering::SeqCst)).min();
            while next < used.unwrap_or(0) && !self.stopping() {
                let prefix = self.plan.keys.generation(next).into_bytes();
                self.look_back(&prefix);
                self.history.check_and_prune(&prefix);
                next += 1;
            }
            thread::sleep(PAUSE);
        }
    }

    /// Reads all keys with this prefix for the last time, so that the checker notices a write that
    /// was lost.
    fn look_back(&self, prefix: &[u8]) {
        let reads: Vec<Command> = self.history.keys(prefix).into_iter().map(Command::Get).collect();
        for address in self.addresses.iter().cycle().take_while(|_| !self.stopping()) {
            if let Ok(node) = Connection::open(&self.history, address, self.plan.patience)
                && node
                    .with_padding(self.plan.padding)
                    .pipeline(&reads)
                    .0
                    .iter()
                    .all(CommandOutcome::is_answer)
            {
                return;
            }
            thread::sleep(PAUSE);
        }
    }
}

/// Returns the name under which an outcome is counted: the first word of an error, or the whole
/// text if there was no reply.
fn word(text: &str) -> &str {
    match text {
        "no answer" | "not sent" | "not applied" => text,
        _ => text.split(' ').next().unwrap_or_default(),
    }
}

/// A client of the load.
struct Worker<'a> {
    shared: &'a LoadState,
    number: usize,
    random: StdRng,
    /// Index of the next node, modulo the number of nodes.
    turn: usize,
    connection: Option<Connection>,
    drawer: commands::CommandGenerator,
}

impl Worker<'_> {
    fn new(shared: &LoadState, number: usize) -> Worker<'_> {
        let seed = shared.plan.seed.wrapping_add(number as u64);
        Worker {
            shared,
            number,
            random: StdRng::seed_from_u64(seed),
            turn: number,
            connection: None,
            drawer: commands::CommandGenerator::new(number),
        }
    }

    fn work(self) {
        match self.shared.plan {
            Plan { any: Some(draw), .. } => self.work_with(draw),
            Plan { sessions: true, .. } => self.work_in_session(),
            _ => self.work_in_pipelines(),
        }
    }

    /// Sends commands of any kind to one node, whatever their outcomes.
    fn work_with(mut self, draw: AnyCommand) {
        while !self.shared.stopping() {
            self.turn = self.number;
            let Some(mut connection) = self.connection.take().or_else(|| self.connect()) else {
                thread::sleep(PAUSE);
                continue;
            };
            let words = draw(&mut |limit| self.random.random_range(0..limit));
            if connection.call(&words).is_ok() {
                self.shared.tally().count("ok");
                self.connection = Some(connection);
            }
        }
    }

    fn work_in_session(mut self) {
        let LoadState { history, addresses, plan, stopping, .. } = self.shared;
        let mut session = Session::new(history, addresses, plan.patience, stopping);
        while !self.shared.stopping() {
            if !self.shared.begin(1) {
                thread::sleep(PAUSE);
                continue;
            }
            let command = self.drawer.next_command(&mut self.random, plan.mix, &plan.keys, 0);
            self.shared.count(&command, &session.send(&command));
        }
        let counts = session.end();
        let mut tally = self.shared.tally();
        for (word, count) in counts {
            *tally.outcomes.entry(word).or_default() += count;
        }
    }

    fn work_in_pipelines(mut self) {
        let (mut due, nodes) = (Instant::now(), self.shared.addresses.len());
        while !self.shared.stopping() {
            let open = self.connection.take();
            let open = open.or_else(|| (0..nodes).find_map(|_| self.connect()));
            let Some(mut connection) = open else {
                thread::sleep(PAUSE);
                continue;
            };
            let plan = &self.shared.plan;
            let operations = self.random.random_range(1..=plan.pipeline);
            if !self.shared.begin(operations) {
                self.connection = Some(connection);
                thread::sleep(PAUSE);
                continue;
            }
            let generation = self.shared.drawn.load(Ordering::Relaxed) / plan.keys.fresh_after;
            // Never decreases: the client no longer uses the keys of earlier generations.
            self.shared.generations[self.number].store(generation, Ordering::SeqCst);
            let mix = *lock_ignoring_poison(&self.shared.mix);
            let commands: Vec<Command> = (0..operations)
                .map(|_| self.drawer.next_command(&mut self.random, mix, &plan.keys, generation))
                .collect();
            due = due.max(Instant::now()) + self.shared.pause_after(operations);
            let (outcomes, result) = connection.pipeline(&commands);
            for (command, outcome) in commands.iter().zip(&outcomes) {
                self.shared.count(command, outcome);
            }
            let content = outcomes.iter().all(CommandOutcome::is_answer);
            if result.is_ok() && content && self.random.random_range(0..STAY) > 0 {
                self.connection = Some(connection);
            } else {
                self.turn += 1;
            }
            self.wait_until(due);
        }
    }

    fn connect(&mut self) -> Option<Connection> {
        let LoadState { history, addresses, plan, .. } = self.shared;
        let address = &addresses[self.turn % addresses.len()];
        let connection = Connection::open(history, address, plan.patience);
        let connection = connection.inspect_err(|_| self.turn += 1).ok()?;
        Some(connection.with_padding(plan.padding))
    }

    fn wait_until(&self, due: Instant) {
        while !self.shared.stopping() {
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            thread::sleep(left.min(PAUSE));
        }
    }
}

impl fmt::Display for Report {
    /// Writes for example `ok 4711 · CLUSTERDOWN 12 · no answer 3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ok, others): (Vec<_>, Vec<_>) =
            self.outcomes.iter().partition(|(word, _)| *word == "ok");
        let outcomes = ok.iter().chain(&others).map(|(word, count)| format!("{word} {count}"));
        f.write_str(&outcomes.collect::<Vec<_>>().join(" · "))
    }
}

#[cfg(test)]
mod tests;
