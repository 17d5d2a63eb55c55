//! Measures when a node serves after its start: it has answered a linearizable read through its own
//! port, and has applied all that was committed before the start. The answer alone would not show
//! that, because a follower forwards the leader's reply.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use client::{Client, Reply};
use testbed::cluster::Cluster;
use testbed::view::View;

use benchmark::report::in_micros;
use benchmark::requests;
use benchmark::rounds::Spread;
use benchmark::test_servers::{TIMEOUT, TestCluster};

/// Times that one node took to start, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Starts {
    /// Times of the first start: until the disk was read, and until the node served.
    first: (f64, f64),
    /// Times of the later starts until the disk was read.
    pub read: Spread,
    /// Times of the later starts until the node served.
    serves: Spread,
}

impl Starts {
    /// Kills a node and starts it again several times, and returns the times.
    pub fn of(hosted: &mut TestCluster, number: usize, quick: bool) -> anyhow::Result<Starts> {
        let first = start(hosted, number)?;
        let again = (0..if quick { 1 } else { 3 }).map(|_| start(hosted, number));
        let (read, serves): (Vec<f64>, Vec<f64>) =
            again.collect::<anyhow::Result<Vec<_>>>()?.into_iter().unzip();
        let spread = |times| Spread::of(times).context("no more starts");
        Ok(Starts { first, read: spread(read)?, serves: spread(serves)? })
    }

    /// Returns the times by their names in JSON.
    pub fn figures(&self) -> Vec<(&'static str, f64)> {
        vec![
            ("first_read", self.first.0),
            ("first_serves", self.first.1),
            ("again_read", self.read.median),
            ("again_serves", self.serves.median),
            ("again_min", self.serves.min),
            ("again_max", self.serves.max),
        ]
    }
}

fn start(hosted: &mut TestCluster, number: usize) -> anyhow::Result<(f64, f64)> {
    let committed = hosted.cluster.highest_commit_index();
    hosted.cluster.node(number).kill()?;
    let begin = Instant::now();
    hosted.cluster.start_node(number)?;
    let read =
        hosted.wait_until("a node does not answer", Duration::from_millis(1), |cluster| {
            matches!(ask(cluster, number, &["PING"]), Some(Reply::Status(_)))
        })?;
    let serves = until_serves(hosted, number, committed)?;
    Ok((in_micros(read - begin), in_micros(serves - begin)))
}

/// Waits until a node has answered a read of an existing key, and has applied the log up to
/// `committed`. Returns the time of that.
pub fn until_serves(
    hosted: &mut TestCluster,
    number: usize,
    committed: u64,
) -> anyhow::Result<Instant> {
    let key = requests::key(0);
    hosted.wait_until("a node does not serve", Duration::from_millis(1), |cluster| {
        matches!(ask(cluster, number, &["GET", &key]), Some(Reply::Bulk(_)))
    })?;
    let mut connection = None;
    // The pause is longer here, as each query of the status costs the node something.
    hosted.wait_until("a node has not caught up", Duration::from_millis(4), |cluster| {
        let view = View::ask(&mut connection, &cluster.node(number).address);
        view.is_some_and(|view| view.applied >= committed)
    })
}

fn ask(cluster: &mut Cluster, number: usize, question: &[&str]) -> Option<Reply> {
    Client::connect(&cluster.node(number).address, TIMEOUT).ok()?.call(question).ok()
}

/// Fails unless a node itself has exactly this number of keys.
pub fn check_keys(hosted: &mut TestCluster, number: usize, keys: u64) -> anyhow::Result<()> {
    let mut client = Client::connect(&hosted.cluster.node(number).address, TIMEOUT)?;
    client.call(&["READONLY"])?; // otherwise the node would ask the leader
    let told = client.call(&["DBSIZE"])?;
    let right = told == Reply::Integer(keys as i64);
    ensure!(right, "node {number} should have {keys} keys, but reports {told:?}");
    Ok(())
}

/// Returns how many bytes of the disk a node's data directory takes, apart from retained history,
/// which has its own budget. A file that is removed meanwhile is not counted.
pub fn on_disk(directory: &Path) -> io::Result<u64> {
    let files = fs::read_dir(directory)?.flatten();
    let files = files.filter(|file| file.path().extension() != Some("retained".as_ref()));
    Ok(files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum())
}
