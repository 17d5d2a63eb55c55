//! More slow writes than a cluster can apply, from clients that give up on them.

use client::Reply;

use super::limits::is_error;
use crate::common::cluster::{Cluster, await_some, bulk};

/// Counts its runs, each of which takes a good part of a second.
const SLOW: &str = "for i = 1, 3e7 do end return redis.call('incr', 'runs')";
const CALLS: i64 = 100;

fn number(cluster: &Cluster, node: usize, key: &str) -> i64 {
    await_some("a reply", || match cluster.ask(node, &["INCRBY", key, "0"]) {
        Reply::Integer(number) => Some(number),
        _ => None,
    })
}

#[test]
#[ignore = "slow"]
fn most_slow_writes_of_clients_that_have_left_are_discarded() {
    let cluster = Cluster::start_new(3, &[]);
    let (leader, term) = cluster.leader_after(0);
    for node in cluster.data_nodes() {
        let mut clients = Vec::from_iter((0..CALLS).map(|_| cluster.client(node)));
        clients.iter_mut().for_each(|client| client.send(&["EVAL", SLOW, "0"]).unwrap());
    }
    // This call waits behind all slow writes that were kept.
    await_some("a slow write", || {
        matches!(cluster.ask(leader, &["EVAL", SLOW, "0"]), Reply::Integer(_)).then_some(())
    });
    let runs = number(&cluster, leader, "runs");
    assert!((2..CALLS / 2).contains(&runs), "{runs}");
    assert_eq!(cluster.leader_after(0), (leader, term));
}

#[test]
#[ignore = "slow"]
fn a_write_that_waits_too_long_is_refused_with_the_reason_and_has_no_effect() {
    let cluster = Cluster::start_new(1, &[("RAFT_MAX_BUSY", "1s")]);
    let node = cluster.leader();
    let mut clients = Vec::from_iter((0..2 * CALLS).map(|_| cluster.client(node)));
    clients.iter_mut().for_each(|client| client.send(&["EVAL", SLOW, "0"]).unwrap());
    let replies = Vec::from_iter(clients.iter_mut().map(|client| client.receive().unwrap()));
    let refused = replies.iter().filter(|it| is_error(it, "TRYAGAIN")).count() as i64;
    assert!(
        replies.iter().any(|it| is_error(it, "faster than they can be applied")),
        "{replies:?}"
    );
    assert_eq!(number(&cluster, node, "runs"), 2 * CALLS - refused);
}

#[test]
fn writes_that_are_sent_without_waiting_for_replies_take_effect() {
    let cluster = Cluster::start_new(3, &[]);
    let node = cluster.leader();
    // One at a time, since a write that has to wait for admission is dropped with its connection.
    for count in 1..=20 {
        cluster.client(node).send(&["EVAL", "return redis.call('incr', 'count')", "0"]).unwrap();
        let count = bulk(&count.to_string());
        await_some("the write", || (cluster.ask(node, &["GET", "count"]) == count).then_some(()));
    }
}
