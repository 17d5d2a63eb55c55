//! A cluster in which some nodes use this project's implementation of ZeroMQ's protocol and others
//! use libzmq: `cargo test --features libzmq libzmq::`.

use client::Reply;

use crate::common::cluster::{Cluster, bulk, ok};
use crate::common::raft;

#[test]
fn nodes_with_and_without_the_library_are_one_cluster() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.set(1, "RAFT_PEER_TRANSPORT", "libzmq");
    cluster.start_all();
    let mut hits = 0;
    // In each round the leader is killed, and restarted with the given transport.
    for transport in ["zeromq", "libzmq", "zeromq", "libzmq"] {
        let (leader, term) = cluster.leader_after(0);
        for node in cluster.all() {
            hits += 1;
            assert_eq!(cluster.ask(node, &["INCR", "hits"]), Reply::Integer(hits));
        }
        let large = "x".repeat(900_000);
        assert_eq!(cluster.ask(leader, &["SET", "large", &large]), ok());
        cluster.kill(leader);
        cluster.leader_after(term);
        cluster.set(leader, "RAFT_PEER_TRANSPORT", transport);
        cluster.start(leader);
        cluster.caught_up();
        assert_eq!(cluster.ask(leader, &["GET", "large"]), bulk(&large));
    }
    for node in cluster.all() {
        assert_eq!(cluster.ask(node, &["GET", "hits"]), bulk(&hits.to_string()));
    }
}

#[test]
fn the_version_names_the_library_and_whether_it_has_curve() {
    let output = raft().arg("--version").output().expect("it runs");
    let (major, minor, patch) = zmq::version();
    let curve = if zmq::has("curve") == Some(true) { "with" } else { "without" };
    let version = env!("CARGO_PKG_VERSION");
    let line = format!(
        "raft {version} (libzmq {major}.{minor}.{patch} {curve} CURVE){}\n",
        crate::common::BUILD
    );
    assert_eq!(String::from_utf8(output.stdout).expect("text"), line);
}

#[test]
fn the_library_refuses_a_secret_that_it_could_not_keep() {
    let secret = ("RAFT_CLUSTER_SECRET", "5f1c0e7a9b3d48e2a6c47d10b8f3e95c");
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_PEER_TRANSPORT", "libzmq"), secret]);
    cluster.start_node(1).expect("it runs");
    assert_eq!(cluster.exit_code(1), Some(64));
    assert!(
        cluster.log(1)[0]
            .contains("cluster.secret: expected \"\", since libzmq does not support TLS")
    );
}
