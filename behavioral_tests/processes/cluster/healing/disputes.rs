//! Two data nodes and a witness have no majority that could show which data is wrong. Neither data node
//! may then replace its data with the other's, until an operator has emptied one.

use std::fs;

use serde_json::json;

use super::{
    IN_THE_LOG, OFTEN, VALUE, assert_nothing_quarantined, fill, flip_in_memory, flip_on_disk,
    local_read, run,
};
use crate::common::cluster::{Cluster, await_some, builder, bulk, is_refused, ok};
use crate::common::raft;
use crate::program::output::{done, failed};

/// Returns a cluster whose leader has wrong data, with that node and the one that has the correct data.
fn with_wrong_leader(settings: &[(&'static str, &'static str)]) -> (Cluster, usize, usize) {
    let small = [OFTEN, ("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SEGMENT", "1MiB")];
    let mut cluster = Cluster::create(&builder(3, &small).settings(settings).witness(true));
    cluster.start_all();
    fill(&cluster);
    let wrong = cluster.leader();
    let right = 3 - wrong;
    flip_in_memory(&mut cluster, wrong);
    let is_marked = |node| cluster.data(node).join("disputed-data").exists();
    await_some("the marks", || (is_marked(right) && is_marked(wrong)).then_some(()));
    (cluster, wrong, right)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_disputed_node_with_a_damaged_log_keeps_its_files() {
    let (mut cluster, _, right) = with_wrong_leader(&[]);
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
    let (mut cluster, wrong, right) = with_wrong_leader(&[]);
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
    let has_value = |node, flags: &[&str]| {
        let words = [&["backup", "-", "--format", "redis", "--no-compare"], flags].concat();
        let output = run(&cluster, node, &words);
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).contains(VALUE))
    };
    assert_eq!(has_value(wrong, &["--allow-stale"]), Some(false));
    assert_eq!(has_value(right, &["--allow-stale"]), Some(true));
    assert_eq!(has_value(right, &[]), None);

    cluster.kill(wrong);
    fs::remove_dir_all(cluster.data(wrong)).expect("its directory");
    cluster.start_node(wrong).expect("it starts");
    await_some("equal data", || run(&cluster, right, &["verify"]).status.success().then_some(()));
    await_some("no mark", || (!cluster.data(right).join("disputed-data").exists()).then_some(()));
    assert_eq!(cluster.ask(wrong, &["GET", "account"]), bulk(VALUE));
    assert_eq!(cluster.ask(wrong, &["GET", "newest"]), bulk("write"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_disputed_node_is_neither_dispensable_nor_abandoned() {
    let settings = [("RAFT_WITNESS_LOG", "1MiB"), ("RAFT_WITNESS_ABANDON_AFTER", "1s")];
    let (mut cluster, wrong, right) = with_wrong_leader(&settings);
    let health = await_some("a verdict that, of the voters, only the witness may stop", || {
        let health = cluster.status(wrong)["health"].take();
        let dispensable = health["dispensable"].as_array()?;
        let may_stop = ["1", "2", "3"].map(|name| dispensable.contains(&json!(name)));
        (may_stop == [false, false, true]).then_some(health)
    });
    assert_eq!(health["survives"], 0);

    cluster.kill(right);
    let (mut client, filler) = (cluster.client(wrong), "x".repeat(100_000));
    let mut is_accepted =
        || !is_refused(&client.call(&["SET", "filler", &filler]).expect("a reply"));
    await_some("a full witness", || (!is_accepted()).then_some(()));
    // The warning takes longer than `abandon_after`.
    cluster.log_where(wrong, |line| line.contains("has been silent"));
    assert!(!is_accepted());

    cluster.kill(wrong);
    let recover = |nodes: &[usize]| {
        let from = nodes.iter().flat_map(|node| ["--from".into(), cluster.data(*node)]);
        raft().args(["recover", "--plan"]).args(from).output().expect("it runs")
    };
    failed(&recover(&[wrong, right]), 65, "is disputed");
    assert!(
        done(&recover(&[wrong])).contains("is disputed, so the new cluster may hold wrong data")
    );

    fs::remove_dir_all(cluster.data(wrong)).expect("its directory");
    cluster.start(right);
    cluster.start_node(wrong).expect("it starts");
    assert_eq!(cluster.ask(right, &["GET", "account"]), bulk(VALUE));
}
