//! The longest request and the longest string.

use client::Reply;

use super::limits::{MIB, is_error};
use crate::common::cluster::{Cluster, ask, await_some, builder, ok};
use crate::common::{raft, raft_as_operator};

const ROOMY: [(&str, &str); 2] = [("RAFT_MEMORY", "1GiB"), ("RAFT_CLIENT_TIMEOUT", "15s")];

/// Returns a text in which a part at the wrong place would show.
fn text(mebibytes: usize) -> String {
    String::from_iter((0..mebibytes << 4).map(|block| format!("{block:08}").repeat(8 << 10)))
}

#[test]
#[ignore = "slow"]
fn a_large_transaction_is_applied_once_although_the_leader_dies_between_its_parts() {
    let mut cluster = Cluster::create(&builder(3, &ROOMY).links());
    cluster.start_all();
    let (before, leader) = (cluster.caught_up(), cluster.leader());
    let follower = cluster.others(leader)[0];
    cluster.links.throttle(follower, leader, Some(4 << 20));
    let (mut client, job) = (cluster.client(follower), "j".repeat(10_000));
    let requests =
        [vec![vec!["multi"]], vec![vec!["rpush", "jobs", &job]; 2_000], vec![vec!["exec"]]];
    client.send_all(&requests.concat()).unwrap();
    let applied = || cluster.info(follower).number("raft_applied_index");
    await_some("some parts", || (applied() >= before + 5).then_some(()));
    assert_eq!(cluster.ask(leader, &["llen", "jobs"]), Reply::Integer(0));
    cluster.kill(leader);
    let last = (0..2_002).fold(Reply::Nil, |_, _| client.receive().unwrap());
    assert!(last == Reply::Array((1..=2_000).map(Reply::Integer).collect()));
    cluster.links.throttle(follower, leader, None);
    cluster.start(leader);
    cluster.caught_up();
    assert_eq!(cluster.ask(leader, &["llen", "jobs"]), Reply::Integer(2_000));
    assert!(
        raft().args(["verify", "--at", &cluster.address(1)]).output().unwrap().status.success()
    );
}

#[test]
#[ignore = "slow"]
fn large_requests_work_with_users_databases_sessions_and_tracking() {
    let cluster = Cluster::start_new(1, &ROOMY);
    let (mut client, value) = (cluster.client(1), text(21));
    for line in
        ["acl setuser app on >pw ~* +@all", "auth app pw", "select 3", "client tracking on noloop"]
    {
        assert_eq!(ask(&mut client, &Vec::from_iter(line.split(' '))), ok());
    }
    let Reply::Integer(session) = ask(&mut client, &["raft.session", "open"]) else {
        panic!("an id")
    };
    let append = ["raft.do", &session.to_string(), "1", "append", "k", &value];
    (0..2).for_each(|_| assert_eq!(ask(&mut client, &append), Reply::Integer(21 << 20)));
    assert_eq!(ask(&mut client, &["set", "k", "short", "ifeq", &value]), ok());
    assert_eq!(
        ask(&mut client, &["eval_ro", "return #ARGV[1]", "1", "k", &value]),
        Reply::Integer(21 << 20)
    );
    assert_eq!(cluster.ask(1, &["dbsize"]), Reply::Integer(0));

    assert!(is_error(&ask(&mut client, &["brpoplpush", "a", &value, "1"]), "command): 16.0 MiB"));
    assert_eq!(ask(&mut client, &["config", "set", "maxmemory", "40mb"]), ok());
    assert_eq!(ask(&mut client, &append), Reply::Integer(21 << 20), "a retry gets its reply");
    let next = [&append[..2], &["2"], &append[3..]].concat();
    for words in [&next, &next, &append[3..]] {
        assert!(is_error(&ask(&mut client, words), "(half of maxmemory): 20.0 MiB"));
    }
}

#[test]
#[ignore = "slow"]
fn a_client_that_goes_away_leaves_no_room_reserved() {
    let mut cluster = Cluster::create(&builder(3, &ROOMY).links());
    cluster.start_all();
    cluster.caught_up();
    cluster.await_memory_reports();
    let (leader, value) = (cluster.leader(), text(33));
    let follower = cluster.others(leader)[0];
    for is_killed in [true, false] {
        cluster.links.throttle(follower, leader, Some(4 << 20));
        let (mut client, before) = (cluster.client(follower), cluster.caught_up());
        let Reply::Integer(id) = ask(&mut client, &["client", "id"]) else { panic!("an id") };
        // With this reply unread, closing the socket resets the connection.
        client.send(&["ping"]).unwrap();
        client.send(&["set", "abandoned", &value]).unwrap();
        let applied = || cluster.info(follower).number("raft_applied_index");
        await_some("a part", || (applied() >= before + 2).then_some(()));
        match is_killed {
            true => assert_eq!(
                cluster.ask(follower, &["client", "kill", "id", &id.to_string()]),
                Reply::Integer(1)
            ),
            false => drop(client),
        }
        cluster.links.throttle(follower, leader, None);
        // While it waits for room, a request makes ten entries a second.
        let before = cluster.caught_up();
        assert_eq!(cluster.ask(leader, &["set", "next", &value]), ok());
        assert!(cluster.caught_up() < before + 100);
    }
    assert_eq!(cluster.ask(leader, &["exists", "abandoned"]), Reply::Integer(0));
}

#[test]
#[ignore = "slow"]
fn large_writes_to_a_full_cache_wait_for_eviction() {
    let cluster = Cluster::start_new(1, &ROOMY);
    let (mut client, value) = (cluster.client(1), text(12));
    let setting = ["config", "set", "maxmemory", "64mb", "maxmemory-policy", "volatile-ttl"];
    assert_eq!(ask(&mut client, &setting), ok());
    let fill = "for i = 1, 64000 do redis.call('setex', i, 999, ARGV[1]) end";
    assert_eq!(ask(&mut client, &["eval", fill, "0", &"v".repeat(1000)]), Reply::Nil);
    let requests = [
        vec!["setrange", "a", "12000000", "x"],
        vec!["setrange", "b", "12000000", "x"],
        vec!["set", "small", "1"],
        vec!["set", "c", &value],
        vec!["multi"],
        vec!["copy", "c", "d"],
        vec!["exec"],
    ];
    client.send_all(&requests).unwrap();
    let replies = requests.map(|_| client.receive().unwrap());
    assert!(!replies.iter().any(|reply| matches!(reply, Reply::Error(_))), "{replies:?}");
    assert!(cluster.info(1).number("used_memory") < (64 + 17) * MIB);
    assert_eq!(cluster.ask(1, &["exists", "a", "b", "small", "c", "d"]), Reply::Integer(5));
}

#[test]
#[ignore = "slow"]
fn a_small_learner_keeps_large_requests_out_of_the_log_until_it_is_removed() {
    let mut cluster = Cluster::create(&builder(1, &ROOMY).spare_nodes(1));
    cluster.start_all();
    cluster.set(1, "RAFT_MEMORY", "256MiB");
    let learner = cluster.join().expect("a node with the new setting of the first");
    let change = |words: &[&str]| {
        let done = raft_as_operator()
            .arg("member")
            .args(words)
            .args(["--yes", "--at", &cluster.address(1)])
            .output();
        assert!(done.as_ref().unwrap().status.success(), "{done:?}");
    };
    change(&["add", &cluster.address(learner), "--learner"]);
    let value = text(60);
    for (node, whose) in [(1, &*format!("node {learner}")), (learner, "this node")] {
        let reply = cluster.ask(node, &["set", "k", &value]);
        assert!(is_error(&reply, &format!("of the memory of {whose}): 16.0 MiB")), "{reply:?}");
    }
    assert!(cluster.info(learner).number("raft_log_bytes") < MIB);
    change(&["remove", &learner.to_string()]);
    assert_eq!(cluster.ask(1, &["set", "k", &value]), ok());
    assert!(cluster.ask(1, &["get", "k"]) == Reply::Bulk(value.into()));
}

#[test]
#[ignore = "slow"]
fn the_longest_string_reaches_a_node_that_was_away_and_outlives_a_restart() {
    let settings = [
        ("RAFT_MEMORY", "2GiB"),
        ("RAFT_HEARTBEAT", "300ms"),
        ("RAFT_ELECTION", "3s"),
        ("RAFT_CLIENT_TIMEOUT", "25s"),
        ("RAFT_STORAGE_SNAPSHOT_RATE", "1GiB"),
    ];
    let mut cluster = Cluster::start_new(3, &settings);
    cluster.caught_up();
    cluster.await_memory_reports();
    let [_, away, follower] = cluster.roles();
    cluster.kill(away);
    let (mut whole, longest) = (String::new(), (16 << 20) - 16);
    for (letter, length) in [("a", longest), ("b", 3 * longest), ("e", 64)] {
        let part = letter.repeat(length);
        whole += &part;
        assert_eq!(
            cluster.ask(follower, &["append", "k", &part]),
            Reply::Integer(whole.len() as i64)
        );
    }
    let refused = cluster.ask(follower, &["append", "k", "f"]);
    assert!(matches!(&refused, Reply::Error(text) if text.contains("exceeds")), "{refused:?}");
    cluster.start(away);
    cluster.caught_up();
    cluster.ask(away, &["raft.snapshot"]);
    cluster.kill_all();
    cluster.start_all();
    cluster.caught_up();
    assert!(cluster.ask(away, &["get", "k"]) == Reply::Bulk(whole.into()));
}
