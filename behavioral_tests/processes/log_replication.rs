//! Log replication with real processes: every node ends up with the same log, entry for entry, and
//! it contains every acknowledged write (paper, section 5.3).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicI64, Ordering};
use std::thread;

use client::{Client, Reply};

use crate::common::cluster::{Cluster, await_some, bulk, is_refused, is_uncertain, ok};

/// An entry as `raft inspect` shows it: `5@3  SET a 1`.
#[derive(Debug, PartialEq, Eq)]
struct Shown<'a> {
    index: u64,
    term: u64,
    command: &'a str,
}

fn shown(line: &str) -> Shown<'_> {
    let (position, command) = line.split_once("  ").expect("position, then command");
    let (index, term) = position.split_once('@').expect("index@term");
    let number = |text: &str| text.parse().expect("a number");
    Shown { index: number(index), term: number(term), command }
}

/// Waits until all nodes are up to date, kills them, and compares their logs. Returns the log.
fn converged(cluster: &mut Cluster) -> Vec<String> {
    let logs = cluster.converged_logs();
    for (log, node) in logs.iter().zip(1..) {
        assert_eq!(*log, logs[0], "node {node}'s against node 1's");
    }
    logs[0].clone()
}

/// Returns the positions in a running node's log, as `RAFT.LOG` shows them.
fn positions(cluster: &Cluster, node: usize) -> Vec<String> {
    let reply = cluster.client(node).call(&["RAFT.LOG", "1000"]).expect("an answer");
    let Reply::Array(positions) = reply else { panic!("an array: {reply:?}") };
    let text = |reply| match reply {
        Reply::Bulk(bytes) => String::from_utf8(bytes).expect("text"),
        other => panic!("a string: {other:?}"),
    };
    positions.into_iter().map(text).collect()
}

/// Reads a key from a node's own state, which may be old.
fn local(cluster: &Cluster, node: usize, key: &str) -> Reply {
    let mut client = cluster.client(node);
    assert_eq!(client.call(&["READONLY"]).expect("an answer"), ok());
    client.call(&["GET", key]).expect("an answer")
}

#[test]
fn an_entry_has_command_index_and_term_and_is_the_same_on_all_nodes() {
    let mut cluster = Cluster::start_new(3, &[]);
    let mut acknowledged = Vec::new();
    for round in 0..2 {
        for number in 0..15 {
            let (key, value) = (format!("key-{round}-{number}"), format!("value {number}"));
            let node = 1 + number % 3;
            if cluster.ask(node, &["SET", &key, &value]) == ok() {
                acknowledged.push(format!("SET {key} \"{value}\""));
            }
        }
        let (leader, term) = cluster.leader_after(0);
        cluster.kill(leader);
        cluster.leader_after(term);
        cluster.start(leader);
    }
    assert!(acknowledged.len() >= 25, "{acknowledged:?}");

    cluster.caught_up();
    let running: Vec<_> =
        cluster.data_nodes().iter().map(|node| positions(&cluster, *node)).collect();
    let lines = converged(&mut cluster);
    let log: Vec<Shown> = lines.iter().map(|line| shown(line)).collect();
    for positions in running {
        let kept: Vec<String> =
            log.iter().map(|entry| format!("{}@{}", entry.index, entry.term)).collect();
        assert_eq!(positions, kept[..positions.len()]);
    }
    let indexes: Vec<u64> = log.iter().map(|entry| entry.index).collect();
    assert_eq!(indexes, (1..=log.len() as u64).collect::<Vec<u64>>());
    assert!(log.is_sorted_by_key(|entry| entry.term));
    let terms: BTreeSet<u64> = log.iter().map(|entry| entry.term).collect();
    assert!(terms.len() >= 3, "{terms:?}");
    for term in terms {
        let first = log.iter().find(|entry| entry.term == term).expect("just seen");
        assert!(first.command.starts_with("(start of the term"), "{first:?}");
    }
    // The commands were sent one after the other, so the log has them in this order.
    let mut commands = log.iter().map(|entry| entry.command);
    for command in &acknowledged {
        assert!(commands.any(|other| other == command), "{command} in {log:#?}");
    }
}

#[test]
fn a_follower_that_was_away_gets_what_it_missed() {
    let mut cluster = Cluster::start_new(3, &[]);
    let away = cluster.others(cluster.leader())[0];
    cluster.kill(away);
    let mut client = cluster.client(cluster.leader());
    for number in 1..=200 {
        let reply = client.call(&["SET", "key", &number.to_string()]).expect("an answer");
        assert!(reply == ok() || is_refused(&reply) || is_uncertain(&reply), "{reply:?}");
    }
    let present = cluster.others(away);
    assert_eq!(cluster.ask(present[0], &["SET", "key", "last"]), ok());
    let missed = cluster.caught_up() - cluster.entries(away).len() as u64;
    assert!(missed > 150, "{missed}");

    cluster.start(away);
    cluster.caught_up();
    assert_eq!(local(&cluster, away, "key"), bulk("last"));
    // With the entries that it received, the node can be part of a majority.
    let other = present.into_iter().find(|node| *node != cluster.leader());
    let (other, (_, term)) = (other.expect("a follower"), cluster.leader_after(0));
    cluster.kill(other);
    cluster.leader_after(term - 1);
    assert_eq!(cluster.ask(away, &["SET", "key", "later"]), ok());
    cluster.start(other);
    let log = converged(&mut cluster);
    assert!(log.len() as u64 > missed);
}

/// Entries that an old leader wrote while it was alone are replaced by what was committed since.
#[test]
fn a_log_that_went_its_own_way_is_replaced_from_where_it_did() {
    let patient = [("RAFT_ELECTION", "2s")];
    let mut cluster = Cluster::start_new(3, &patient);
    // From a single slow sample, admission would expect too much work to log the ten writes below.
    (0..30).for_each(|_| assert_eq!(cluster.ask(1, &["SET", "key", "common"]), ok()));
    let last = cluster.caught_up();
    let (old, term) = cluster.leader_after(0);
    let followers = cluster.others(old);
    let mut alone: Vec<Client> = (0..10).map(|_| cluster.client(old)).collect();
    cluster.kill_at_once(&followers);
    for client in &mut alone {
        // Small writes would share an entry.
        client.send(&["SET", "key", &"alone".repeat(400)]).expect("sent");
    }
    cluster.await_written(old, &"alone".repeat(400), 10);
    cluster.kill(old);
    for mut client in alone {
        // The connection breaks. An acknowledgement would be wrong: the entry was never committed.
        assert!(client.receive().is_err());
    }
    let diverged = cluster.entries(old);
    assert_eq!(diverged.iter().filter(|line| line.contains("alone")).count(), 10);

    for node in &followers {
        cluster.start(*node);
    }
    let (new, _) = cluster.leader_after(term);
    for number in 1..=3 {
        assert_eq!(cluster.ask(new, &["SET", "key", &format!("committed {number}")]), ok());
    }
    // The next leader, of a later term, has to find out where the two logs diverge.
    let (_, term) = cluster.leader_after(term);
    cluster.kill_at_once(&followers);
    for node in &followers {
        cluster.start(*node);
    }
    cluster.leader_after(term);
    cluster.start(old);
    cluster.caught_up();
    assert_eq!(local(&cluster, old, "key"), bulk("committed 3"));

    let log = converged(&mut cluster);
    let common = last as usize;
    assert_eq!(log[..common], diverged[..common]);
    assert!(!log.iter().any(|line| line.contains("alone")), "{log:#?}");
    assert!(log.iter().any(|line| shown(line).command == "SET key \"committed 3\""));
    // The replaced log must also be on disk.
    cluster.start_all();
    assert_eq!(cluster.ask(old, &["GET", "key"]), bulk("committed 3"));
}

/// What a client knows about a counter that no other client increments.
struct Counter {
    key: String,
    acknowledged: i64,
    /// Number of increments since the last acknowledged one that may or may not have been applied.
    uncertain: i64,
}

impl Counter {
    /// Increments the counter until the node closes the connection.
    fn add(&mut self, mut client: Client, total: &AtomicI64) {
        loop {
            match client.call(&["INCR", &self.key]) {
                Ok(Reply::Integer(value)) => {
                    self.check(value, 1);
                    total.fetch_add(1, Ordering::Relaxed);
                }
                Ok(reply) if is_refused(&reply) => {}
                Ok(reply) => {
                    assert!(is_uncertain(&reply), "{reply:?}");
                    self.uncertain += 1;
                }
                Err(_) => {
                    self.uncertain += 1;
                    return;
                }
            }
        }
    }

    /// Checks a value of the counter against what the client knows, and takes it over. `own` is the
    /// number of increments that `value` acknowledges.
    fn check(&mut self, value: i64, own: i64) {
        let least = self.acknowledged + own;
        let possible = least..=least + self.uncertain;
        assert!(possible.contains(&value), "{}: {value}, not in {possible:?}", self.key);
        (self.acknowledged, self.uncertain) = (value, 0);
    }
}

#[test]
fn all_nodes_killed_at_once_under_load_lose_nothing_that_was_acknowledged() {
    let mut cluster = Cluster::start_new(3, &[]);
    let counter = |number| Counter { key: format!("c{number}"), acknowledged: 0, uncertain: 0 };
    let mut counters: Vec<Counter> = (0..6).map(counter).collect();
    for _ in 0..2 {
        let total = AtomicI64::new(0);
        thread::scope(|scope| {
            for (number, counter) in counters.iter_mut().enumerate() {
                let (client, total) = (cluster.client(1 + number % 3), &total);
                scope.spawn(move || counter.add(client, total));
            }
            await_some("load", || (total.load(Ordering::Relaxed) >= 300).then_some(()));
            cluster.kill_all();
        });
        cluster.start_all();
        for counter in &mut counters {
            let reply = cluster.ask(1, &["INCRBY", &counter.key, "0"]);
            let Reply::Integer(value) = reply else { panic!("a number: {reply:?}") };
            counter.check(value, 0);
        }
    }
    converged(&mut cluster);
}

/// Keys expire by the time in the log alone: on every node, whether or not they are read, and also
/// if all nodes were killed in between. The other keys stay.
#[test]
fn keys_go_when_their_time_is_over() {
    let mut cluster = Cluster::start_new(3, &[]);
    let far = Reply::Integer(4_102_444_800);
    assert_eq!(cluster.ask(1, &["SET", "far", "x", "EXAT", "4102444800"]), ok());
    assert_eq!(cluster.ask(2, &["SET", "near", "x", "PX", "300"]), ok());
    for node in cluster.all() {
        let mut client = cluster.client(node);
        assert_eq!(client.call(&["READONLY"]).expect("an answer"), ok());
        await_some("one key is left", || {
            (client.call(&["DBSIZE"]).expect("an answer") == Reply::Integer(1)).then_some(())
        });
    }
    assert_eq!(cluster.ask(3, &["PSETEX", "near", "300", "x"]), ok());
    await_some("the key is gone", || {
        (cluster.ask(1, &["GET", "near"]) == Reply::Nil).then_some(())
    });
    let log = converged(&mut cluster);
    assert!(log.iter().any(|line| line.ends_with("(timestamp)")), "{log:#?}");
    cluster.start_all();
    assert_eq!(cluster.ask(2, &["EXPIRETIME", "far"]), far);
    assert_eq!(cluster.ask(3, &["MGET", "near", "far"]), Reply::Array(vec![Reply::Nil, bulk("x")]));
}
