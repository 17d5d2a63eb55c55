//! What applications see: `ROLE`, the replies while there is no leader, and their data afterwards.

use std::time::{Duration, Instant};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, await_some, bulk, is_refused};

const TIMEOUT: Duration = Duration::from_secs(3);
const SETTINGS: [(&str, &str); 1] = [("RAFT_CLIENT_TIMEOUT", "3s")];

fn role(client: &mut Client) -> Vec<Reply> {
    match client.call(&["ROLE"]).expect("an answer") {
        Reply::Array(parts) => parts,
        other => panic!("no role: {other:?}"),
    }
}

/// Returns a node's host and port as they appear in the reply to `ROLE`.
fn address(cluster: &Cluster, node: usize) -> (Reply, i64) {
    let address = cluster.address(node);
    let (host, port) = address.rsplit_once(':').expect("HOST:PORT");
    (bulk(host), port.parse().expect("a port"))
}

#[test]
fn only_the_leader_calls_itself_master_and_all_name_the_addresses_for_clients() {
    let mut cluster = Cluster::start_new(3, &SETTINGS);
    cluster.caught_up();
    let leader = cluster.leader();
    let replicas = Vec::from_iter(cluster.data_nodes().into_iter().filter(|node| *node != leader));
    let followers = replicas.iter().map(|&node| {
        let (host, port) = address(&cluster, node);
        Reply::Array(vec![host, bulk(&port.to_string()), bulk("0")])
    });
    let followers: Vec<Reply> = followers.collect();
    let said = role(&mut cluster.client(leader));
    assert_eq!(said[..2], [bulk("master"), Reply::Integer(0)]);
    let Reply::Array(named) = &said[2] else { panic!("no followers: {said:?}") };
    let all =
        named.len() == followers.len() && followers.iter().all(|follower| named.contains(follower));
    assert!(all, "{named:?} instead of {followers:?}");
    let Reply::Bulk(info) = cluster.ask(leader, &["INFO", "replication"]) else {
        panic!("no text")
    };
    let info = String::from_utf8_lossy(&info);
    let last = format!("\nslave{}:", replicas.len() - 1);
    for node in replicas {
        let line = format!(":ip=127.0.0.1,port={},state=online,offset=", address(&cluster, node).1);
        assert!(info.contains(&line) && info.contains(&last), "{info}");
        let (host, port) = address(&cluster, leader);
        let expected = [bulk("slave"), host, Reply::Integer(port), bulk("connected")];
        assert_eq!(role(&mut cluster.client(node))[..4], expected);
    }
    let alone = cluster.others(leader)[0];
    for node in cluster.others(alone) {
        cluster.kill(node);
    }
    let mut client = cluster.client(alone);
    await_some("a node without a leader", || {
        let said = role(&mut client);
        assert_eq!(said[0], bulk("slave"));
        (said[3] == bulk("connect")).then_some(())
    });
}

/// `LOADING` and `CLUSTERDOWN` promise the same: the request was not applied. `raft init` chooses
/// `LOADING`; nodes whose configuration is older than the setting still say `CLUSTERDOWN`.
#[test]
#[ignore = "slow"]
fn without_a_majority_only_the_first_request_of_a_connection_waits() {
    let mut cluster = Cluster::bootstrap(3, &SETTINGS);
    cluster.set(2, "RAFT_CLIENT_UNAVAILABLE", "clusterdown");
    for (node, word) in [(1, "LOADING"), (2, "CLUSTERDOWN")] {
        cluster.start(node);
        let mut client = cluster.client(node);
        for (request, words) in
            [&["SET", "a", "1"][..], &["GET", "a"], &["INCR", "n"]].iter().enumerate()
        {
            let begin = Instant::now();
            let reply = client.call(words).expect("an answer");
            let (waited, shown) = (begin.elapsed(), format!("{reply:?}"));
            assert!(is_refused(&reply) && reply.is_unavailable(), "{shown}");
            assert!(shown.contains(&format!("{word} no leader for ")), "{shown}");
            assert!(
                shown.ends_with("; not applied, safe to repeat; nodes heard: 1 of 3\")"),
                "{shown}"
            );
            let whole = TIMEOUT - Duration::from_millis(50);
            assert_eq!(waited > whole, request == 0, "{waited:?}: {shown}");
        }
        if node == 1 {
            cluster.start(2);
            cluster.leader();
            assert_eq!(client.call(&["INCR", "n"]).expect("an answer"), Reply::Integer(1));
            cluster.kill_all();
        }
    }
}

#[test]
fn what_a_script_writes_to_each_type_outlives_the_leader() {
    let mut cluster = Cluster::start_new(3, &[]);
    let (leader, term) = cluster.leader_after(0);
    let script = "redis.call('hset', 'h', 'f', 1) redis.call('rpush', 'l', 1) redis.call('sadd', 's', 1) \
                  redis.call('zadd', 'z', 1, 1) return redis.call('xadd', 'x', '5-1', 'f', 1)";
    assert_eq!(cluster.ask(leader, &["EVAL", script, "0"]), bulk("5-1"));
    cluster.kill(leader);
    let (next, _) = cluster.leader_after(term);
    for count in [["HLEN", "h"], ["LLEN", "l"], ["SCARD", "s"], ["ZCARD", "z"], ["XLEN", "x"]] {
        assert_eq!(cluster.ask(next, &count), Reply::Integer(1), "{count:?}");
    }
}
