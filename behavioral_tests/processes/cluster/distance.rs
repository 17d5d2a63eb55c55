//! Nodes on long and on narrow links.

use std::time::Duration;

use crate::common::cluster::{Cluster, await_some, builder, bulk, ok};

/// The link carries a value in half a second, so a few copies of it would outlast the timeout.
#[test]
#[ignore = "slow"]
fn a_narrow_link_carries_one_long_value_after_the_other() {
    let settings =
        [("RAFT_HEARTBEAT", "10ms"), ("RAFT_ELECTION", "3s"), ("RAFT_CLIENT_TIMEOUT", "6s")];
    let mut cluster = Cluster::create(&builder(3, &settings).links());
    cluster.start_all();
    cluster.caught_up();
    cluster.links.all().for_each(|(from, to)| cluster.links.throttle(from, to, Some(1 << 20)));
    let value = "v".repeat(512 << 10);
    for node in cluster.all().repeat(2) {
        let reply = cluster.client(node).call(&["set", "key", &value]);
        assert_eq!(reply.expect("a reply"), ok(), "at node {node}");
    }
}

/// No election succeeds at this distance.
#[test]
#[ignore = "slow"]
fn nodes_that_are_too_far_apart_name_the_settings_with_which_they_serve() {
    let settings = [("RAFT_HEARTBEAT", "20ms"), ("RAFT_ELECTION", "100ms")];
    let mut cluster = Cluster::create(&builder(3, &settings).links());
    let one_way = Duration::from_millis(100);
    cluster.links.all().for_each(|(from, to)| cluster.links.delay(from, to, one_way));
    cluster.start_all();
    let warning = await_some("a node warns", || {
        let mut lines = cluster.all().into_iter().flat_map(|node| cluster.log(node));
        lines.find(|line| line.contains(" WARN ") && line.contains("set raft.election to"))
    });
    cluster.kill_all();
    for (variable, words) in [
        ("RAFT_ELECTION", "raft.election to "),
        ("RAFT_HEARTBEAT", "raft.heartbeat to "),
        ("RAFT_CLIENT_TIMEOUT", "client.timeout to at least "),
    ] {
        let value = warning.split(words).nth(1).and_then(|rest| rest.split([',', ' ']).next());
        (1..=3).for_each(|node| cluster.set(node, variable, value.expect(words)));
    }
    cluster.start_all();
    let (leader, term) = cluster.leader_after(0);
    for node in cluster.all() {
        assert_eq!(cluster.ask(node, &["set", "key", "value"]), ok());
        assert_eq!(cluster.ask(node, &["get", "key"]), bulk("value"));
    }
    assert_eq!(cluster.leader_after(0), (leader, term));
}
