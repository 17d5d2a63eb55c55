//! `client.mode`: what nodes tell clients that they are.

use client::Reply;

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};

fn list(reply: Reply) -> Vec<Reply> {
    let Reply::Array(list) = reply else { panic!("no list: {reply:?}") };
    list
}

fn text(reply: Reply) -> String {
    let Reply::Bulk(bytes) = reply else { panic!("no text: {reply:?}") };
    String::from_utf8(bytes).expect("text")
}

/// Returns the addresses in a node's reply to `CLUSTER SLOTS`, the master's first.
fn owners(cluster: &Cluster, node: usize) -> Vec<String> {
    let [range] =
        <[Reply; 1]>::try_from(list(cluster.ask(node, &["CLUSTER", "SLOTS"]))).expect("one range");
    let range = list(range);
    assert_eq!(range[..2], [Reply::Integer(0), Reply::Integer(16_383)]);
    let address = |owner: &Reply| match &list(owner.clone())[..] {
        [host, Reply::Integer(port), _, _] => format!("{}:{port}", text(host.clone())),
        other => panic!("no node: {other:?}"),
    };
    range[2..].iter().map(address).collect()
}

#[test]
#[ignore = "slow"]
fn every_node_calls_itself_master_if_it_is_to() {
    let cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "Master")]);
    for node in cluster.data_nodes() {
        assert_eq!(cluster.info(node).text("role"), "master");
        assert_eq!(list(cluster.ask(node, &["ROLE"]))[0], bulk("master"));
        let hello = list(cluster.ask(node, &["HELLO"]));
        assert_eq!(hello[8..12], ["mode", "standalone", "role", "master"].map(bulk));
        let disabled = Reply::Error("ERR This instance has cluster support disabled".into());
        assert_eq!(cluster.ask(node, &["CLUSTER", "SLOTS"]), disabled);
    }
}

#[test]
fn the_nodes_are_one_shard_whose_master_is_the_leader() {
    let cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "cluster")]);
    let leader = cluster.leader();
    let master = text(cluster.ask(leader, &["CLUSTER", "MYID"]));
    let data_nodes = cluster.data_nodes();
    for &node in &data_nodes {
        let ask = |line: &str| cluster.ask(node, &Vec::from_iter(line.split(' ')));
        let owners = await_some("all nodes", || {
            Some(owners(&cluster, node)).filter(|all| all.len() == data_nodes.len())
        });
        assert_eq!(owners[0], cluster.address(leader));
        let info = cluster.info(node);
        assert_eq!([info.text("cluster_enabled"), info.text("redis_mode")], ["1", "cluster"]);
        assert_eq!(list(ask("CONFIG GET cluster-enabled"))[1], bulk("yes"));
        assert!(text(ask("CLUSTER INFO")).starts_with("cluster_state:ok\r\n"));
        let (id, nodes) = (text(ask("CLUSTER MYID")), text(ask("CLUSTER NODES")));
        let own = nodes.lines().find(|line| line.starts_with(&id)).expect("its own line");
        let own = Vec::from_iter(own.split(' '));
        assert!(own[1].starts_with(&format!("{}@", cluster.address(node))), "{nodes}");
        match node == leader {
            true => assert_eq!([own[2], own[3], own[8]], ["myself,master", "-", "0-16383"]),
            false => assert_eq!([own[2], own[3], own[7]], ["myself,slave", &master, "connected"]),
        }
        assert_eq!(list(ask(&format!("CLUSTER REPLICAS {master}"))).len(), data_nodes.len() - 1);
        let shard = list(list(ask("CLUSTER SHARDS")).remove(0));
        assert_eq!(list(list(shard[3].clone()).remove(0))[..2], [bulk("id"), bulk(&master)]);
        assert_eq!(ask("MSET a 1 b 2"), ok(), "keys of two slots, at any node");
    }
    // As Redis 8.8 computes them.
    for (key, slot) in [
        ("a", 15495),
        ("", 0),
        ("x{a}y{b}", 15495),
        ("{}a", 10875),
        ("x{{a}}", 10276),
        ("}a{", 11710),
    ] {
        assert_eq!(cluster.ask(1, &["CLUSTER", "KEYSLOT", key]), Reply::Integer(slot), "{key}");
    }
}

#[test]
#[ignore = "slow"]
fn all_slots_have_a_master_whoever_is_killed() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "cluster")]);
    let first = cluster.leader();
    cluster.kill(first);
    let second = cluster.leader();
    let last =
        cluster.all().into_iter().find(|node| ![first, second].contains(node)).expect("three");
    await_some("the survivors", || {
        (owners(&cluster, last) == [cluster.address(second), cluster.address(last)]).then_some(())
    });
    let nodes = text(cluster.ask(last, &["CLUSTER", "NODES"]));
    let dead = nodes.lines().find(|line| line.contains(&cluster.address(first))).expect("a line");
    assert!(dead.contains(" slave,fail ") && dead.ends_with(" disconnected"), "{nodes}");
    cluster.kill(second);
    await_some("a node that is alone", || {
        text(cluster.ask(last, &["CLUSTER", "INFO"])).contains("cluster_state:fail").then_some(())
    });
    assert_eq!(owners(&cluster, last)[1..], [cluster.address(last)], "clients are sent elsewhere");
}

#[test]
#[ignore = "slow"]
fn readonly_hides_no_write_from_the_clients_of_a_former_master() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "cluster")]);
    let former = cluster.leader();
    let connect = || {
        let mut client = cluster.client(former);
        assert_eq!(ask(&mut client, &["READONLY"]), ok());
        client
    };
    let mut of_master = connect();
    assert!(matches!(cluster.ask(former, &["RAFT.TRANSFER"]), Reply::Bulk(_)));
    let (mut writer, mut reader) = (connect(), connect());
    for value in (0..100).map(|number| number.to_string()) {
        assert_eq!(ask(&mut writer, &["SET", "a", &value]), ok());
        assert_eq!(ask(&mut reader, &["GET", "a"]), bulk(&value));
    }
    cluster.caught_up();
    cluster.kill_at_once(&cluster.others(former));
    for client in [&mut of_master, &mut writer] {
        assert!(client.call(&["GET", "a"]).expect("a reply").is_unavailable());
    }
    assert_eq!(ask(&mut reader, &["GET", "a"]), bulk("99"), "a replica's reader goes on");

    cluster.kill(former);
    cluster.start(former);
    let mut reconnected = cluster.client(former);
    assert_eq!(ask(&mut reconnected, &["READONLY"]), ok());
    assert!(reconnected.call(&["GET", "a"]).expect("a reply").is_unavailable());
}

#[test]
#[ignore = "slow"]
fn the_counts_of_subscribers_add_up_over_all_nodes_and_over_the_masters() {
    let cluster = Cluster::start_new(3, &[("RAFT_CLIENT_MODE", "cluster")]);
    let mut subscriber = cluster.client(cluster.others(cluster.leader())[0]);
    for command in ["SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE"] {
        ask(&mut subscriber, &[command, "c"]);
    }
    for node in cluster.data_nodes() {
        let share = i64::from(node == cluster.leader());
        for count in ["NUMSUB", "SHARDNUMSUB"] {
            assert_eq!(
                list(cluster.ask(node, &["PUBSUB", count, "c"])),
                [bulk("c"), Reply::Integer(share)]
            );
        }
        assert_eq!(cluster.ask(node, &["PUBSUB", "NUMPAT"]), Reply::Integer(share));
        assert_eq!(list(cluster.ask(node, &["PUBSUB", "CHANNELS"])).len() as i64, share);
    }
}
