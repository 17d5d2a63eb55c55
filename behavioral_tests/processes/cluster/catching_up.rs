//! A node that is being refilled never answers for the cluster from its own empty state.

use std::fs;

use client::Reply;

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::{Ports, http};

#[test]
#[ignore = "slow"]
fn an_empty_node_forwards_or_refuses() {
    let slow = [("RAFT_STORAGE_SNAPSHOT", "64KiB"), ("RAFT_STORAGE_SNAPSHOT_RATE", "64KiB")];
    let mut cluster = Cluster::start_new(3, &slow);
    let leader = cluster.leader();
    let node = cluster.others(leader)[0];
    let (get, set) =
        (["CONFIG", "GET", "maxmemory-policy"], |to| ["CONFIG", "SET", "maxmemory-policy", to]);
    let policy = |name| Reply::Array(vec![bulk("maxmemory-policy"), bulk(name)]);
    assert_eq!(cluster.ask(leader, &set("allkeys-lru")), ok());
    for key in 0..100 {
        cluster.ask(leader, &["SET", &key.to_string(), &"x".repeat(100_000)]);
    }
    cluster.caught_up();
    cluster.ask(leader, &["RAFT.SNAPSHOT"]);
    cluster.kill(node);
    fs::remove_dir_all(cluster.data_directory(node)).unwrap();
    let ports = Ports::claim(1).expect("a free port");
    cluster.set(node, "RAFT_HTTP_LISTEN", ports.address(0).to_string());
    cluster.start(node);
    await_some("a leader", || cluster.info(node).leader());

    let client = &mut cluster.client(node);
    assert_eq!(ask(client, &get), policy("allkeys-lru"));
    ask(client, &["MULTI"]);
    ask(client, &set("noeviction"));
    assert!(format!("{:?}", ask(client, &["EXEC"])).contains("cannot be changed inside MULTI"));
    for name in ["noeviction", "volatile-ttl"] {
        assert_eq!(ask(client, &set(name)), ok());
        assert_eq!(cluster.ask(leader, &get), policy(name));
    }
    ask(client, &["READONLY"]);
    assert_eq!(ask(client, &["DBSIZE"]), Reply::Integer(100));
    assert_eq!(http::get(ports.address(0), "/readyz").0, 503, "though reads through it succeed");

    cluster.kill_at_once(&cluster.others(node));
    assert_eq!(cluster.info(node).number("raft_recovering"), 1);
    for words in [&["DBSIZE"][..], &get, &set("noeviction"), &["RAFT.TRANSFER", "4"]] {
        assert!(client.call(words).unwrap().is_unavailable(), "{words:?}");
    }
    assert_eq!(ask(client, &["CONFIG", "SET", "timeout", "100"]), ok());
    assert!(matches!(ask(client, &["CONFIG", "GET", "timeout"]), Reply::Array(_)));
}
