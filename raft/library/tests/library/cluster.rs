//! Ports, directories and a machine for clusters of the builder in this process.

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::PathBuf;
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

/// Room for five nodes, numbered from 0, of which the first `listed` are in the list of members.
pub struct Site {
    pub listed: usize,
    pub directory: TempDir,
    /// The UDP port of the same number keeps other tests away, also while a node is down.
    ports: Vec<(u16, UdpSocket)>,
}

impl Site {
    pub fn new(listed: usize) -> Site {
        let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
        let claim = |port| {
            let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
            (is_free(port) && is_free(port + PEER_OFFSET)).then_some((port, lock))
        };
        // Above those of the test bed, and with the peers' ports below the ephemeral ones.
        let ports = (22_001..22_768).filter_map(claim).take(5).collect();
        Site { listed, directory: tempfile::tempdir().unwrap(), ports }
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
        in_time(self.place(node, builder).start()).await.unwrap()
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

/// Nodes whose handles were dropped must not write into a directory that is being deleted.
impl Drop for Site {
    fn drop(&mut self) {
        runtime::stopping_nodes::join_below(self.directory.path());
    }
}

pub async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("it ends in time")
}

/// Calls `look` until it returns a value.
pub async fn until<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let looking = async {
        loop {
            match look().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, looking).await.unwrap_or_else(|_| panic!("never: {what}"))
}

pub async fn ready<A>(nodes: &[Handle<A>]) {
    for node in nodes {
        in_time(node.ready()).await.unwrap();
    }
}

pub async fn shut_down<A>(nodes: &[Handle<A>]) {
    for node in nodes {
        in_time(node.shutdown()).await.unwrap();
    }
}

/// Waits until one of the nodes leads, and returns its number.
pub async fn leader<A>(nodes: &[Handle<A>]) -> usize {
    let leads = |node: &Handle<A>| node.status().is_some_and(|it| it.role == Role::Leader);
    until("a leader", async || nodes.iter().position(leads)).await
}

/// Proposes a command, and repeats it while it is refused without any effect.
pub async fn write<A: Application<Command: Clone>>(
    node: &Handle<A>,
    command: A::Command,
) -> A::Reply {
    until("a write", async || match node.propose(command.clone()).await {
        Err(ProposeError::NotApplied(_)) => None,
        result => Some(result.unwrap()),
    })
    .await
}

/// Returns the state of this very node, once it has caught up.
pub async fn read<A: Application<Query: Default>>(node: &Handle<A>) -> A::Answer {
    until("a read", async || {
        node.read_barrier().await.ok()?;
        node.query(A::Query::default(), Consistency::Stale).await.ok()
    })
    .await
}

#[track_caller]
pub fn assert_has(text: impl ToString, part: &str) {
    let text = text.to_string();
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
