//! How clients of Redis make sure of their data: `WAIT`, `WAITAOF` and `BGSAVE`.

use client::Reply::{self, Integer};

use crate::common::cluster::{Cluster, ask, await_some, ok};

#[test]
fn wait_counts_the_followers_that_hold_the_write_and_waits_for_more() {
    let mut cluster = Cluster::start_new(3, &[]);
    let leader = cluster.leader();
    let [follower, absent] = cluster.others(leader)[..] else { unreachable!() };
    for node in [leader, follower] {
        let mut client = cluster.client(node);
        assert_eq!(ask(&mut client, &["set", "a", "1"]), ok());
        assert_eq!(ask(&mut client, &["wait", "2", "0"]), Integer(2));
        assert_eq!(ask(&mut client, &["wait", "3", "20"]), Integer(2));
        cluster.kill(absent);
        assert_eq!(ask(&mut client, &["set", "a", "2"]), ok());
        assert_eq!(ask(&mut client, &["wait", "2", "50"]), Integer(1));
        client.send(&["waitaof", "1", "2", "0"]).unwrap();
        await_some("the wait", || {
            (cluster.info(node).number("blocked_clients") == 1).then_some(())
        });
        cluster.start(absent);
        assert_eq!(client.receive().unwrap(), Reply::Array(vec![Integer(1), Integer(2)]));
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
