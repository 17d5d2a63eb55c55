//! Leader election with real processes: which nodes can win an election, which cannot, and when
//! there must be none (paper, sections 5.2 and 5.4.1).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use client::{Client, Reply};

use crate::common::cluster::{Cluster, Info, ask, await_some, bulk, is_refused, is_uncertain, ok};

/// Collects the leaders of each term from the log lines of all nodes.
fn leaders_by_term(cluster: &mut Cluster) -> BTreeMap<u64, BTreeSet<usize>> {
    let mut leaders: BTreeMap<u64, BTreeSet<usize>> = BTreeMap::new();
    for node in cluster.all() {
        for line in cluster.log(node) {
            let own = term_behind(&line, " leader in term ").map(|term| (term, node));
            let other = line.split_once(" following node ").or(line.split_once(" following "));
            let other = other.and_then(|(_, rest)| {
                let leader = rest.split(' ').next()?.parse().ok()?;
                Some((term_behind(rest, " in term ")?, leader))
            });
            for (term, leader) in own.into_iter().chain(other) {
                leaders.entry(term).or_default().insert(leader);
            }
        }
    }
    leaders
}

fn term_behind(line: &str, words: &str) -> Option<u64> {
    let (_, rest) = line.split_once(words)?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

/// Checks Election Safety: "at most one leader can be elected in a given term" (paper, Figure 3).
/// Returns the leaders of each term.
fn check_one_leader_a_term(cluster: &mut Cluster) -> BTreeMap<u64, BTreeSet<usize>> {
    let leaders = leaders_by_term(cluster);
    for (term, leaders) in &leaders {
        assert_eq!(leaders.len(), 1, "leaders of term {term}: {leaders:?}");
    }
    leaders
}

/// Starts two nodes, of which `eager` becomes a candidate long before `patient` does, and waits
/// until one leads. `eager` may, once it has got what it lacks: after a refused vote, or as soon as
/// the two meet.
fn start_two(cluster: &mut Cluster, eager: usize, patient: usize) {
    cluster.set(eager, "RAFT_HEARTBEAT", "50ms");
    cluster.set(eager, "RAFT_ELECTION", "200ms");
    cluster.set(patient, "RAFT_ELECTION", "2s");
    cluster.start(eager);
    cluster.start(patient);
    cluster.leader();
    check_one_leader_a_term(cluster);
}

#[test]
fn the_preferred_node_leads_and_does_so_again_after_its_death() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    cluster.set(2, "RAFT_PRIORITY", "1");
    cluster.start(1);
    cluster.start(3);
    for count in 1..=2 {
        assert_eq!(cluster.ask(cluster.leader(), &["incr", "n"]), Reply::Integer(count));
        cluster.start(2);
        await_some("node 2 as the leader", || (cluster.leader() == 2).then_some(()));
        cluster.kill(2);
    }
}

#[test]
fn a_node_whose_log_is_shorter_does_not_lead_before_it_has_the_rest() {
    let mut cluster = Cluster::start_new(3, &[]);
    let behind = cluster.others(cluster.leader())[0];
    cluster.kill(behind);
    let leader = cluster.leader();
    for value in 1..=20 {
        assert_eq!(cluster.ask(leader, &["SET", "key", &value.to_string()]), ok());
    }
    let whole = cluster.others(behind).into_iter().find(|node| *node != leader);
    let whole = whole.expect("a third");
    cluster.kill_all();
    assert!(cluster.entries(behind).len() < cluster.entries(whole).len());

    start_two(&mut cluster, behind, whole);
    for node in [behind, whole] {
        assert_eq!(cluster.ask(node, &["GET", "key"]), bulk("20"));
    }
}

#[test]
fn nor_does_one_whose_log_is_longer_but_of_an_older_term() {
    let patient = [("RAFT_ELECTION", "2s")];
    let mut cluster = Cluster::start_new(3, &patient);
    let (old, term) = cluster.leader_after(0);
    assert_eq!(cluster.ask(old, &["SET", "key", "old"]), ok());
    let followers = cluster.others(old);
    let mut clients: Vec<Client> = (0..20).map(|_| cluster.client(old)).collect();
    cluster.caught_up();
    cluster.kill_at_once(&followers);
    for (number, client) in clients.iter_mut().enumerate() {
        // Small writes would share an entry.
        client.send(&["SET", "key", &format!("lost-{number:02000}")]).expect("sent");
    }
    cluster.await_written(old, "lost-", 20);
    cluster.kill(old);

    for node in &followers {
        cluster.start(*node);
    }
    let (new, _) = cluster.leader_after(term);
    assert_eq!(cluster.ask(new, &["SET", "key", "new"]), ok());
    cluster.caught_up();
    cluster.kill_all();
    assert!(cluster.entries(old).len() > cluster.entries(new).len());

    start_two(&mut cluster, old, new);
    for node in [old, new] {
        assert_eq!(cluster.ask(node, &["GET", "key"]), bulk("new"));
    }
}

#[test]
fn a_killed_leader_is_replaced_again_and_again() {
    let mut cluster = Cluster::start_new(3, &[]);
    let mut led = BTreeSet::new();
    for value in 1..=3 {
        let (leader, term) = cluster.leader_after(0);
        assert_eq!(cluster.ask(leader, &["INCR", "hits"]), Reply::Integer(value));
        cluster.kill(leader);
        let (next, _) = cluster.leader_after(term);
        assert_ne!(next, leader);
        assert_eq!(cluster.ask(next, &["GET", "hits"]), bulk(&value.to_string()));
        led.insert(term);
        cluster.start(leader);
    }
    let by_term = check_one_leader_a_term(&mut cluster);
    assert!(by_term.len() > led.len(), "each one is in the logs: {by_term:?}");
}

/// Both followers are paused until their election timeouts have expired, and resumed together, so
/// that they become candidates at the same moment.
#[test]
fn two_nodes_that_stand_at_the_same_moment_never_both_lead() {
    let quick = [("RAFT_HEARTBEAT", "50ms"), ("RAFT_ELECTION", "400ms")];
    let longest = Duration::from_millis(400 * 3 / 2);
    let mut cluster = Cluster::start_new(3, &quick);
    for value in 1..=3 {
        let (leader, term) = cluster.leader_after(0);
        let followers = cluster.others(leader);
        cluster.kill(leader);
        for node in &followers {
            cluster.pause(*node);
        }
        thread::sleep(longest);
        for node in &followers {
            cluster.resume(*node);
        }
        let (next, _) = cluster.leader_after(term);
        assert_ne!(next, leader);
        assert_eq!(cluster.ask(next, &["INCR", "hits"]), Reply::Integer(value));
        cluster.start(leader);
    }
    check_one_leader_a_term(&mut cluster);
}

#[test]
fn nobody_stands_while_the_leader_lives() {
    let patient = [("RAFT_ELECTION", "2s")];
    let longest = Duration::from_secs(3); // the longest random election timeout
    let cluster = Cluster::start_new(3, &patient);
    cluster.caught_up();
    let (leader, term) = cluster.leader_after(0);
    let before: Vec<usize> = cluster.all().iter().map(|node| cluster.log(*node).len()).collect();
    let ends = AtomicBool::new(false);
    thread::scope(|scope| {
        for node in cluster.all() {
            let (mut client, ends) = (cluster.client(node), &ends);
            scope.spawn(move || {
                while !ends.load(Ordering::Relaxed) {
                    assert!(matches!(ask(&mut client, &["INCR", "hits"]), Reply::Integer(_)));
                }
            });
        }
        let mut clients: Vec<Client> = cluster.all().iter().map(|at| cluster.client(*at)).collect();
        let start = Instant::now();
        let mut changed = None;
        while changed.is_none() && start.elapsed() < longest + Duration::from_millis(500) {
            let views = clients.iter_mut().map(Info::ask);
            let mut views = views.map(|info| (info.leader(), info.number("raft_term")));
            changed = views.find(|view| *view != (Some(leader), term));
            thread::sleep(Duration::from_millis(50));
        }
        ends.store(true, Ordering::Relaxed);
        assert_eq!(changed, None, "it was {:?}", (Some(leader), term));
    });
    for (node, before) in cluster.all().into_iter().zip(before) {
        let log = cluster.log(node).split_off(before);
        assert_eq!(log.iter().find(|line| line.contains("candidate")), None);
    }
}

/// Starts a cluster whose leader steps down late, so that the followers elect another before. Their
/// timeout is long enough that the connections to a paused node are closed by then, and none of
/// their messages waits there. Returns the cluster, the leader and its term.
fn self_assured() -> (Cluster, usize, u64) {
    let patient = [("RAFT_ELECTION", "4s")];
    let mut cluster = Cluster::bootstrap(3, &patient);
    cluster.start(1);
    cluster.start(2);
    let (leader, term) = cluster.leader_after(0);
    cluster.kill(3 - leader);
    for node in cluster.others(leader) {
        cluster.set(node, "RAFT_ELECTION", "1200ms");
        cluster.start(node);
    }
    cluster.caught_up();
    (cluster, leader, term)
}

#[test]
fn a_paused_leader_is_replaced_and_never_answers_with_the_past() {
    let (mut cluster, old, term) = self_assured();
    assert_eq!(cluster.ask(old, &["SET", "key", "old"]), ok());
    let early: Vec<Client> = (0..15).map(|_| cluster.client(old)).collect();
    cluster.pause(old);
    let (new, _) = cluster.leader_after(term);
    assert_eq!(cluster.ask(new, &["SET", "key", "new"]), ok());

    // These requests wait in the sockets of a node that still considers itself the leader.
    let late = (0..15).map(|_| cluster.client(old));
    let mut waiting: Vec<Client> = early.into_iter().chain(late).collect();
    for (number, client) in waiting.iter_mut().enumerate() {
        let words: &[&str] = if number % 3 == 2 { &["INCR", "hits"] } else { &["GET", "key"] };
        client.send(words).expect("sent");
    }
    cluster.resume(old);
    let check_read =
        |reply: &Reply| assert!(*reply == bulk("new") || is_refused(reply), "{reply:?}");
    let mut after = cluster.client(old);
    check_read(&after.call(&["GET", "key"]).expect("an answer"));
    let (mut counted, mut uncertain) = (0, 0);
    for (number, client) in waiting.iter_mut().enumerate() {
        let reply = client.receive().expect("an answer");
        match reply {
            Reply::Integer(_) if number % 3 == 2 => counted += 1,
            _ if number % 3 == 2 && is_uncertain(&reply) => uncertain += 1,
            _ if number % 3 == 2 => assert!(is_refused(&reply), "{reply:?}"),
            _ => check_read(&reply),
        }
    }

    await_some("the old leader follows", || {
        let info = cluster.info(old);
        let follows = info.leader().is_some_and(|leader| leader != old);
        (follows && info.number("raft_term") > term).then_some(())
    });
    assert!(cluster.log(old).iter().any(|line| line.contains(" follower in term ")));
    assert_eq!(ask(&mut after, &["GET", "key"]), bulk("new"));
    cluster.caught_up();
    let Reply::Integer(hits) = cluster.ask(new, &["INCRBY", "hits", "0"]) else {
        panic!("a number")
    };
    assert!((counted..=counted + uncertain).contains(&hits), "{hits}, {counted}, {uncertain}");
    check_one_leader_a_term(&mut cluster);
}

/// The followers' election timeouts are twice as long as this test waits for anything, so only the
/// lost connection can tell them that the leader is gone.
#[test]
fn a_killed_leader_is_replaced_long_before_any_election_timeout() {
    let mut cluster = Cluster::bootstrap(3, &[]);
    for patient in [2, 3] {
        cluster.set(patient, "RAFT_ELECTION", "60s");
    }
    cluster.start_all();
    let (first, term) = cluster.leader_after(0);
    assert_eq!(first, 1, "the others' time is not over");
    assert_eq!(cluster.ask(1, &["SET", "key", "value"]), ok());
    cluster.caught_up();
    // The followers may not have connected to each other yet.
    await_some("health", || (cluster.status(1)["health"]["survives"] == 1).then_some(()));
    cluster.kill(1);
    let (next, _) = cluster.leader_after(term);
    assert_eq!(cluster.ask(next, &["GET", "key"]), bulk("value"));
    assert_eq!(cluster.ask(next, &["SET", "key", "other"]), ok());
    check_one_leader_a_term(&mut cluster);
}

/// A paused process keeps its connections, so only the election timeout can detect it.
#[test]
fn a_leader_that_stands_still_is_replaced() {
    let mut cluster = Cluster::start_new(3, &[]);
    let (old, term) = cluster.leader_after(0);
    cluster.pause(old);
    let (new, _) = cluster.leader_after(term);
    assert_ne!(new, old);
    assert_eq!(cluster.ask(new, &["SET", "key", "value"]), ok());
    cluster.resume(old);
    cluster.caught_up();
    check_one_leader_a_term(&mut cluster);
}
