//! The test bed's cluster as tests use it: errors panic, and a failed test prints the end of each
//! node's log. It has the current [`Shape`].

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::ops::{Deref, DerefMut, Range};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use client::{Client, Reply};
use testbed::{Builder, view};

use super::application::{self, data_address, is_embedded};
use super::shape::{Additions, Shape, Variables, log_in_as_user};
use super::{TIMEOUT, program, raft};

/// The timing of every cluster that asks for no other: a busy machine causes no election.
pub const CALM: [(&str, &str); 2] = [("RAFT_HEARTBEAT", "100ms"), ("RAFT_ELECTION", "1s")];

/// Returns the pause between two checks of a condition that has been awaited since `start`. It grows,
/// so that long waits leave the cores to other tests.
fn poll_interval(start: Instant) -> Duration {
    (start.elapsed() / 25).clamp(Duration::from_millis(10), Duration::from_millis(250))
}

/// A cluster whose nodes are numbered from 1.
pub struct Cluster {
    cluster: testbed::Cluster,
    /// For each node, the number of log lines that [`Cluster::log_where`] has gone through.
    seen: Vec<usize>,
    /// The nodes that the shape needs beyond those that the test has asked for. They start and are
    /// killed together with the test's nodes, and [`Cluster::all`] leaves them out.
    extra: Range<usize>,
    /// The settings that all nodes were created with.
    shared_settings: Variables,
    /// Set once all nodes have been started.
    additions: Option<Additions>,
}

/// A node's reply to `INFO`.
pub struct Info(view::Info);

/// Returns a builder for a cluster that runs the program under test, with [`CALM`] timing unless
/// the settings say otherwise.
pub fn builder(nodes: usize, settings: &[(&'static str, &'static str)]) -> Builder {
    Builder::new(nodes as u16)
        .program(Path::new(&program()))
        .timeout(TIMEOUT)
        .settings(&CALM)
        .settings(settings)
}

impl Cluster {
    /// Creates a cluster without starting its nodes.
    pub fn bootstrap(nodes: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
        Cluster::create(&builder(nodes, settings))
    }

    /// Creates a cluster from a builder, without starting its nodes.
    pub fn create(builder: &Builder) -> Cluster {
        let (shape, wanted) = (Shape::current(), builder.size());
        let builder = match shape {
            Shape::Witness => builder.clone().resize(wanted.max(3)).witness(true),
            Shape::Plain | Shape::Standby | Shape::Secure => builder.clone(),
        };
        let mut cluster = builder.create().unwrap_or_else(|error| panic!("{error:#}"));
        let shared_settings = Vec::from_iter(cluster.nodes[0].settings.clone());
        for node in &mut cluster.nodes {
            for (variable, value) in shape.node_variables(&node.name) {
                node.settings.entry(variable).or_insert(value);
            }
        }
        application::adopt(&mut cluster);
        let size = cluster.nodes.len();
        let extra = usize::from(wanted) + 1..size + 1;
        Cluster { seen: vec![0; size], cluster, extra, shared_settings, additions: None }
    }

    /// Creates a cluster, starts all nodes, and waits for a leader and for the entries that the nodes
    /// write by themselves.
    pub fn start_new(nodes: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
        let mut cluster = Cluster::bootstrap(nodes, settings);
        cluster.start_all();
        cluster.await_memory_reports();
        cluster
    }

    /// Waits until the log has the memory of every data node, which large requests need.
    pub fn await_memory_reports(&self) {
        await_some("the memory of all nodes in the log", || {
            let info = self.info(self.leader());
            (is_embedded() || info.number("raft_memory_untold") == 0).then_some(())
        });
    }

    /// Returns the nodes that the test has asked for. A witness is the last of the initial ones.
    pub fn all(&self) -> Vec<usize> {
        (1..=self.nodes.len()).filter(|node| !self.extra.contains(node)).collect()
    }

    /// Returns those of [`Cluster::all`] that hold the data.
    pub fn data_nodes(&self) -> Vec<usize> {
        self.all().into_iter().filter(|node| !self.is_witness(*node)).collect()
    }

    pub fn is_witness(&self, node: usize) -> bool {
        self.nodes[node - 1].is_witness()
    }

    /// Returns the leader, a follower that holds the data, and the third node of a cluster of three.
    pub fn roles(&self) -> [usize; 3] {
        let leader = self.leader();
        let [follower, third] = self.others(leader)[..] else { panic!("not three nodes") };
        [leader, follower, third]
    }

    pub fn others(&self, node: usize) -> Vec<usize> {
        self.all().into_iter().filter(|other| *other != node).collect()
    }

    /// Returns the nodes that run and are not paused.
    fn awake(&self) -> Vec<usize> {
        self.nodes.iter().filter(|node| node.is_awake()).map(|node| node.number).collect()
    }

    /// Sets an environment variable of one node, from its next start on.
    pub fn set(&mut self, node: usize, variable: &'static str, value: impl Into<OsString>) {
        self.node(node).settings.insert(variable, value.into());
    }

    /// Returns a node's address for clients, `HOST:PORT`.
    pub fn address(&self, node: usize) -> String {
        self.nodes[node - 1].address.clone()
    }

    /// Returns where a node takes reads and writes, which differs for an application. A witness takes
    /// none, so its clients go to a running data node, and prefer a follower.
    pub fn data_address(&self, node: usize) -> String {
        if !self.is_witness(node) {
            return data_address(&self.address(node));
        }
        let awake = self.awake().into_iter().filter(|other| !self.is_witness(*other));
        let serving = awake.min_by_key(|other| self.info(*other).leader() == Some(*other));
        data_address(&self.address(serving.unwrap_or(node)))
    }

    /// Returns a node's address for other nodes, `HOST:PORT`.
    pub fn peer_address(&self, node: usize) -> String {
        self.cluster.peer_address(node).to_string()
    }

    /// Starts a node and waits until it is ready.
    pub fn start(&mut self, node: usize) {
        self.start_node(node).expect("the node starts");
        self.log_where(node, |line| line.contains(" ready: "));
        if !self.extra.is_empty() && !self.extra.contains(&node) {
            self.start_extra_nodes();
        }
        if self.additions.is_none() && self.awake().len() == self.nodes.len() {
            let voters = self.nodes.iter().map(|node| (node.name.clone(), node.address.clone()));
            let voters = Vec::from_iter(voters);
            self.additions = Some(Shape::current().complete(&voters, &self.shared_settings));
        }
    }

    /// Starts the witness of a small cluster. If the test has only one node, it expects that one to
    /// lead, so the second data node starts after the election.
    fn start_extra_nodes(&mut self) {
        let (second, witness) = (2, 3);
        let has_one_node = self.extra.contains(&second);
        if has_one_node {
            self.cluster.kill_at_once(&[second]).expect("it can be killed");
        }
        if self.node(witness).pid().is_none() {
            self.start(witness);
        }
        if has_one_node {
            await_some("node 1 as the leader", || {
                let log = self.log(1).into_iter().rev();
                let mut this_run = log.take_while(|line| !line.contains(" starts with term "));
                this_run.find(|line| line.contains(" leader in term "))
            });
            self.start(second);
        }
    }

    /// Starts a new node with the settings of the first, as [`testbed::Cluster::join`] does.
    pub fn join(&mut self) -> Result<usize, String> {
        let own = Shape::current().node_variables(&(self.nodes.len() + 1).to_string());
        let of_first = self.node(1).settings.clone();
        self.node(1).settings.extend(own);
        let joined = self.cluster.join().map_err(|error| format!("{error:#}"));
        self.node(1).settings = of_first;
        self.seen.push(0);
        joined
    }

    /// Starts all nodes that do not run.
    pub fn start_all(&mut self) {
        for node in self.all() {
            if self.node(node).pid().is_none() {
                self.start(node);
            }
        }
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&mut self, node: usize) {
        self.kill_at_once(&[node]);
    }

    /// Sends SIGKILL to several nodes, as nearly at the same moment as possible.
    pub fn kill_at_once(&mut self, nodes: &[usize]) {
        let survives = |node: &usize| !nodes.contains(node) && self.nodes[node - 1].pid().is_some();
        let mut victims = nodes.to_vec();
        if !self.all().iter().any(survives) {
            victims.extend(self.extra.clone());
        }
        self.cluster.kill_at_once(&victims).expect("the nodes can be killed");
    }

    /// Sends SIGKILL to all running nodes.
    pub fn kill_all(&mut self) {
        self.kill_at_once(&self.all());
    }

    /// Sends a signal to a node.
    pub fn signal(&mut self, node: usize, signal: rustix::process::Signal) {
        self.node(node).signal(signal).expect("a child").expect("it runs");
    }

    /// Waits until a node has ended. Returns its exit code, `None` if a signal ended it.
    pub fn exit_code(&mut self, node: usize) -> Option<i32> {
        self.node(node).wait(TIMEOUT).expect("a child").expect("it ends").code()
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&mut self, node: usize) {
        self.node(node).pause().expect("it can be paused");
    }

    /// Resumes a paused node with SIGCONT.
    pub fn resume(&mut self, node: usize) {
        self.node(node).resume().expect("it can be resumed");
    }

    /// Returns all lines that a node has logged so far, those of earlier runs included.
    pub fn log(&self, node: usize) -> Vec<String> {
        self.nodes[node - 1].log_lines()
    }

    /// Waits until a node logs a line that `accepts` accepts, and returns it. Starts after the line
    /// that the previous call for this node returned.
    pub fn log_where(&mut self, node: usize, accepts: impl Fn(&str) -> bool) -> String {
        let start = Instant::now();
        loop {
            let ended = self.node(node).take_exit_description();
            let log = self.log(node);
            if let Some(at) = log.iter().skip(self.seen[node - 1]).position(|line| accepts(line)) {
                self.seen[node - 1] += at + 1;
                return log[self.seen[node - 1] - 1].clone();
            }
            assert_eq!(ended, None);
            let log = log.join("\n");
            assert!(start.elapsed() < TIMEOUT, "node {node} never logs the expected line:\n{log}");
            thread::sleep(poll_interval(start));
        }
    }

    /// Opens a connection for reads and writes, to the node's [`Cluster::data_address`].
    pub fn client(&self, node: usize) -> Client {
        log_in_as_user(Client::connect(&self.data_address(node), TIMEOUT).expect("it listens"))
    }

    /// Opens a connection to the node itself, even if it is a witness.
    pub fn admin(&self, node: usize) -> Client {
        Client::connect(&data_address(&self.address(node)), TIMEOUT).expect("it listens")
    }

    /// Returns a node's `INFO`.
    pub fn info(&self, node: usize) -> Info {
        Info::ask(&mut self.admin(node))
    }

    /// Returns a node's `RAFT.STATUS`.
    pub fn status(&self, node: usize) -> serde_json::Value {
        let reply = self.admin(node).call(&["RAFT.STATUS"]).expect("an answer");
        serde_json::from_slice(&bytes(reply)).expect("JSON")
    }

    /// Waits until a node's log files contain `text` this many times.
    pub fn await_written(&self, node: usize, text: &str, count: usize) {
        await_some("the entries in the log", || {
            let files =
                self.data_directory(node).read_dir().ok()?.flatten().map(|file| file.path());
            let segments = files.filter(|path| path.extension() == Some("log".as_ref()));
            let log = Vec::from_iter(segments.flat_map(std::fs::read)).concat();
            (memchr::memmem::find_iter(&log, text).count() == count).then_some(())
        });
    }

    /// Waits for a leader that a majority of all nodes agrees on, the leader included.
    pub fn leader(&self) -> usize {
        self.leader_after(0).0
    }

    /// Waits for a leader of a term after `term` that a majority of all nodes agrees on. Returns
    /// the leader and its term.
    pub fn leader_after(&self, term: u64) -> (usize, u64) {
        await_some("a leader", || {
            let mut views = BTreeMap::new();
            for node in self.awake() {
                let info = self.info(node);
                let view = (info.leader()?, info.number("raft_term"));
                *views.entry(view).or_insert(0) += 1;
            }
            let majority = self.nodes.len() / 2 + 1;
            let known = |((leader, of_term), count): &((usize, u64), usize)| {
                *count >= majority && *of_term > term && self.awake().contains(leader)
            };
            views.into_iter().find(known).map(|(view, _)| view)
        })
    }

    /// Sends a command to a node, as [`ask`] does.
    pub fn ask(&self, node: usize, words: &[&str]) -> Reply {
        ask(&mut self.client(node), words)
    }

    /// Waits until all nodes that are awake have the whole log of the leader on disk and applied.
    /// Returns its last index.
    pub fn caught_up(&self) -> u64 {
        await_some("all nodes up to date", || {
            let (leader, _) = self.leader_after(0);
            let last = self.info(leader).number("raft_last_index");
            let awake = self.awake();
            let applied = |node: &usize| {
                let info = self.info(*node);
                info.number("raft_applied_index") == last
                    && info.number("raft_last_index") == last
                    && info.leader() == Some(leader)
            };
            let names: BTreeSet<String> = awake.iter().map(usize::to_string).collect();
            let status = self.status(leader);
            let rows = status["members"].as_array()?.iter();
            let matched = rows
                .filter(|row| row["name"].as_str().is_some_and(|name| names.contains(name)))
                .all(|row| row["match"] == last);
            (matched && awake.iter().all(applied)).then_some(last)
        })
    }

    /// Returns the log of a node that does not run, one line per entry, such as `5@3  SET a 1`.
    pub fn entries(&self, node: usize) -> Vec<String> {
        let output =
            raft().arg("inspect").arg(self.data_directory(node)).output().expect("it runs");
        let text = String::from_utf8(output.stdout).expect("text");
        assert!(output.status.success(), "node {node}: {text}");
        text.lines().filter(|line| index_of(line).is_some()).map(str::to_owned).collect()
    }

    /// Waits until all nodes are up to date, kills them, and returns the log of each data node up to
    /// that point. The logs may differ after it, since a leader also appends entries of its own.
    pub fn converged_logs(&mut self) -> Vec<Vec<String>> {
        let last = self.caught_up();
        self.kill_all();
        let log_of = |node| self.entries(node).into_iter().filter(|it| index_of(it) <= Some(last));
        self.data_nodes().into_iter().map(|node| log_of(node).collect()).collect()
    }
}

impl Deref for Cluster {
    type Target = testbed::Cluster;

    fn deref(&self) -> &testbed::Cluster {
        &self.cluster
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut testbed::Cluster {
        &mut self.cluster
    }
}

/// Prints the end of each node's log if the test has failed.
impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            for node in 1..=self.nodes.len() {
                let log = self.log(node);
                eprintln!("node {node}:\n{}", log[log.len().saturating_sub(40)..].join("\n"));
            }
        }
    }
}

impl Info {
    /// Sends `INFO all` over a connection.
    pub fn ask(client: &mut Client) -> Info {
        Info(view::Info::ask(client, "all").expect("an answer").expect("fields"))
    }

    /// Returns a field as text. Panics if there is no such field.
    pub fn text(&self, field: &str) -> &str {
        self.0.text(field).unwrap_or_else(|| panic!("no field {field}: {:?}", self.0))
    }

    /// Returns a field as a number. Panics if it is none.
    pub fn number(&self, field: &str) -> u64 {
        self.0.number(field).unwrap_or_else(|| panic!("{field}: {}", self.text(field)))
    }

    /// Returns the leader that the node follows, or the node itself if it leads.
    pub fn leader(&self) -> Option<usize> {
        self.text("raft_leader").parse().ok()
    }
}

/// Returns the index in a line of `raft inspect`, if the line shows an entry.
fn index_of(line: &str) -> Option<u64> {
    line.split_once("  ")?.0.split_once('@')?.0.parse().ok()
}

/// Calls `look` until it returns a value. Panics after [`TIMEOUT`], naming `what`.
pub fn await_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(start.elapsed() < TIMEOUT, "never: {what}");
        thread::sleep(poll_interval(start));
    }
}

/// Sends a command, and repeats it while it is refused without any effect. Returns the reply.
pub fn ask(client: &mut Client, words: &[&str]) -> Reply {
    let start = Instant::now();
    loop {
        let reply = client.call(words).expect("an answer");
        if !is_refused(&reply) {
            return reply;
        }
        assert!(start.elapsed() < TIMEOUT, "refused all the time: {reply:?}");
        thread::sleep(poll_interval(start));
    }
}

/// Returns whether a reply promises that the request had no effect and may be sent again.
pub fn is_refused(reply: &Reply) -> bool {
    reply.is_unavailable() || begins_with(reply, "TRYAGAIN")
}

/// Returns whether a reply says that the request may or may not have been applied.
pub fn is_uncertain(reply: &Reply) -> bool {
    begins_with(reply, "UNCERTAIN")
}

fn begins_with(reply: &Reply, word: &str) -> bool {
    matches!(reply, Reply::Error(error) if error.split(' ').next() == Some(word))
}

/// The reply to a successful `SET`.
pub fn ok() -> Reply {
    Reply::Status("OK".into())
}

/// Returns a bulk string reply.
pub fn bulk(text: &str) -> Reply {
    Reply::Bulk(text.as_bytes().to_vec())
}

fn bytes(reply: Reply) -> Vec<u8> {
    match reply {
        Reply::Bulk(bytes) => bytes,
        other => panic!("no string: {other:?}"),
    }
}
