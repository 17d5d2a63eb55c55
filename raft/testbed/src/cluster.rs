//! A cluster of processes on this machine: starts its nodes, asks for their state, and waits until
//! they agree.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use client::{Client, Reply};
use config::Address;
use config::create::PEER_PORT_OFFSET;
use console::signals::Interrupt;

use super::builder::{self, Builder, Timing};
use super::configuration;
use super::guard::Guard;
use super::node::Node;
use super::ports::Ports;
use super::view::View;
use crate::faults::FaultTarget;
use crate::links::Links;
use crate::node::WITNESS;

/// Time between two requests for the nodes' state while waiting for a change.
const POLL: Duration = Duration::from_millis(2);

/// A cluster's nodes, and the guard that kills them if this program ends.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, in order: node N is at index N - 1.
    pub nodes: Vec<Node>,
    /// The proxies between the nodes, if the cluster was created with them.
    pub links: Links,
    /// The cluster's timing.
    pub pace: Timing,
    /// Ends every wait for the nodes when it is requested.
    pub interrupt: Interrupt,
    /// Maximum time to wait for a leader, or for a state that the nodes reach once they have one.
    pub patience: Duration,
    /// Directory of the configuration files, data directories and logs.
    directory: PathBuf,
    /// The highest commit index that any node has reported.
    committed: u64,
    /// Number of nodes for which there are ports.
    room: usize,
    connections: Vec<Option<Client>>,
    guard: Guard,
    ports: Ports,
}

impl Cluster {
    pub(crate) fn create(builder: &Builder) -> anyhow::Result<Cluster> {
        let program = match &builder.program {
            Some(program) => program.clone(),
            None => std::env::current_exe().context("cannot find the running program")?,
        };
        let guard = Guard::start(&program, builder.within.as_deref())?;
        let directory = builder.directory.as_deref().unwrap_or(guard.directory());
        let count = builder.nodes;
        let claimed = count + builder.room;
        let Some(ports) = Ports::claim(claimed) else {
            bail!("no {claimed} free ports in a row; end other clusters on this machine");
        };
        let addresses: Vec<Address> =
            (0..count).map(|number| Address::of_this_machine(ports.port(number))).collect();
        builder.init(directory, &addresses)?;
        let mut cluster = Cluster {
            nodes: Vec::new(),
            links: Links::none(),
            pace: builder.pace,
            interrupt: Interrupt::default(),
            patience: builder.timeout,
            directory: directory.to_owned(),
            committed: 0,
            room: claimed.into(),
            connections: addresses.iter().map(|_| None).collect(),
            guard,
            ports,
        };
        for (address, number) in addresses.iter().zip(1..) {
            let [config, log] =
                ["toml", "log"].map(|ending| cluster.directory.join(format!("n{number}.{ending}")));
            let mut node = Node::new(
                number,
                number.to_string(),
                address.to_string(),
                program.clone(),
                config,
                log,
            );
            node.settings.clone_from(&builder.settings);
            cluster.nodes.push(node);
        }
        if let Some(last) = cluster.nodes.last_mut().filter(|_| builder.has_witness) {
            last.settings.insert(WITNESS, "true".into());
        }
        if builder.has_links {
            cluster.put_links_between()?;
        }
        Ok(cluster)
    }

    /// Puts proxies between the nodes. The changed configuration files are in the guard's
    /// directory, since they are useless once the proxies are gone.
    fn put_links_between(&mut self) -> anyhow::Result<()> {
        let peers: Vec<SocketAddr> =
            (1..=self.nodes.len()).map(|number| self.peer_address(number)).collect();
        self.links =
            Links::between_all(&peers).context("cannot open the links between the nodes")?;
        for node in &mut self.nodes {
            let behind = self.guard.directory().join(format!("n{}.links.toml", node.number));
            configuration::write_proxied_copy(&node.config, node.number, &self.links, &behind)?;
            node.config = behind;
        }
        Ok(())
    }

    /// Returns a node by its number, from 1.
    pub fn node(&mut self, number: usize) -> &mut Node {
        &mut self.nodes[number - 1]
    }

    /// Returns the address at which a node listens for other nodes, behind any proxies.
    pub fn peer_address(&self, number: usize) -> SocketAddr {
        let port = self.ports.port(number as u16 - 1);
        (Ipv4Addr::LOCALHOST, port + PEER_PORT_OFFSET).into()
    }

    /// Returns the data directory of a node that was there from the start.
    pub fn data_directory(&self, number: usize) -> PathBuf {
        self.directory.join(format!("n{number}"))
    }

    /// Lets leaders answer reads by themselves for this long after a majority has answered; with
    /// zero, as in a new cluster, never.
    pub fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()> {
        if lease.is_zero() {
            return Ok(());
        }
        let (leader, ..) = self.wait_for_leader(Instant::now())?;
        let mut client = Client::connect(&self.nodes[leader - 1].address, self.patience)?;
        let millis = lease.as_millis().to_string();
        match client.call(&["RAFT.SET", "LEASE", &millis])? {
            Reply::Error(error) => bail!("no lease of {millis} ms: {error}"),
            _ => Ok(()),
        }
    }

    /// Returns the data nodes' addresses for clients.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .filter(|node| !node.is_witness())
            .map(|node| node.address.clone())
            .collect()
    }

    /// Creates a node by `raft init --join`, in a directory of its own as if on another host, and
    /// starts it. It is no member until the cluster is told to add it. Returns its number when it
    /// answers. Needs [`spare_nodes`](Builder::spare_nodes), and a cluster without links.
    pub fn join(&mut self) -> anyhow::Result<usize> {
        let number = self.nodes.len() + 1;
        ensure!(number <= self.room, "no port is kept free for node {number}");
        let address = self.ports.address(number as u16 - 1).to_string();
        let directory = self.directory.join(format!("joined{number}"));
        let Node { program, settings, .. } = &self.nodes[0];
        let mut init = Command::new(program);
        init.envs(settings)
            .arg("init")
            .arg(&directory)
            .args(["--join", &self.all_addresses().join(",")]);
        let told = builder::run_init(init.args(["--member", &address]))?;
        let name = told.strip_prefix("created node ").and_then(|rest| rest.split(' ').next());
        let name = name.with_context(|| format!("raft init names no node: {told}"))?.to_owned();
        let config = directory.join(format!("n{name}.toml"));
        let log = self.directory.join(format!("n{number}.log"));
        let mut node = Node::new(number, name, address, program.clone(), config, log);
        node.settings.clone_from(settings);
        self.nodes.push(node);
        self.connections.push(None);
        self.start_node(number)?;
        let end = Instant::now() + self.patience;
        while View::ask(&mut self.connections[number - 1], &self.nodes[number - 1].address)
            .is_none()
        {
            self.wait_a_little(end, &format!("node {number} does not answer"))?;
        }
        Ok(number)
    }

    /// Returns the addresses for clients of all nodes, including a witness.
    pub fn all_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    /// Returns the temporary directory, which is removed when the cluster ends.
    pub fn directory(&self) -> &Path {
        self.guard.directory()
    }

    /// Puts another child process under the same guard. It must not have been waited for.
    pub fn watch(&mut self, process: &Child) -> anyhow::Result<()> {
        self.guard.watch(process)
    }

    /// Starts a node that is not running.
    pub fn start_node(&mut self, number: usize) -> anyhow::Result<()> {
        self.connections[number - 1] = None;
        self.nodes[number - 1].start(&mut self.guard)
    }

    /// Returns the state that each node reports, in order; `None` for a node that is down, paused
    /// or does not answer.
    pub fn views(&mut self) -> Vec<Option<View>> {
        let pairs = self.nodes.iter().zip(&mut self.connections);
        let views: Vec<_> = pairs
            .map(|(node, connection)| {
                node.is_awake().then(|| View::ask(connection, &node.address)).flatten()
            })
            .collect();
        let committed = views.iter().flatten().map(|view| view.commit).max();
        self.committed = self.committed.max(committed.unwrap_or(0));
        views
    }

    /// Returns the leader. If several nodes believe that they lead, prefers one that a majority
    /// hears, then the one with the highest term.
    pub fn leader(&mut self) -> Option<(usize, View)> {
        let heard = self.nodes_with_majority();
        let views = self.views().into_iter().enumerate();
        let leaders = views.filter_map(|(at, view)| Some((at + 1, view?)));
        let leaders = leaders.filter(|(_, view)| view.is_leader());
        leaders.max_by_key(|(number, view)| (heard.contains(number), view.term))
    }

    /// Returns the nodes that are awake and connected in both directions to a majority, themselves
    /// included.
    pub fn nodes_with_majority(&self) -> Vec<usize> {
        let awake = self.nodes.iter().filter(|node| node.is_awake()).map(|node| node.number);
        let awake: Vec<usize> = awake.collect();
        let connects = |one, other| one == other || self.links.are_connected(one, other);
        let hears = |node: usize| awake.iter().filter(|other| connects(node, **other)).count();
        awake.iter().copied().filter(|node| hears(*node) >= self.majority()).collect()
    }

    /// Returns the number of nodes that are awake.
    pub fn awake_count(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_awake()).count()
    }

    /// Returns the number of votes that a leader needs.
    pub fn majority(&self) -> usize {
        self.all_addresses().len() / 2 + 1
    }

    /// Asks all nodes, and returns the highest commit index that any has ever reported.
    pub fn highest_commit_index(&mut self) -> u64 {
        self.views();
        self.committed
    }

    /// Returns the reason why no leader can be elected, if too few nodes are awake or connected.
    pub fn why_no_majority(&self) -> Option<String> {
        let (awake, all, needed) =
            (self.awake_count(), self.all_addresses().len(), self.majority());
        if awake < needed {
            Some(format!("no leader is possible: {awake} of {all} nodes awake, {needed} needed"))
        } else if self.nodes_with_majority().is_empty() {
            Some(format!(
                "no leader is possible: nowhere do {needed} of {all} nodes hear each other"
            ))
        } else {
            None
        }
    }

    /// Waits until a node that a majority hears leads, and has committed the log that it had when
    /// it was first seen as leader. Returns its number, its state at that first moment, and the
    /// time from `since` to that moment.
    pub fn wait_for_leader(&mut self, since: Instant) -> anyhow::Result<(usize, View, Duration)> {
        let end = Instant::now() + self.patience;
        let heard = self.nodes_with_majority();
        let mut seen: Option<(usize, View, Duration)> = None;
        loop {
            match self.leader().filter(|(number, _)| heard.contains(number)) {
                Some((number, view)) => {
                    let same = |known: &&(usize, View, Duration)| {
                        known.0 == number && known.1.term == view.term
                    };
                    let first = seen.as_ref().filter(same).cloned();
                    let first = first.unwrap_or((number, view.clone(), since.elapsed()));
                    if view.commit >= first.1.last {
                        return Ok(first);
                    }
                    seen = Some(first);
                }
                None => seen = None,
            }
            self.wait_a_little(end, "no leader")?;
        }
    }

    /// Waits until every node that is awake and connected to a majority has applied the log up to
    /// `index`.
    pub fn wait_until_applied(&mut self, index: u64) -> anyhow::Result<()> {
        let end = Instant::now() + self.patience;
        while !self.all_heard(|view| view.applied >= index) {
            self.wait_a_little(end, &format!("not every node has applied entry {index}"))?;
        }
        Ok(())
    }

    /// Waits until there is a leader, and all nodes connected to a majority have reached its term
    /// and committed its log.
    pub fn wait_until_all_follow(&mut self) -> anyhow::Result<()> {
        let (_, leader, _) = self.wait_for_leader(Instant::now())?;
        let end = Instant::now() + self.patience;
        while !self.all_heard(|view| view.term >= leader.term && view.commit >= leader.last) {
            self.wait_a_little(end, "not every node follows the leader")?;
        }
        Ok(())
    }

    fn all_heard(&mut self, holds: impl Fn(&View) -> bool) -> bool {
        let views = self.views();
        let heard = self.nodes_with_majority();
        let mut pairs = self.nodes.iter().zip(&views);
        pairs.all(|(node, view)| !heard.contains(&node.number) || view.as_ref().is_some_and(&holds))
    }

    /// Fails if a node has ended by itself, or if an interrupt was requested.
    pub fn check(&mut self) -> anyhow::Result<()> {
        if let Some(describe_end) = self.nodes.iter_mut().find_map(Node::take_exit_description) {
            bail!(describe_end);
        }
        ensure!(!self.interrupt.is_requested(), "interrupted");
        Ok(())
    }

    /// Sleeps for a moment. Fails as [`Cluster::check`] does, and after `shut_down`.
    fn wait_a_little(&mut self, end: Instant, what: &str) -> anyhow::Result<()> {
        self.check()?;
        if Instant::now() >= end {
            bail!("{what} after {:.0} s", self.patience.as_secs_f64());
        }
        thread::sleep(POLL);
        Ok(())
    }

    /// Kills these nodes as nearly at the same time as possible.
    pub fn kill_at_once(&mut self, numbers: &[usize]) -> anyhow::Result<()> {
        numbers.iter().try_for_each(|number| self.node(*number).send_kill())?;
        numbers.iter().try_for_each(|number| self.node(*number).kill().map(drop))
    }

    /// Kills all nodes and removes the temporary directory.
    pub fn shut_down(mut self) -> anyhow::Result<()> {
        self.kill_at_once(&(1..=self.nodes.len()).collect::<Vec<_>>())?;
        self.guard.release()
    }
}

impl FaultTarget for Cluster {
    fn nodes(&self) -> usize {
        self.nodes.len()
    }

    fn leader(&mut self) -> Option<usize> {
        Cluster::leader(self).map(|(number, _)| number)
    }

    fn links(&self) -> &Links {
        &self.links
    }

    fn kill(&mut self, nodes: &[usize]) -> anyhow::Result<()> {
        self.kill_at_once(nodes)
    }

    fn restart(&mut self, node: usize) -> anyhow::Result<()> {
        if self.node(node).pid().is_none() { self.start_node(node) } else { Ok(()) }
    }

    fn pause(&mut self, node: usize) -> anyhow::Result<()> {
        self.node(node).pause()
    }

    fn resume(&mut self, node: usize) -> anyhow::Result<()> {
        if self.node(node).is_paused() { self.node(node).resume() } else { Ok(()) }
    }

    fn restart_gently(&mut self, node: usize) -> anyhow::Result<()> {
        if self.node(node).pid().is_none() {
            return Ok(());
        }
        self.node(node).stop()?;
        self.start_node(node)
    }

    fn check(&mut self) -> anyhow::Result<()> {
        Cluster::check(self)
    }
}
