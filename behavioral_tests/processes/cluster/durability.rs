//! How clients of Redis make sure of their data: `WAIT`, `WAITAOF` and `BGSAVE`.

use client::Reply::{self, Integer};

use crate::common::cluster::{Cluster, ask, await_some, ok};
use crate::common::shape::Shape;

#[test]
fn wait_counts_the_followers_that_hold_the_write_and_waits_for_more() {
    let mut cluster = Cluster::start_new(3, &[]);
    let [leader, absent, third] = cluster.roles();
    // A witness is no copy of the data, and a standby is one.
    let copies = (cluster.data_nodes().len() - 1 + Shape::current().standbys()) as i64;
    let [fewer, all, more] = [copies - 1, copies, copies + 1].map(|count| count.to_string());
    for node in cluster.data_nodes().into_iter().filter(|node| [leader, third].contains(node)) {
        let mut client = cluster.client(node);
        assert_eq!(ask(&mut client, &["set", "a", "1"]), ok());
        assert_eq!(ask(&mut client, &["wait", &all, "0"]), Integer(copies));
        assert_eq!(ask(&mut client, &["wait", &more, "20"]), Integer(copies));
        cluster.kill(absent);
        assert_eq!(ask(&mut client, &["set", "a", "2"]), ok());
        assert_eq!(ask(&mut client, &["wait", &fewer, "0"]), Integer(copies - 1));
        assert_eq!(ask(&mut client, &["wait", &all, "50"]), Integer(copies - 1));
        client.send(&["waitaof", "1", &all, "0"]).unwrap();
        await_some("the wait", || {
            (cluster.info(node).number("blocked_clients") == 1).then_some(())
        });
        cluster.start(absent);
        assert_eq!(client.receive().unwrap(), Reply::Array(vec![Integer(1), Integer(copies)]));
    }
}

#[test]
fn bgsave_takes_a_snapshot_of_which_lastsave_tells() {
    let cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["set", "a", "1"]), ok());
    let (applied, started) = (cluster.caught_up(), cluster.info(1).number("rdb_last_save_time"));
    let is_later = || cluster.info(1).number("server_time_usec") / 1_000_000 > started;
    await_some("the next second", || is_later().then_some(()));
    assert_eq!(cluster.ask(1, &["lastsave"]), Integer(started as i64));
    cluster.ask(1, &["bgsave"]);
    let is_saved = || cluster.ask(1, &["lastsave"]) != Integer(started as i64);
    await_some("the snapshot", || is_saved().then_some(()));
    let info = cluster.info(1);
    assert!(info.number("raft_snapshot_index") >= applied);
    assert_eq!(info.number("rdb_bgsave_in_progress"), 0);
}
