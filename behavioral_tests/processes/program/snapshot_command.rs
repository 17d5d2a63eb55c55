//! `raft snapshot` with real processes: the snapshot covers everything that the node had applied,
//! is on disk before the reply, and is used at the next start. Also `raft status --limits`: a node
//! stays within its limits, however much is written.

use std::fs;
use std::path::PathBuf;
use std::process::Output;

use rustix::process::Signal;

use crate::common::cluster::{Cluster, await_some, bulk, ok};
use crate::common::raft;

fn snapshot(cluster: &Cluster, node: usize) -> Output {
    raft().args(["snapshot", "--at", &cluster.address(node)]).output().expect("it runs")
}

/// Returns the last index of the snapshot that `raft snapshot` reports, and the whole line.
fn told(output: &Output) -> (u64, String) {
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let line = String::from_utf8(output.stdout.clone()).expect("text");
    let position = line.split(' ').nth(7).expect("node 1 has a snapshot up to 5@3, 1.2 KiB");
    let index = position.split('@').next().and_then(|index| index.parse().ok());
    (index.expect("a position"), line)
}

/// Returns a node's snapshot files, unfinished ones included.
fn files(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let files = fs::read_dir(cluster.data_directory(node)).expect("a folder");
    let paths = files.map(|file| file.expect("a file").path());
    paths
        .filter(|path| path.to_string_lossy().contains(".snap"))
        .filter(|path| path.extension() != Some("retained".as_ref()))
        .collect()
}

#[test]
fn a_snapshot_is_taken_when_asked_for_and_started_from() {
    let mut cluster = Cluster::start_new(3, &[]);
    for number in 0..50 {
        let (key, value) = (format!("key{number}"), format!("value{number}"));
        assert_eq!(cluster.ask(1 + number % 3, &["SET", &key, &value]), ok());
    }
    let applied = cluster.caught_up();
    for node in cluster.data_nodes() {
        assert_eq!(cluster.info(node).number("raft_snapshot_index"), 0, "none is due by itself");
        let (covered, line) = told(&snapshot(&cluster, node));
        assert!(covered >= applied, "{line}");
        assert!(line.starts_with(&format!("node {node} has a snapshot up to ")), "{line}");
        assert_eq!(cluster.info(node).number("raft_snapshot_index"), covered);
        assert_eq!(files(&cluster, node).len(), 1, "{:?}", files(&cluster, node));
        // A leader may append entries of its own, and only those justify another snapshot.
        let (again, same) = told(&snapshot(&cluster, node));
        assert!(again <= cluster.info(node).number("raft_applied_index"), "{same}");
        assert!(again > covered || same == line, "{same} after {line}");
    }
    cluster.kill(2);
    let before = cluster.log(2).len();
    cluster.start(2);
    let begun = cluster.log(2)[before..].join("\n");
    assert!(begun.contains("a snapshot up to "), "{begun}");
    cluster.caught_up();
    let mut client = cluster.client(2);
    assert_eq!(client.call(&["READONLY"]).expect("an answer"), ok());
    for number in [0, 17, 49] {
        let value = client.call(&["GET", &format!("key{number}")]).expect("an answer");
        assert_eq!(value, bulk(&format!("value{number}")), "of its own");
    }
}

/// There is nothing to take a snapshot of, so the command fails and says why.
#[test]
fn a_node_that_has_applied_nothing_says_so() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.start(1); // alone of three, so nothing can be committed
    let output = snapshot(&cluster, 1);
    assert_eq!(output.status.code(), Some(69), "{output:?}");
    let line = String::from_utf8(output.stderr).expect("text");
    assert!(line.ends_with(": TRYAGAIN no snapshot: nothing has been applied yet\n"), "{line}");
    assert!(files(&cluster, 1).is_empty());
}

/// Returns the current value and the maximum of a limit, as `raft status -o json` shows them.
fn limit(cluster: &Cluster, node: usize, name: &str) -> (u64, Option<u64>) {
    let output = raft().args(["status", "-o", "json", "--at", &cluster.address(node)]).output();
    let status: serde_json::Value =
        serde_json::from_slice(&output.expect("it runs").stdout).expect("JSON");
    let rows = status["limits"].as_array().expect("limits");
    let row = rows.iter().find(|row| row["name"] == name).unwrap_or_else(|| panic!("no {name}"));
    (row["used"].as_u64().expect("a number"), row["limit"].as_u64())
}

#[test]
#[ignore = "slow"]
fn what_a_node_holds_stays_within_its_limits() {
    let small = [("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SEGMENT", "1MiB")];
    let cluster = Cluster::start_new(3, &small);
    let (leader, value) = (cluster.leader(), "x".repeat(4_000));
    let mut sessions = Vec::new();
    for number in 0..200 {
        assert_eq!(cluster.ask(leader, &["SET", &format!("key{}", number % 5), &value]), ok());
        if number % 50 == 0 {
            sessions.push(cluster.ask(leader, &["RAFT.SESSION", "OPEN"]));
        }
    }
    let at = cluster.address(leader);
    let output = raft().args(["cli", "--at", &at, "incr", "hits"]).output().expect("it runs");
    assert_eq!(output.stdout, b"1\n", "and its session is closed: it is not counted below");
    cluster.caught_up();
    for node in cluster.data_nodes() {
        let limit = |name: &str| limit(&cluster, node, name);
        assert_eq!(limit("sessions"), (sessions.len() as u64, Some(10_000)));
        assert_eq!(limit("session_answers"), (0, Some(64 << 20)));
        assert_eq!(limit("replies_not_taken"), (0, None), "time is the limit");
        assert_eq!(limit("log_in_memory").1, Some(256 << 10), "four times storage.snapshot");
        assert_eq!(limit("clients").1, Some(10_000));
        assert!((1..=2).contains(&limit("snapshots").0), "{:?}", limit("snapshots"));
        for name in [
            "log_since_snapshot",
            "log_in_memory",
            "log_on_disk",
            "waiting_requests",
            "uncommitted_writes",
            "in_flight_to_a_follower",
            "clients",
        ] {
            let (used, most) = limit(name);
            assert!(Some(used) <= most, "{name}: {used} of {most:?}");
        }
    }
    let output = raft().args(["status", "--limits", "--at", &cluster.address(leader)]).output();
    let table = String::from_utf8(output.expect("it runs").stdout).expect("text");
    for line in ["\nsessions ", "\nlog on disk ", " storage.snapshot\n", " refused: TRYAGAIN\n"] {
        assert!(table.contains(line), "{line} in {table}");
    }
    // The members' table above it grows with their addresses and figures.
    let (_, limits) = table.split_once("\n\n").expect("two tables");
    assert!(limits.lines().all(|line| line.chars().count() <= 80), "it fits a terminal: {table}");
}

/// The leader stops sending a snapshot to a follower that takes nothing for two seconds. It logs
/// this once, however long the follower is away.
#[test]
#[ignore = "slow"]
fn a_node_that_takes_nothing_of_a_snapshot_is_given_up_and_said() {
    let slow = [("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SNAPSHOT_RATE", "1MiB")];
    let mut cluster = Cluster::start_new(3, &slow);
    let leader = cluster.leader();
    let gone = cluster.others(leader)[0];
    cluster.caught_up();
    cluster.kill(gone);
    let value = "x".repeat(100_000);
    for number in 0..40 {
        assert_eq!(cluster.ask(leader, &["SET", &format!("key{number}"), &value]), ok());
    }
    cluster.ask(leader, &["RAFT.SNAPSHOT"]);
    cluster.start(gone);
    await_some("the transfer begins", || {
        let mut files = fs::read_dir(cluster.data_directory(gone)).ok()?.flatten();
        files.find(|file| file.file_name().to_string_lossy().starts_with("received-"))
    });
    cluster.signal(gone, Signal::STOP);
    let line = cluster.log_where(leader, |line| line.contains("aborted sending"));
    assert!(line.contains(" WARN "), "{line}");
    assert!(line.contains(&format!("a snapshot to node {gone}, which is not accepting")), "{line}");
    cluster.signal(gone, Signal::CONT);
    cluster.caught_up();
    assert!(cluster.info(gone).number("raft_snapshot_index") > 0, "it was sent one");
    let said = |line: &&String| line.contains("aborted sending");
    assert_eq!(cluster.log(leader).iter().filter(said).count(), 1);
}
