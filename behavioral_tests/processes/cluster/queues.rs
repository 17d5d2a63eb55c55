//! Clients that wait or listen, at any node, while leaders change.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{env, thread};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, ask, await_some, bulk};
use crate::common::{Process, raft};

fn await_sleepers(cluster: &Cluster, node: usize, count: u64) {
    await_some("sleepers", || {
        (cluster.info(node).number("blocked_clients") == count).then_some(())
    });
}

fn subscriber(cluster: &Cluster, node: usize) -> Client {
    let mut client = cluster.client(node);
    assert_eq!(
        ask(&mut client, &["subscribe", "c"]),
        Reply::Array(vec![bulk("subscribe"), bulk("c"), Reply::Integer(1)])
    );
    client
}

fn assert_closed(client: &mut Client) {
    let got = client.receive();
    assert!(got.as_ref().is_err_and(|it| it.kind() != std::io::ErrorKind::WouldBlock), "{got:?}");
}

fn await_count(cluster: &Cluster, node: usize, count: i64) {
    let counted = Reply::Array(vec![bulk("c"), Reply::Integer(count)]);
    await_some("the count", || {
        (cluster.ask(node, &["pubsub", "numsub", "c"]) == counted).then_some(())
    });
}

#[test]
fn a_waiter_sleeps_through_the_death_of_the_leader() {
    let mut cluster = Cluster::start_new(3, &[]);
    let [leader, one, other] = cluster.roles();
    let mut waiter = cluster.client(one);
    waiter.send(&["brpop", "q", "0"]).unwrap();
    await_sleepers(&cluster, one, 1);
    cluster.kill(leader);
    cluster.ask(other, &["lpush", "q", "job"]);
    assert_eq!(waiter.receive().unwrap(), Reply::Array(vec![bulk("q"), bulk("job")]));
}

#[test]
#[ignore = "slow"]
fn the_nodes_take_turns_at_a_token_that_all_want() {
    let cluster = Cluster::start_new(3, &[]);
    let is_over = &AtomicBool::new(false);
    let counts = thread::scope(|scope| {
        let start_worker = |node| {
            let mut client = cluster.client(node);
            scope.spawn(move || {
                let mut count = 0;
                while !is_over.load(SeqCst) {
                    client.call(&["blpop", "token", "0"]).unwrap();
                    count += 1;
                    is_over.fetch_or(count == 100, SeqCst);
                    client.call(&["rpush", "token", "1"]).unwrap();
                }
                count
            })
        };
        let workers = Vec::from_iter(cluster.data_nodes().into_iter().map(start_worker));
        cluster.data_nodes().into_iter().for_each(|node| await_sleepers(&cluster, node, 1));
        cluster.ask(1, &["rpush", "token", "1"]);
        Vec::from_iter(workers.into_iter().map(|worker| worker.join().unwrap()))
    });
    assert!(counts.iter().all(|count| *count > 30), "{counts:?}");
}

#[test]
#[ignore = "slow"]
fn subscribers_of_a_dead_node_stop_counting_and_those_of_a_lone_one_are_closed() {
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_TIMEOUT", "1500ms")]);
    let [_one, _two, mut three] = [1, 2, 3].map(|node| subscriber(&cluster, node));
    await_count(&cluster, 3, 3);
    cluster.kill(1);
    await_count(&cluster, 3, 2);
    cluster.kill(2);
    assert_closed(&mut three);
    // After an error reply, client libraries would not subscribe again.
    for _ in 0..3 {
        let mut again = cluster.client(3);
        again.send_all(&[vec!["subscribe".to_owned(), "c".to_owned()]]).expect("sent");
        assert_closed(&mut again);
    }
    cluster.start(2);
    await_count(&cluster, 3, 0);
    let _again = subscriber(&cluster, 3);
    await_count(&cluster, 3, 1);
}

/// `TEST_MESSAGES=100000 TEST_KILLS=20` in the environment make it longer.
#[test]
#[ignore = "slow"]
fn subscribers_at_living_nodes_get_each_message_once_and_in_order_while_leaders_die() {
    let number = |name, usual| env::var(name).map_or(usual, |text| text.parse().unwrap());
    let (messages, kills): (u64, u64) = (number("TEST_MESSAGES", 3_000), number("TEST_KILLS", 3));
    let mut cluster = Cluster::start_new(3, &[("RAFT_CLIENT_TIMEOUT", "10s")]);
    let mut publisher = cluster.client(1);
    let readers = [(); 2].map(|()| {
        let mut client = subscriber(&cluster, 1);
        thread::spawn(move || {
            for text in (0..messages).map(|number| bulk(&number.to_string())) {
                assert_eq!(
                    client.receive().unwrap(),
                    Reply::Array(vec![bulk("message"), bulk("c"), text])
                );
            }
        })
    });
    for (round, victim) in (0..kills).zip(cluster.data_nodes().split_off(1).into_iter().cycle()) {
        await_some("a hand-over", || {
            let at = cluster.address(1);
            raft()
                .args(["transfer", &victim.to_string(), "--at", &at])
                .output()
                .unwrap()
                .status
                .success()
                .then_some(())
        });
        let numbers = round * messages / kills..(round + 1) * messages / kills;
        let publishing = thread::spawn(move || {
            for some in Vec::from_iter(numbers).chunks(10) {
                publisher
                    .send_all(&Vec::from_iter(
                        some.iter().map(|n| vec!["publish".into(), "c".into(), n.to_string()]),
                    ))
                    .unwrap();
                some.iter()
                    .for_each(|_| assert_eq!(publisher.receive().unwrap(), Reply::Integer(2)));
            }
            publisher
        });
        cluster.kill(victim);
        publisher = publishing.join().unwrap();
        cluster.start(victim);
        cluster.caught_up();
    }
    readers.into_iter().for_each(|reader| reader.join().unwrap());
}

#[test]
fn raft_cli_waits_and_subscribes() {
    let cluster = Cluster::start_new(1, &[]);
    let start = |words: &[&str]| {
        Process::start(raft().args(["cli", "--at", &cluster.address(1)]).args(words))
    };
    let (mut waiter, mut listener) = (start(&["blpop", "q", "0"]), start(&["subscribe", "c"]));
    await_sleepers(&cluster, 1, 1);
    await_count(&cluster, 1, 1);
    cluster.ask(1, &["rpush", "q", "job"]);
    cluster.ask(1, &["publish", "c", "news"]);
    waiter.line_where(|line| line == "job");
    listener.line_where(|line| line == "news");
    assert_eq!(waiter.exit_code(), Some(0));
}
