//! Ports, directories and a machine for clusters in this process.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use library::{
    Application, At, Builder, Consistency, Handle, MemoryMachine, Node, ProposeError, Role,
};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// Time limit for any step, long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Distance from a node's address to its port for replication.
pub const PEER_OFFSET: u16 = 10_000;
const NODE_START_PORTS: [u16; 3] = [22_765, 22_766, 22_767];

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Counter(pub u64);

impl Application for Counter {
    type Command = u64;
    type Reply = u64;
    type Query = ();
    type Answer = u64;
}

impl MemoryMachine for Counter {
    fn apply(&mut self, _: At, amount: u64) -> u64 {
        self.0 += amount;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

pub fn counter() -> Builder<Counter> {
    Node::builder("counter", Counter::default)
}

/// Ports and directories for five nodes, numbered from 0. The first `listed` are in the list of
/// members.
pub struct Site {
    pub listed: usize,
    pub directory: TempDir,
    /// Each node's port, with a UDP socket bound to the same number. The socket reserves the port
    /// against other tests, even while the node is down.
    ports: Vec<(u16, UdpSocket)>,
}

impl Site {
    pub fn new(listed: usize) -> Site {
        // These ports are above those of the test bed, and their peer ports are below the ephemeral
        // range.
        let ports = (22_001..NODE_START_PORTS[0]).filter_map(reserve_port).take(5).collect();
        Site { listed, directory: tempfile::tempdir().unwrap(), ports }
    }

    /// Gives the first three nodes the addresses of the stored directories of `Node::start`, from
    /// which their ids are derived. Waits while another test has them.
    pub async fn of_node_start() -> Site {
        let mut site = Site::new(3);
        for (place, port) in site.ports.iter_mut().zip(NODE_START_PORTS) {
            *place = loop {
                match reserve_port(port) {
                    Some(claimed) => break claimed,
                    None => tokio::time::sleep(Duration::from_millis(50)).await,
                }
            };
        }
        site
    }

    pub fn port(&self, node: usize) -> u16 {
        self.ports[node].0
    }

    pub fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    pub fn members(&self) -> Vec<String> {
        (0..self.listed).map(|node| self.address(node)).collect()
    }

    pub fn data(&self, node: usize) -> PathBuf {
        self.directory.path().join(node.to_string())
    }

    /// Gives a builder the address, the members and the directory of a node.
    pub fn place<A: Application>(&self, node: usize, builder: Builder<A>) -> Builder<A> {
        builder.address(self.address(node)).members(self.members()).data(self.data(node))
    }

    pub async fn start<A: Application>(&self, node: usize, builder: Builder<A>) -> Handle<A> {
        with_timeout(self.place(node, builder).start()).await.unwrap()
    }

    /// Starts the listed nodes one after the other, and waits until all are ready.
    pub async fn start_all<A: Application>(
        &self,
        builder: impl Fn(usize) -> Builder<A>,
    ) -> Vec<Handle<A>> {
        let mut nodes = Vec::new();
        for node in 0..self.listed {
            nodes.push(self.start(node, builder(node)).await);
        }
        ready(&nodes).await;
        nodes
    }
}

fn reserve_port(port: u16) -> Option<(u16, UdpSocket)> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    (is_free(port) && is_free(port + PEER_OFFSET)).then_some((port, lock))
}

/// Creates `data` as a copy of a directory that `Node::start` of 0.5.0 wrote.
pub fn copy_node_start(name: &str, data: &Path) {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../behavioral_tests/node_start");
    fs::create_dir(data).unwrap();
    for line in fs::read_to_string(all.join(name).join("lengths.txt")).unwrap().lines() {
        let (file, length) = line.split_once(' ').unwrap();
        fs::copy(all.join(name).join("n1").join(file), data.join(file)).unwrap();
        let copy = File::options().write(true).open(data.join(file)).unwrap();
        copy.set_len(length.parse().unwrap()).unwrap();
    }
}

/// Waits for nodes whose handles were dropped, so that they do not write into a directory that is
/// being deleted.
impl Drop for Site {
    fn drop(&mut self) {
        runtime::stopping_nodes::join_below(self.directory.path());
    }
}

pub async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("it ends in time")
}

/// Calls `poll` until it returns a value.
pub async fn wait_until<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match poll().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.unwrap_or_else(|_| panic!("never: {what}"))
}

pub async fn ready<A>(nodes: &[Handle<A>]) {
    for node in nodes {
        with_timeout(node.ready()).await.unwrap();
    }
}

pub async fn shut_down<A>(nodes: &[Handle<A>]) {
    for node in nodes {
        with_timeout(node.shutdown()).await.unwrap();
    }
}

/// Waits until one of the nodes leads, and returns its number.
pub async fn leader<A>(nodes: &[Handle<A>]) -> usize {
    let leads = |node: &Handle<A>| node.status().is_some_and(|it| it.role == Role::Leader);
    wait_until("a leader", async || nodes.iter().position(leads)).await
}

/// Proposes a command, and repeats it while it is refused without any effect.
pub async fn write<A: Application<Command: Clone>>(
    node: &Handle<A>,
    command: A::Command,
) -> A::Reply {
    wait_until("a write", async || match node.propose(command.clone()).await {
        Err(ProposeError::NotApplied(_)) => None,
        result => Some(result.unwrap()),
    })
    .await
}

/// Returns the state of this very node, once it has caught up.
pub async fn read<A: Application<Query: Default>>(node: &Handle<A>) -> A::Answer {
    wait_until("a read", async || {
        node.read_barrier().await.ok()?;
        node.query(A::Query::default(), Consistency::Stale).await.ok()
    })
    .await
}

#[track_caller]
pub fn assert_contains(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
