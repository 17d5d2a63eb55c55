//! How real nodes report lasting problems in their logs, in `raft status` and in `INFO`: silent
//! nodes, a missing leader, and old or duplicate copies of a data directory.

use std::fs;
use std::path::Path;

use crate::common::cluster::{Cluster, await_some};
use crate::common::shape::Shape;
use crate::common::{Ports, Process, raft};

/// Returns the output of `raft status` for a node.
fn status(cluster: &Cluster, node: usize) -> String {
    let output = raft().args(["status", "--at", &cluster.address(node)]).output();
    String::from_utf8(output.expect("it runs").stdout).expect("text")
}

/// Waits for a node's next warning that contains all of these words.
fn warns(cluster: &mut Cluster, node: usize, words: &[&str]) -> String {
    let is_meant =
        |line: &str| line.contains(" WARN ") && words.iter().all(|word| line.contains(word));
    cluster.log_where(node, is_meant)
}

/// Copies a directory that has no subdirectories.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).expect("a new folder");
    for file in fs::read_dir(from).expect("a folder") {
        let file = file.expect("readable");
        fs::copy(file.path(), to.join(file.file_name())).expect("a copy");
    }
}

#[test]
#[ignore = "slow"]
fn a_node_says_whom_it_misses_and_when_they_are_back() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.start(1);
    warns(&mut cluster, 1, &["no leader for ", "nodes heard: 1 of 3", "node 2", "node 3"]);
    assert!(status(&cluster, 1).contains("node 1 says: no leader for "), "{}", status(&cluster, 1));
    cluster.start_all();
    cluster.log_where(1, |line| line.contains(" INFO ") && line.contains("there is a leader"));

    let leader = cluster.leader();
    let lost = cluster.others(leader)[0];
    cluster.kill(lost);
    let silent = format!("node {lost} has been silent for ");
    warns(&mut cluster, leader, &[&silent, "the cluster survives 0 more failures"]);
    let told = await_some("the status has it", || {
        let told = status(&cluster, leader);
        told.contains(&format!("node {leader} says: {silent}")).then_some(told)
    });
    let summary = told.lines().find(|line| line.starts_with("term ")).expect("a summary");
    assert!(summary.contains("survives 0 more failures"), "{told}");
    let info = cluster.info(leader);
    let expected = 1 + u64::from(cluster.is_witness(3)); // its budget is being used
    assert_eq!((info.number("raft_troubles"), info.number("raft_survives")), (expected, 0));
    assert!(info.text("raft_trouble0").starts_with("silent: "), "{}", info.text("raft_trouble0"));
    assert_eq!(cluster.status(leader)["troubles"][0]["about"], lost.to_string());

    cluster.start(lost);
    let back = format!("node {lost} is responding again, after ");
    cluster.log_where(leader, |line| line.contains(" INFO ") && line.contains(&back));
    await_some("all is well", || (cluster.info(leader).number("raft_troubles") == 0).then_some(()));
}

#[test]
fn the_verdict_follows_a_lost_node_and_a_full_memory() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let at = cluster.address(leader);
    let run = |words: &[&str]| raft().env("RAFT_AT", &at).args(words).output().expect("it runs");
    let can_stop = |node: usize| run(&["status", "--can-stop", &node.to_string()]).status.code();
    await_some("any node may stop", || (1..=3).all(|node| can_stop(node) == Some(0)).then_some(()));

    let others = cluster.others(leader);
    cluster.kill(others[0]);
    assert_eq!(can_stop(leader), Some(69), "at once, before the leader misses that node");
    assert_eq!([others[0], others[1]].map(can_stop), [Some(0), Some(69)]);

    assert!(run(&["cli", "SET", "a", &"a".repeat(10_000)]).status.success());
    assert!(run(&["cli", "CONFIG", "SET", "maxmemory", "1000"]).status.success());
    let health = await_some("writes are refused", || {
        Some(cluster.status(leader)["health"].take()).filter(|health| health["writes"] == false)
    });
    assert_eq!((&health["obstacle"], &health["reads"]), (&"full-memory".into(), &true.into()));
    let told = status(&cluster, leader);
    assert!(told.contains("survives 0 more failures; the memory is full: writes"), "{told}");
    assert!(!run(&["cli", "SET", "b", "1"]).status.success());
}

#[test]
#[ignore = "slow"]
fn no_node_can_be_stopped_while_another_replays_its_log() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_STORAGE_SNAPSHOT", "1GiB")]);
    let [leader, follower, _] = cluster.roles();
    for _ in 0..100 {
        cluster.ask(leader, &["EVAL", "for i = 1, 3e6 do end return redis.call('incr', 'n')", "0"]);
    }
    let committed = cluster.caught_up();
    cluster.kill(follower);
    cluster.start(follower);
    let words = ["status", "--can-stop", &leader.to_string(), "--at", &cluster.address(leader)];
    await_some("the leader may stop", || {
        raft().args(words).output().expect("it runs").status.success().then_some(())
    });
    let applied = cluster.status(follower)["members"][follower - 1]["applied"].as_u64();
    assert!(applied >= Some(committed), "{applied:?} of {committed}");
}

#[test]
#[ignore = "slow"]
fn an_old_copy_of_a_directory_does_not_stay_unnoticed() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let node = cluster.others(leader)[0];
    cluster.kill(node);
    let (data, backup) =
        (cluster.data_directory(node), cluster.data_directory(node).with_extension("backup"));
    copy(&data, &backup);
    for _ in 0..2 {
        cluster.start(node);
        cluster.ask(leader, &["INCR", "hits"]);
        cluster.caught_up();
        cluster.kill(node);
    }
    fs::remove_dir_all(&data).expect("it is there");
    fs::rename(&backup, &data).expect("put back");
    cluster.start(node);
    let told = await_some("a warning of the old copy", || {
        let mut lines = cluster.all().into_iter().flat_map(|each| cluster.log(each));
        lines.find(|line| line.contains(" WARN ") && line.contains("older than this node's state"))
    });
    assert!(told.contains(&format!("node={node}")), "{told}");
}

/// The copy cannot ask the others before it starts. Otherwise it would refuse to.
#[test]
#[ignore = "slow"]
fn a_directory_that_runs_twice_is_told_by_the_others() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let node = cluster.others(leader)[0];
    cluster.kill(node);
    let (data, copied) =
        (cluster.data_directory(node), cluster.data_directory(node).with_extension("copy"));
    copy(&data, &copied);
    cluster.start(node);
    let ports = Ports::claim(4).expect("free ports");
    let [clients, peers, nobody, no_other] =
        [0, 1, 2, 3].map(|number| ports.address(number).to_string());
    let mut file = fs::read_to_string(data.with_extension("toml")).expect("a configuration");
    for (other, nobody) in cluster.others(node).into_iter().zip([nobody, no_other]) {
        file = file.replace(&format!("\"{}\"", cluster.address(other)), &format!("\"{nobody}\""));
    }
    let of_copy = copied.with_extension("copy.toml");
    fs::write(&of_copy, file).expect("it is written");
    let mut clone = raft();
    clone.arg("serve").arg("--config").arg(&of_copy).arg("--data").arg(&copied);
    clone.args(["--client-listen", &clients, "--peer-listen", &peers]);
    let _clone = Process::start(clone.envs(Shape::current().node_variables(&node.to_string())));
    await_some("a warning of two processes", || {
        let mut lines = cluster.others(node).into_iter().flat_map(|each| cluster.log(each));
        lines.find(|line| line.contains(&format!("two processes have run as node {node}")))
    });
}
