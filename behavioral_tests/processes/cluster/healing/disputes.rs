//! Two data nodes and a witness have no majority that could show which data is wrong. Neither data node
//! may then replace its data with the other's, until an operator has emptied one.

use std::fs;

use super::{
    IN_THE_LOG, OFTEN, VALUE, assert_nothing_quarantined, fill, flip_in_memory, flip_on_disk,
    local_read, run,
};
use crate::common::cluster::{Cluster, await_some, builder, bulk, ok};

/// Returns a cluster whose leader has wrong data, with that node and the one that has the correct data.
fn with_wrong_leader() -> (Cluster, usize, usize) {
    let settings = [OFTEN, ("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SEGMENT", "1MiB")];
    let mut cluster = Cluster::create(&builder(3, &settings).witness(true));
    cluster.start_all();
    fill(&cluster);
    let wrong = cluster.leader();
    let right = 3 - wrong;
    flip_in_memory(&mut cluster, wrong);
    await_some("the mark", || cluster.data(right).join("disputed-data").exists().then_some(()));
    (cluster, wrong, right)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_disputed_node_with_a_damaged_log_keeps_its_files() {
    let (mut cluster, _, right) = with_wrong_leader();
    flip_on_disk(&cluster, right, ".log", IN_THE_LOG);
    cluster.log_where(right, |line| line.contains("keeps its files for now: its data differs"));
    assert_eq!(local_read(&cluster, right, "account"), Some(bulk(VALUE)));

    cluster.kill(right);
    cluster.start_node(right).expect("it starts");
    assert_eq!(cluster.exit_code(right), Some(65));
    assert_nothing_quarantined(&cluster);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_disputed_node_installs_no_snapshot_and_can_take_over() {
    let (mut cluster, wrong, right) = with_wrong_leader();
    cluster.kill(right);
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

    cluster.start(right);
    await_some("an offered snapshot", || {
        cluster.status(wrong)["members"][right - 1]["snapshot"].is_object().then_some(())
    });
    cluster.log_where(right, |line| line.contains("kept data that differed"));
    assert_eq!(local_read(&cluster, right, "account"), Some(bulk(VALUE)));

    cluster.kill(wrong);
    fs::remove_dir_all(cluster.data(wrong)).expect("its directory");
    cluster.start_node(wrong).expect("it starts");
    await_some("equal data", || run(&cluster, right, &["verify"]).status.success().then_some(()));
    await_some("no mark", || (!cluster.data(right).join("disputed-data").exists()).then_some(()));
    assert_eq!(cluster.ask(wrong, &["GET", "account"]), bulk(VALUE));
    assert_eq!(cluster.ask(wrong, &["GET", "newest"]), bulk("write"));
}
