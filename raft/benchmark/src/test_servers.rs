//! Servers that are started for a measurement, each in a temporary directory on a real disk. No
//! process or file of theirs may remain at the end.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use config::Transport;
use console::exit::{self, Failure};
use testbed::builder::{Builder, Setup, Timing};
use testbed::cluster::Cluster;
use testbed::node::Node;
use testbed::view::View;

use crate::directory::BenchDirectory;
use crate::machine::Processes;

/// Maximum time to wait for a server.
pub const TIMEOUT: Duration = Duration::from_secs(300);

/// The variable of `cluster.secret`.
const SECRET: &str = "RAFT_CLUSTER_SECRET";

/// A server or cluster that can be compared with others.
pub trait Server {
    /// Returns a short name, for messages and plots.
    fn name(&self) -> String;
    /// Returns a line about its configuration and its disk.
    fn description(&self) -> String;
    /// Returns the addresses that a load is sent to now. They may change with the leader.
    fn addresses(&mut self) -> anyhow::Result<Vec<SocketAddr>>;
    /// Returns the ids of its processes.
    fn processes(&self) -> Vec<u32>;
    /// Stops the server and removes its files.
    fn end(self: Box<Self>) -> anyhow::Result<()>;
}

/// A cluster of our nodes, which are connected directly instead of through the test bed's links.
#[derive(Debug)]
pub struct TestCluster {
    /// The nodes.
    pub cluster: Cluster,
    /// Whether the load is sent to all nodes, not only to the leader.
    spread: bool,
    transport: Transport,
    description: String,
}

/// Describes a cluster with this number of nodes and the default configuration, but for the
/// secret in the environment, whose cost can so be measured.
pub fn default_builder(nodes: u16, transport: Option<Transport>) -> Setup {
    let transport = transport.unwrap_or_default();
    let secret = std::env::var(SECRET).ok().map(|secret| (SECRET, &*secret.leak()));
    let settings = Vec::from_iter(secret).leak();
    Setup { nodes, absent: 0, pace: Timing::Usual, transport, has_links: false, settings }
}

impl TestCluster {
    /// Creates and starts a cluster.
    pub fn start(
        place: &BenchDirectory,
        setup: Setup,
        spread: bool,
    ) -> anyhow::Result<TestCluster> {
        let mut builder = Builder::from(setup).temporary_parent(&place.directory);
        if let Some(program) = &place.program {
            builder = builder.program(program);
        }
        let cluster = builder.start()?;
        let Setup { nodes, transport, .. } = setup;
        let plural = if nodes == 1 { "node" } else { "nodes" };
        let has_secret = setup.settings.iter().any(|(name, _)| *name == SECRET);
        let secret = if has_secret { " with a secret" } else { "" };
        let description = format!("{nodes} {plural} over {transport}{secret}, logs on {place}");
        Ok(TestCluster { cluster, spread, transport, description })
    }

    /// Lets leaders answer reads by themselves for this long after a majority has answered.
    pub fn set_lease(&mut self, lease: Duration) -> anyhow::Result<()> {
        self.cluster.set_lease(lease)?;
        if !lease.is_zero() {
            self.description.push_str(&format!(", leases of {} ms", lease.as_millis()));
        }
        Ok(())
    }

    /// Waits for a leader. Returns its number and that of a follower, which does not exist if the
    /// cluster has only one node.
    pub fn leader_and_follower(&mut self) -> anyhow::Result<(usize, usize)> {
        let (leader, ..) = self.cluster.wait_for_leader(Instant::now())?;
        Ok((leader, if leader == 1 { 2 } else { 1 }))
    }

    /// Returns a node's address for clients.
    pub fn address(&self, number: usize) -> anyhow::Result<SocketAddr> {
        Ok(self.cluster.nodes[number - 1].address.parse()?)
    }

    /// Returns the addresses of all nodes for clients.
    pub fn all_addresses(&self) -> anyhow::Result<Vec<SocketAddr>> {
        (1..=self.cluster.nodes.len()).map(|number| self.address(number)).collect()
    }

    /// Returns the status that a node reports.
    pub fn view(&mut self, number: usize) -> anyhow::Result<View> {
        let view = self.cluster.views().swap_remove(number - 1);
        view.with_context(|| format!("node {number} did not report its status"))
    }

    /// Waits until `holds` returns true, with a pause between two calls, and returns the time of
    /// that. Fails if a node has ended by itself, or with the message `otherwise` after
    /// [`TIMEOUT`].
    pub fn wait_until(
        &mut self,
        otherwise: &str,
        pause: Duration,
        mut holds: impl FnMut(&mut Cluster) -> bool,
    ) -> anyhow::Result<Instant> {
        let begin = Instant::now();
        while !holds(&mut self.cluster) {
            let late = || format!("{otherwise} after {} s", TIMEOUT.as_secs());
            let ended = self.cluster.nodes.iter_mut().find_map(Node::take_exit_description);
            if let Some(why) = ended.or_else(|| (begin.elapsed() > TIMEOUT).then(late)) {
                return Err(Failure::new(exit::UNAVAILABLE, why).into());
            }
            thread::sleep(pause);
        }
        Ok(Instant::now())
    }

    /// Returns the cluster's processes as those of the measured servers.
    pub fn measured_processes(&self) -> Processes {
        Processes { servers: self.processes(), aside: Vec::new() }
    }
}

impl Server for TestCluster {
    fn name(&self) -> String {
        format!("raft, {} nodes over {}", self.cluster.nodes.len(), self.transport)
    }

    fn description(&self) -> String {
        self.description.clone()
    }

    fn addresses(&mut self) -> anyhow::Result<Vec<SocketAddr>> {
        if self.spread {
            return self.all_addresses();
        }
        let (leader, _) = self.leader_and_follower()?;
        Ok(vec![self.address(leader)?])
    }

    fn processes(&self) -> Vec<u32> {
        self.cluster.nodes.iter().filter_map(|node| node.pid()).collect()
    }

    fn end(self: Box<Self>) -> anyhow::Result<()> {
        self.cluster.shut_down()
    }
}
