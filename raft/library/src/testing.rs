//! A whole cluster in one process, for tests.
//!
//! The nodes are real, with logs in temporary directories that are deleted afterwards.
//! [`typed_cluster`] starts nodes from a [`Builder`](crate::Builder). [`cluster`] starts nodes that
//! run a byte-level [`StateMachine`], connected by an in-memory network instead of sockets.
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

mod typed;

use std::future::{Future as _, poll_fn};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use servers::lifecycle::creation;
use servers::machine::StateMachine;
use servers::node::start::StartError;
use servers::transport::memory::Hub;
use states::Role;

pub use self::typed::{TypedCluster, typed_cluster};
use crate::node::{Config, Node, run_blocking};

/// Maximum time to wait for new nodes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between two checks of a new node.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A cluster in this process. Its directories are deleted when it is dropped.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes, all running.
    pub nodes: Vec<Node>,
    /// Declared after the nodes, so that the directories are deleted when the nodes have stopped.
    _data: TempDir,
}

/// A directory that is deleted when dropped. `tempfile` would add three crates to every application.
#[derive(Debug)]
struct TempDir(PathBuf);

impl TempDir {
    fn new_in(parent: &Path) -> io::Result<TempDir> {
        let path = std::path::absolute(parent)?.join(format!("raft-{:016x}", creation::seed()));
        fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(TempDir(path))
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0); // the test may have removed it
    }
}

/// Starts a cluster of `nodes` nodes, each with a clone of `machine`, in the system's temporary
/// directory. Returns once every node counts towards the quorum and has reached the newest feature
/// level, so that a test can immediately stop any minority.
///
/// # Errors
/// Fails if a directory or a thread cannot be created, or the cluster does not form within a
/// minute.
pub async fn cluster<M>(nodes: usize, machine: M) -> Result<Cluster, StartError>
where
    M: StateMachine + Clone + 'static,
{
    cluster_below(&std::env::temp_dir(), nodes, machine).await
}

/// Like [`cluster`], with the data in a new temporary directory inside `directory`, which must
/// exist.
///
/// # Errors
/// Fails if a directory or a thread cannot be created, or the cluster does not form within a
/// minute.
pub async fn cluster_below<M>(
    directory: &Path,
    nodes: usize,
    machine: M,
) -> Result<Cluster, StartError>
where
    M: StateMachine + Clone + 'static,
{
    let data = TempDir::new_in(directory).map_err(StartError::System)?;
    let members: Vec<String> = (1..=nodes).map(|number| format!("n{number}")).collect();
    let hub = Hub::new();
    let mut started = Vec::new();
    for member in &members {
        let mut config = Config::new(member, &members, data.0.join(member));
        config.timeout = Duration::from_secs(10); // a busy test machine is no fault
        started.push(Node::start_over(config, machine.clone(), hub.network()).await?);
    }
    until_trusted(&started).await.map_err(StartError::System)?;
    Ok(Cluster { nodes: started, _data: data })
}

/// Waits until all nodes have the newest level and count for the majority. A node with a new
/// directory does so only once the others know that it has forgotten nothing.
async fn until_trusted(nodes: &[Node]) -> io::Result<()> {
    let end = Instant::now() + TIMEOUT;
    for node in nodes {
        while node.status().forgetful || node.status().level < messages::Level::NEWEST {
            if node.mailbox().is_stopping() {
                node.ended().await.map_err(io::Error::other)?;
            }
            if Instant::now() > end {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "timed out waiting for the nodes to connect to each other",
                ));
            }
            // The caller's executor need not have a timer.
            run_blocking(|| thread::sleep(POLL_INTERVAL)).await?;
        }
    }
    Ok(())
}

impl Cluster {
    /// Waits until one of the nodes is the leader, and returns that node.
    ///
    /// # Panics
    /// Panics if so many nodes have stopped that no leader can be elected.
    pub async fn leader(&self) -> &Node {
        let mut watches: Vec<_> = self.nodes.iter().map(Node::watch_role).collect();
        loop {
            if let Some(leading) = self.nodes.iter().find(|node| node.status().role == Role::Leader)
            {
                return leading;
            }
            let ended = Vec::from_iter(self.nodes.iter().filter(|it| it.mailbox().is_stopping()));
            let why = Vec::from_iter(ended.iter().map(|node| node.status().troubles));
            assert!(2 * ended.len() < self.nodes.len(), "no majority is running: {why:?}");
            // Watch all nodes: others may report the new leader before it reports its own role.
            let mut changes: Vec<_> =
                watches.iter_mut().map(|watch| Box::pin(watch.changed())).collect();
            poll_fn(|context| {
                let told =
                    changes.iter_mut().any(|change| change.as_mut().poll(context).is_ready());
                if told { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
        }
    }

    /// Stops all nodes.
    ///
    /// # Panics
    /// Panics if a node has failed, so that the test notices the failure.
    pub async fn shutdown(self) {
        for node in self.nodes {
            node.shutdown().await.expect("no node has failed");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{At, ProposeError, Unreadable};

    /// Counts the commands.
    #[derive(Clone, Default)]
    struct Count(u64);

    impl StateMachine for Count {
        fn apply(&mut self, _: At, _: &[u8], reply: &mut Vec<u8>) {
            self.0 += 1;
            reply.extend_from_slice(&self.0.to_le_bytes());
        }

        fn query(&self, _: &[u8], reply: &mut Vec<u8>) {
            reply.extend_from_slice(&self.0.to_le_bytes());
        }

        fn fresh(&self) -> Count {
            Count::default()
        }

        fn snapshot(&mut self) -> Box<dyn crate::Chunks> {
            crate::one_chunk(self.0.to_le_bytes().to_vec())
        }

        fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
            self.0 = u64::from_le_bytes(chunk.try_into().map_err(|_| Unreadable("a number"))?);
            Ok(())
        }

        fn digest(&self) -> u64 {
            self.0
        }
    }

    #[tokio::test]
    async fn a_new_cluster_can_do_without_any_node_at_once() {
        let mut cluster = cluster(3, Count::default()).await.expect("it starts");
        assert!(cluster.nodes.iter().all(|node| !node.status().forgetful));
        cluster.nodes.remove(0).shutdown().await.expect("a healthy disk");
        assert_eq!(cluster.leader().await.propose("one").await.expect("a majority").reply[0], 1);
        cluster.shutdown().await;
    }

    /// A write is on the first and the third node. The third loses its directory, and the second,
    /// which lacks the write, must not be elected with its help.
    #[tokio::test]
    #[ignore = "slow"]
    async fn an_emptied_directory_costs_no_answered_command() {
        let (data, hub) = (tempfile::tempdir().expect("a folder"), Hub::new());
        let members = ["n1", "n2", "n3"].map(str::to_owned);
        let start = async |number: usize| {
            let own = &members[number - 1];
            let mut config = Config::new(own, &members, data.path().join(own));
            config.timeout = Duration::from_secs(3);
            Node::start_over(config, Count::default(), hub.network()).await.expect("it starts")
        };
        let nodes = [start(1).await, start(2).await, start(3).await];
        assert_eq!(nodes[0].propose("one").await.expect("a majority").reply[0], 1);
        until_trusted(&nodes).await.expect("they meet");
        let [first, second, third] = nodes;
        second.shutdown().await.expect("a healthy disk");
        assert_eq!(first.propose("two").await.expect("a majority").reply[0], 2);
        first.shutdown().await.expect("a healthy disk");
        third.shutdown().await.expect("a healthy disk");
        std::fs::remove_dir_all(data.path().join("n3")).expect("a folder");

        let (second, third) = (start(2).await, start(3).await);
        let refused = second.propose("three").await;
        assert!(matches!(refused, Err(ProposeError::NotApplied(_))), "{refused:?}");
        let nodes = [start(1).await, second, third];
        // The third gives up its open commands if it learns of a later incarnation of itself.
        until_trusted(&nodes).await.expect("they meet again");
        assert_eq!(nodes[2].propose("three").await.expect("a majority").reply[0], 3);
        for node in nodes {
            node.shutdown().await.expect("a healthy disk");
        }
    }
}
