//! Data nodes differ, and no majority shows which is wrong. The store then serves nobody, and each node
//! rebuilds its state. Neither replaces its data with the other's, until an operator has chosen one.

use std::fs;

use client::Reply;

use super::{
    IN_THE_LOG, OFTEN, VALUE, assert_nothing_quarantined, fill, filled, flip_in_memory,
    flip_on_disk, local_read, run,
};
use crate::common::application::also_embedded;
use crate::common::cluster::{Cluster, await_some, builder, bulk, is_refused, ok};
use crate::common::raft;
use crate::program::output::{done, failed};

/// Returns a cluster with a witness, its leader and its other data node.
fn beside_witness(settings: &[(&'static str, &'static str)]) -> (Cluster, usize, usize) {
    let small = [("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SEGMENT", "1MiB")];
    let mut cluster = Cluster::create(&builder(3, &small).settings(settings).witness(true));
    cluster.start_all();
    fill(&cluster);
    let leader = cluster.leader();
    (cluster, leader, 3 - leader)
}

fn is_marked(cluster: &Cluster, node: usize) -> bool {
    cluster.data_directory(node).join("disputed-data").exists()
}

/// Returns a cluster with a witness in which a rebuild has not helped, with the node whose snapshot is
/// wrong, and the one that has the correct data.
fn with_wrong_snapshot() -> (Cluster, usize, usize) {
    make_snapshot_wrong(beside_witness(&[]))
}

fn make_snapshot_wrong(
    (mut cluster, wrong, right): (Cluster, usize, usize),
) -> (Cluster, usize, usize) {
    flip_in_memory(&mut cluster, wrong);
    assert!(run(&cluster, wrong, &["snapshot"]).status.success());
    run(&cluster, wrong, &["verify"]);
    for node in [wrong, right] {
        cluster.log_where(node, |line| line.contains("to rebuild the disputed data"));
        cluster.log_where(node, |line| line.contains("no majority to determine which"));
    }
    (cluster, wrong, right)
}

fn assert_serves_nobody(cluster: &Cluster, node: usize) {
    let write = cluster.client(node).call(&["SET", "refused", "write"]).ok();
    let read = cluster.client(node).call(&["GET", "account"]).ok();
    for reply in [write, read, local_read(cluster, node, "account")] {
        let is_disputed = matches!(&reply, Some(Reply::Error(it)) if it.contains("data differs"));
        assert!(is_disputed, "node {node}: {reply:?}");
    }
}

/// Returns whether a node's backup has the intact value, or `None` if the node gives no backup.
fn backup_has_value(cluster: &Cluster, node: usize, flags: &[&str]) -> Option<bool> {
    let words = [&["backup", "-", "--format", "redis", "--no-compare"], flags].concat();
    let output = run(cluster, node, &words);
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).contains(VALUE))
}

/// Waits until the dispute of the first two nodes is over. They must never serve the wrong value.
fn await_agreement(cluster: &Cluster) {
    await_some("both serve", || {
        let replies = [1, 2].map(|node| local_read(cluster, node, "account"));
        let values = Vec::from_iter(replies.iter().flatten().filter(|it| !is_refused(it)));
        assert!(values.iter().all(|it| **it != bulk(&VALUE.replace("100", "109"))), "{replies:?}");
        (values == [&bulk(VALUE); 2] && !is_marked(cluster, 1) && !is_marked(cluster, 2))
            .then_some(())
    });
    assert_eq!(cluster.ask(1, &["SET", "after", "the dispute"]), ok());
}

fn assert_rebuild_repairs(mut cluster: Cluster, wrong: usize) {
    flip_in_memory(&mut cluster, wrong);
    cluster.log_where(wrong, |line| line.contains("to rebuild the disputed data"));
    await_agreement(&cluster);
    cluster.log_where(wrong, |line| line.contains("test the memory of both hosts"));
    assert_nothing_quarantined(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_rebuild_repairs_a_leader_beside_a_witness() {
    let (cluster, leader, _) = beside_witness(&[OFTEN]);
    assert_rebuild_repairs(cluster, leader);
}

#[test]
#[ignore = "slow"]
fn a_rebuild_repairs_a_follower_beside_a_witness() {
    let (cluster, _, follower) = beside_witness(&[OFTEN]);
    assert_rebuild_repairs(cluster, follower);
}

#[test]
#[ignore = "slow"]
fn a_rebuild_repairs_one_of_two_nodes() {
    assert_rebuild_repairs(filled(2, &[OFTEN]), 2);
}

#[test]
#[ignore = "slow"]
fn a_rebuild_repairs_one_of_three_nodes_while_another_is_down() {
    let mut cluster = filled(3, &[OFTEN]);
    cluster.kill(3);
    assert_rebuild_repairs(cluster, 1);
}

#[test]
#[ignore = "slow"]
fn a_wrong_snapshot_stops_both_nodes_until_an_operator_empties_one() {
    let (mut cluster, wrong, right) = with_wrong_snapshot();
    for node in [wrong, right] {
        assert_serves_nobody(&cluster, node);
        assert_eq!(backup_has_value(&cluster, node, &[]), None);
        assert_eq!(backup_has_value(&cluster, node, &["--allow-stale"]), Some(node == right));
    }
    // After a restart, the witness cannot tell whether the cluster requires a login.
    cluster.kill(3);
    cluster.start(3);
    await_some("the witness's refusal", || {
        let reply = cluster.admin(3).call(&["RAFT.TAKEOVER", "FILES"]).ok()?;
        matches!(reply, Reply::Error(text) if text.starts_with("NOAUTH this node is running"))
            .then_some(())
    });

    cluster.kill_at_once(&[wrong, right]);
    let recover = |nodes: &[usize]| {
        let from = nodes.iter().flat_map(|node| ["--from".into(), cluster.data_directory(*node)]);
        raft().args(["recover", "--plan"]).args(from).output().expect("it runs")
    };
    failed(&recover(&[wrong, right]), 65, "is disputed");
    assert!(
        done(&recover(&[wrong])).contains("is disputed, so the new cluster may hold wrong data")
    );
    cluster.start(wrong);
    assert_serves_nobody(&cluster, wrong);

    cluster.kill(wrong);
    fs::remove_dir_all(cluster.data_directory(wrong)).expect("its directory");
    cluster.start(right);
    cluster.start_node(wrong).expect("it starts");
    await_agreement(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_witness_does_not_wait_for_the_users_of_a_disputed_leader() {
    let (cluster, leader, follower) = beside_witness(&[]);
    assert_eq!(cluster.ask(leader, &["ACL", "SETUSER", "ann", "on", ">pw", "+@all"]), ok());
    let (cluster, ..) = make_snapshot_wrong((cluster, leader, follower));
    await_some("the witness's part of a restore", || {
        cluster.info(3).leader()?;
        let reply = cluster.admin(3).call(&["RAFT.TAKEOVER", "FILES"]).ok()?;
        matches!(reply, Reply::Bulk(_)).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn a_disputed_node_with_a_damaged_log_keeps_its_memory_and_its_files() {
    let (mut cluster, wrong, right) = beside_witness(&[]);
    flip_in_memory(&mut cluster, wrong);
    assert!(run(&cluster, wrong, &["snapshot"]).status.success());
    assert_eq!(cluster.ask(wrong, &["SET", "a later page", &"x".repeat(8192)]), ok());
    cluster.caught_up();
    flip_on_disk(&cluster, right, ".log", IN_THE_LOG);
    // Unlike `raft verify`, a backup has the data compared before any files are scrubbed.
    let backup =
        run(&cluster, wrong, &["backup", &cluster.directory().join("b").to_string_lossy()]);
    assert!(!backup.status.success(), "{backup:?}");
    // These come in either order.
    for words in ["keeps its files for now: its data differs", "no majority to determine which"] {
        await_some(words, || cluster.log(right).into_iter().find(|line| line.contains(words)));
    }
    assert_serves_nobody(&cluster, right);
    assert!(is_marked(&cluster, right));

    cluster.kill(right);
    cluster.start_node(right).expect("it starts");
    assert_eq!(cluster.exit_code(right), Some(65));
    assert_nothing_quarantined(&cluster);
}

#[test]
#[ignore = "slow"]
fn a_disputed_node_installs_no_snapshot_and_can_take_over() {
    let (mut cluster, wrong, right) = with_wrong_snapshot();
    // The operator lets the wrong node serve alone.
    cluster.kill_at_once(&[wrong, right]);
    fs::remove_file(cluster.data_directory(wrong).join("disputed-data")).expect("its mark");
    cluster.start(wrong);
    for _ in 0..40 {
        assert_eq!(cluster.ask(wrong, &["SET", "filler", &"x".repeat(100_000)]), ok());
    }
    assert_eq!(cluster.ask(wrong, &["SET", "newest", "write"]), ok());
    for _ in 0..2 {
        assert!(run(&cluster, wrong, &["snapshot"]).status.success());
        assert_eq!(cluster.ask(wrong, &["SET", "filler", "x"]), ok());
    }
    // A restarted leader has no entries left from before its snapshot.
    cluster.kill(wrong);
    cluster.start(wrong);
    assert_eq!(cluster.leader(), wrong);

    let earlier_lines = cluster.log(right).len();
    cluster.start(right);
    await_some("an offered snapshot", || {
        cluster.status(wrong)["members"][right - 1]["snapshot"].is_object().then_some(())
    });
    // The warning may come before the node is ready.
    await_some("the warning", || {
        cluster
            .log(right)
            .drain(earlier_lines..)
            .find(|line| line.contains("has had disputed data"))
    });
    assert_eq!(backup_has_value(&cluster, right, &["--allow-stale"]), Some(true));

    cluster.kill(wrong);
    fs::remove_dir_all(cluster.data_directory(wrong)).expect("its directory");
    cluster.start_node(wrong).expect("it starts");
    await_agreement(&cluster);
    assert_eq!(cluster.ask(wrong, &["GET", "newest"]), bulk("write"));
}

#[test]
#[ignore = "slow"]
fn a_disputed_leader_gives_no_snapshot_to_a_third_node() {
    let mut cluster = filled(3, &[("RAFT_STORAGE_SEGMENT", "1MiB")]);
    cluster.kill(3);
    flip_in_memory(&mut cluster, 1);
    for _ in 0..2 {
        for _ in 0..20 {
            assert_eq!(cluster.ask(1, &["SET", "filler", &"x".repeat(100_000)]), ok());
        }
        for node in [1, 2] {
            assert!(run(&cluster, node, &["snapshot"]).status.success());
        }
    }
    run(&cluster, 1, &["verify"]);
    for node in [1, 2] {
        cluster.log_where(node, |line| line.contains("to rebuild the disputed data"));
        cluster.log_where(node, |line| line.contains("no majority to determine which"));
    }
    cluster.start(3);
    cluster.log_where(cluster.leader(), |line| line.contains("waiting for a snapshot"));
    for node in [1, 2] {
        assert_serves_nobody(&cluster, node);
    }

    cluster.kill_at_once(&[1, 2]);
    fs::remove_dir_all(cluster.data_directory(1)).expect("its directory");
    fs::remove_file(cluster.data_directory(2).join("disputed-data")).expect("its mark");
    cluster.start(2);
    cluster.start_node(1).expect("it starts");
    await_agreement(&cluster);
    assert_eq!(cluster.ask(3, &["GET", "account"]), bulk(VALUE));
}

/// An application needs no majority: its leader checks itself, and then repairs the follower.
fn assert_application_repairs(mut cluster: Cluster, wrong: usize) {
    flip_in_memory(&mut cluster, wrong);
    cluster.log_where(wrong, |line| line.contains("has run on a replaced state"));
    await_agreement(&cluster);
    assert_nothing_quarantined(&cluster);
}

fn the_leader_of_an_application_is_repaired_beside_a_witness() {
    let (cluster, leader, _) = beside_witness(&[OFTEN]);
    assert_application_repairs(cluster, leader);
}

fn the_follower_of_an_application_is_repaired_beside_a_witness() {
    let (cluster, _, follower) = beside_witness(&[OFTEN]);
    assert_application_repairs(cluster, follower);
}

also_embedded![
    the_leader_of_an_application_is_repaired_beside_a_witness,
    the_follower_of_an_application_is_repaired_beside_a_witness,
];
