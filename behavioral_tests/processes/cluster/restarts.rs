//! Restarts of one node after another: clients of the others get no error, and clients of the node
//! itself are answered whatever it has taken.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};

/// Counts a key up until told to stop, or until the connection ends. Returns the last count, and
/// whether the connection still stands.
fn count_up(mut client: Client, key: &str, is_over: &AtomicBool) -> (i64, bool) {
    let mut count = 0;
    while !is_over.load(Ordering::Relaxed) {
        match client.call(&["INCR", key]) {
            Ok(reply) => {
                count += 1;
                assert_eq!(reply, Reply::Integer(count), "{key}");
            }
            Err(_) => return (count, false),
        }
    }
    (count, true)
}

#[test]
#[ignore = "slow"]
fn every_node_is_restarted_in_turn_and_no_client_is_left_in_doubt() {
    let mut cluster = Cluster::start_new(3, &[]);
    for node in cluster.all() {
        let is_over = AtomicBool::new(false);
        let key = |at: usize| format!("{at} while {node} restarts");
        let counts: Vec<(usize, (i64, bool))> = thread::scope(|scope| {
            let counting = |at: usize| {
                let (client, key, is_over) = (cluster.client(at), key(at), &is_over);
                (at, scope.spawn(move || count_up(client, &key, is_over)))
            };
            let clients: Vec<_> = cluster.data_nodes().into_iter().map(counting).collect();
            await_some("counts of all", || {
                let is_counted = |at: usize| cluster.ask(node, &["GET", &key(at)]) != Reply::Nil;
                cluster.data_nodes().into_iter().all(is_counted).then_some(())
            });
            cluster.node(node).stop().expect("it ends well");
            cluster.start(node);
            is_over.store(true, Ordering::Relaxed);
            clients.into_iter().map(|(at, one)| (at, one.join().expect("no error"))).collect()
        });
        for (at, (count, stands)) in counts {
            assert_eq!(stands, at != node, "connection to {at} while {node} restarts");
            assert_eq!(cluster.ask(node, &["GET", &key(at)]), bulk(&count.to_string()), "{at}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn an_expired_key_does_not_return_when_a_node_restarts_without_a_leader() {
    let mut cluster = Cluster::start_new(3, &[]);
    let [leader, follower, _] = cluster.roles();
    assert_eq!(cluster.ask(leader, &["SET", "lasting", "here", "EX", "1000"]), ok());
    assert_eq!(cluster.ask(leader, &["SET", "brief", "here", "EX", "3"]), ok());
    cluster.caught_up();
    cluster.ask(follower, &["RAFT.SNAPSHOT"]);
    cluster.kill_all();
    cluster.start(follower);
    let mut client = cluster.client(follower);
    assert_eq!(ask(&mut client, &["READONLY"]), ok());
    await_some("the expiry", || (ask(&mut client, &["GET", "brief"]) == Reply::Nil).then_some(()));
    assert_eq!(ask(&mut client, &["GET", "lasting"]), bulk("here"));
}
