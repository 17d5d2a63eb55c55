//! What Prometheus and probes learn at `http.listen`.

use std::io::Read;
use std::net::{TcpListener, TcpStream};

use crate::common::TIMEOUT;
use crate::common::cluster::{Cluster, await_some};
use crate::common::http::{exchange, get, metric, monitored};
use crate::common::shape::Shape;

#[test]
fn metrics_follow_requests_and_leaders() {
    let (mut cluster, http) = monitored(3);
    let leader = cluster.leader();
    let follower = cluster.others(leader)[0];
    cluster.ask(follower, &["SET", "a", "1"]);
    let last = cluster.caught_up() as f64;
    for node in cluster.all() {
        assert_eq!(metric(http(node), "etcd_server_is_leader"), f64::from(node == leader));
        assert!(metric(http(node), "etcd_server_proposals_applied_total") >= last);
        assert!(cluster.is_witness(node) || metric(http(node), r#"raft_keys{db="0"}"#) == 1.0);
        assert_eq!(metric(http(node), "raft_members_listed"), 3.0);
    }
    assert_eq!(metric(http(leader), "raft_writes_available"), 1.0);
    assert_eq!(metric(http(follower), r#"raft_commands_total{command="set"}"#), 1.0);
    for (node, stage) in
        [(follower, "queue"), (follower, "sync"), (leader, "replication"), (leader, "apply")]
    {
        let sum = format!("raft_stage_duration_seconds_sum{{stage=\"{stage}\"}}");
        await_some(stage, || (metric(http(node), &sum) > 0.0).then_some(()));
    }
    cluster.ask(leader, &["MGET", "a", "a", "none"]);
    assert_eq!(metric(http(leader), "raft_keyspace_hits_total"), 2.0);
    assert_eq!(metric(http(leader), "raft_keyspace_misses_total"), 1.0);
    let changes = || metric(http(follower), "etcd_server_leader_changes_seen_total");
    let before = changes();
    cluster.kill(leader);
    await_some("a change of leaders", || (changes() > before).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_majority_lives_but_is_not_ready() {
    let (mut cluster, http) = monitored(3);
    let ready = |node| await_some("ready", || (get(http(node), "/readyz").0 == 200).then_some(()));
    cluster.all().into_iter().for_each(ready);
    let alone = cluster.leader();
    cluster.kill_at_once(&cluster.others(alone));
    assert_eq!(get(http(alone), "/readyz").0, 503);
    assert_eq!(get(http(alone), "/livez"), (200, "ok\n".to_owned()));
    cluster.client(alone).call(&["SET", "a", "1"]).expect("an error");
    assert_eq!(metric(http(alone), "etcd_server_has_leader"), 0.0);
    if Shape::current() == Shape::Secure {
        // A user's write fails earlier, at the read that checks the user.
        assert!(metric(http(alone), "etcd_server_read_indexes_failed_total") >= 1.0);
    } else {
        assert_eq!(metric(http(alone), "etcd_server_proposals_failed_total"), 1.0);
    }
    cluster.start_all();
    ready(alone);
}

#[test]
#[ignore = "slow"]
fn bad_requests_and_idle_connections_keep_no_probe_out() {
    let (_cluster, http) = monitored(1);
    let idle: Vec<_> = (0..100).map(|_| TcpStream::connect(http(1)).expect("it listens")).collect();
    assert_eq!(exchange(http(1), "HEAD /livez?verbose HTTP/1.1\r\n\r\n"), (200, String::new()));
    idle[0].set_nonblocking(true).expect("a socket");
    assert_eq!((&idle[0]).read(&mut [0]).ok(), Some(0), "the oldest has made room");
    assert_eq!(get(http(1), "/").0, 404);
    assert_eq!(get(http(1), &"/".repeat(20_000)).0, 431);
    assert_eq!(exchange(http(1), "POST /metrics HTTP/1.1\r\n\r\n").0, 405);
    assert_eq!(exchange(http(1), "*1\r\n$4\r\nPING\r\n").0, 400);
    idle[99].set_read_timeout(Some(TIMEOUT)).expect("a time-out");
    assert_eq!((&idle[99]).read(&mut [0]).ok(), Some(0), "none stays for ever");
}

#[test]
#[ignore = "slow"]
fn a_node_whose_port_is_taken_says_so_and_ends() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut cluster = Cluster::bootstrap(1, &[]);
    cluster.set(1, "RAFT_HTTP_LISTEN", taken.local_addr().expect("bound").to_string());
    cluster.start_node(1).expect("it starts");
    assert_eq!(cluster.exit_code(1), Some(1));
    assert!(cluster.log(1).concat().contains("change http.listen"));
}
