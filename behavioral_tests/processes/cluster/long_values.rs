//! The longest request and the longest string.

use client::Reply;

use crate::common::cluster::Cluster;

#[test]
#[ignore = "slow"]
fn the_longest_string_reaches_a_node_that_was_away_and_outlives_a_restart() {
    let settings = [
        ("RAFT_HEARTBEAT", "300ms"),
        ("RAFT_ELECTION", "3s"),
        ("RAFT_CLIENT_TIMEOUT", "25s"),
        ("RAFT_STORAGE_SNAPSHOT_RATE", "1GiB"),
    ];
    let mut cluster = Cluster::start_new(3, &settings);
    cluster.caught_up();
    let [follower, away] = cluster.others(cluster.leader())[..] else { panic!("two followers") };
    cluster.kill(away);
    let (mut whole, longest) = (String::new(), (16 << 20) - 16);
    for (letter, length) in
        [("a", longest), ("b", longest), ("c", longest), ("d", longest), ("e", 64)]
    {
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
