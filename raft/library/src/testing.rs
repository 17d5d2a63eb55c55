//! A whole cluster in one process, for tests.
//!
//! The nodes are real. They listen on free loopback ports, and have their logs in temporary
//! directories that are deleted afterwards. [`typed_cluster`] starts nodes from a [`Builder`], and
//! [`cluster`] from a byte-level [`StateMachine`]. [`check_deploy`] tries a new program on old data.
//!
//! ```
//! # extern crate library as raft;
//! # use raft::{Application, At, Consistency, MemoryMachine, Node};
//! # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! # struct Counter(u64);
//! # impl Application for Counter {
//! #     type Command = u64;
//! #     type Reply = ();
//! #     type Query = ();
//! #     type Answer = u64;
//! # }
//! # impl MemoryMachine for Counter {
//! #     fn apply(&mut self, _: At, amount: u64) {
//! #         self.0 += amount;
//! #     }
//! #     fn query(&self, (): ()) -> u64 {
//! #         self.0
//! #     }
//! # }
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let builder = || Node::builder("counter", Counter::default);
//! let cluster = raft::testing::typed_cluster(3, builder).await?;
//! cluster.nodes[0].propose(5).await?;
//! assert_eq!(cluster.nodes[2].query((), Consistency::Linearizable).await?, 5);
//! # Ok(())
//! # }
//! ```

use std::fs::Permissions;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, thread};

use config::PEER_PORT_OFFSET;
use tempfile::TempDir;

use crate::blocking::run_blocking;
pub use crate::deploy_check::{CheckedDeploy, check_deploy};
use crate::{Application, Builder, Error, Handle, Node, Role, StateMachine, Untyped};

/// Maximum time to wait for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks for a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The range of administrative ports for test nodes. The corresponding replication ports are below
/// the ephemeral range, from which any outgoing connection may take a port.
const PORTS: Range<u16> = 22_001..22_768;

/// An in-process test cluster, created by [`typed_cluster`] or [`cluster`]. Dropping it stops the
/// nodes, waits for them to exit, and deletes their data directories.
pub struct TypedCluster<A> {
    /// The nodes. [`Handle::shutdown`] stops one.
    pub nodes: Vec<Handle<A>>,
    builder: Box<dyn Fn() -> Builder<A> + Send + Sync>,
    /// Each node's port, with a UDP socket bound to the same number. The socket reserves the port
    /// against other tests, even while the node is down.
    ports: Vec<(u16, UdpSocket)>,
    data: TempDir,
}

/// Starts an in-process test cluster of `nodes` nodes, and waits until all are ready. Each node is
/// configured by calling `builder`; this function then sets its address, the members, and a
/// temporary data directory.
///
/// # Errors
/// Fails if there are too few free ports, or a node does not start.
pub async fn typed_cluster<A: Application>(
    nodes: usize,
    builder: impl Fn() -> Builder<A> + Send + Sync + 'static,
) -> Result<TypedCluster<A>, Error> {
    start_below(&std::env::temp_dir(), nodes, builder).await
}

/// Like [`typed_cluster`], for a state machine that works on bytes. Each node starts with a clone
/// of `machine`.
///
/// # Errors
/// Fails if there are too few free ports, or a node does not start.
pub async fn cluster<M>(nodes: usize, machine: M) -> Result<TypedCluster<Untyped>, Error>
where
    M: StateMachine + Clone + 'static,
{
    cluster_below(&std::env::temp_dir(), nodes, machine).await
}

/// Like [`cluster`], with the data in a new temporary directory inside `directory`, which must
/// exist.
///
/// # Errors
/// Fails if there are too few free ports, or a node does not start.
pub async fn cluster_below<M>(
    directory: &Path,
    nodes: usize,
    machine: M,
) -> Result<TypedCluster<Untyped>, Error>
where
    M: StateMachine + Clone + 'static,
{
    let initial = Mutex::new(machine); // a state machine need not be `Sync`
    let builder = move || {
        let machine = initial.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // Use a long timeout, so that a busy machine does not fail the test.
        Node::builder_of_bytes("test", move || machine.clone()).timeout(Duration::from_secs(10))
    };
    start_below(directory, nodes, builder).await
}

async fn start_below<A: Application>(
    directory: &Path,
    nodes: usize,
    builder: impl Fn() -> Builder<A> + Send + Sync + 'static,
) -> Result<TypedCluster<A>, Error> {
    let ports = Vec::from_iter(PORTS.filter_map(reserve_port).take(nodes));
    if ports.len() < nodes {
        return Err(Error::new(format!("too few of the ports {PORTS:?} are free")));
    }
    let data = tempfile::Builder::new()
        .prefix("raft-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(directory)
        .map_err(Error::new)?;
    let mut cluster = TypedCluster { nodes: Vec::new(), builder: Box::new(builder), ports, data };
    for node in 0..nodes {
        let started = cluster.start(node).await?;
        cluster.nodes.push(started);
    }
    for node in &cluster.nodes {
        node.ready().await?;
    }
    Ok(cluster)
}

fn reserve_port(port: u16) -> Option<(u16, UdpSocket)> {
    let is_free = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let lock = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
    (is_free(port) && is_free(port + PEER_PORT_OFFSET)).then_some((port, lock))
}

impl<A: Application> TypedCluster<A> {
    /// Waits until one of the nodes is the leader, and returns that node.
    ///
    /// # Panics
    /// Panics if there is no leader within a minute.
    pub async fn leader(&self) -> &Handle<A> {
        let end = Instant::now() + LEADER_TIMEOUT;
        loop {
            let roles = self.nodes.iter().map(|node| (node, *node.watch_role().borrow()));
            let leaders = roles.filter(|(_, known)| known.role == Role::Leader);
            if let Some((node, _)) = leaders.max_by_key(|(_, known)| known.term) {
                return node;
            }
            assert!(Instant::now() < end, "no node is the leader");
            run_blocking(|| thread::sleep(POLL_INTERVAL)).await.expect("a thread");
        }
    }

    /// Restarts the node at index `node` with its existing data, shutting it down first if it is
    /// still running. Does not wait until the node is [ready](Handle::ready).
    ///
    /// # Errors
    /// Returns an error if the node had failed, or does not start.
    pub async fn restart(&mut self, node: usize) -> Result<(), Error> {
        stop(&self.nodes[node]).await?;
        self.nodes[node] = self.start(node).await?;
        Ok(())
    }

    /// Stops all nodes.
    ///
    /// # Panics
    /// Panics if a node has failed, so that the test notices the failure.
    pub async fn shutdown(self) {
        for node in &self.nodes {
            stop(node).await.expect("no node has failed");
        }
    }

    async fn start(&self, node: usize) -> Result<Handle<A>, Error> {
        let members =
            Vec::from_iter(self.ports.iter().map(|(port, _)| format!("127.0.0.1:{port}")));
        let builder = (self.builder)().address(&members[node]).members(&members);
        builder.data(self.data.path().join(node.to_string())).start().await
    }
}

impl<A> Drop for TypedCluster<A> {
    fn drop(&mut self) {
        self.nodes.iter().for_each(|node| node.running.stop());
        runtime::stopping_nodes::join_below(self.data.path());
    }
}

impl<A> fmt::Debug for TypedCluster<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TypedCluster").field("nodes", &self.nodes).finish_non_exhaustive()
    }
}

/// Stops a node. No other program follows, so it does not matter whether its state was compared.
async fn stop<A>(node: &Handle<A>) -> Result<(), Error> {
    match node.shutdown().await {
        Ok(()) => Ok(()),
        Err(_) => node.ended().await,
    }
}
