//! The feed of changes as replicated state.

use servers::machine::StateMachine;
use servers::machine::hooks::Hosting;
use store::event_commands::NotificationSettings;
use store::events::keys::Classes;

use crate::limits::{MIB, Node, request};

fn with_feed(mut node: Node, bytes: u64) -> Node {
    let telling =
        NotificationSettings { notified: Classes::parse(b"KEAn").ok(), feed_bytes: Some(bytes) };
    assert_eq!(node.apply(&telling.command()), "+OK");
    node
}

fn state(node: &mut Node) -> impl PartialEq + std::fmt::Debug + use<> {
    let deep = node.store.deep_digest().fold(0, u64::wrapping_add);
    let changes = node.query(&request("raft.changes|0")).escape_ascii().to_string();
    (node.store.digest(), node.store.quick_digest(), deep, node.gauge(), changes)
}

#[test]
fn a_node_that_was_restored_or_has_listeners_keeps_the_same_feed() {
    let mut node = with_feed(Node::new(), 2_000);
    let mut other = node.restarted();
    for round in 0..300 {
        if round % 7 == 0 {
            other = other.restarted();
            other.store.events().set_trackers(true);
        }
        let lines = [
            format!("set|k{round}|1|px|3"),
            "move|none|9".into(),
            format!("copy|k{round}|c|db|{}", round % 5),
        ];
        for line in lines.iter().map(String::as_str).chain((round % 9 == 0).then_some("flushall")) {
            assert_eq!(node.run(line), other.run(line));
        }
        assert_eq!(state(&mut node), state(&mut other), "round {round}");
    }
    assert!(node.query(&request("raft.changes|0")).windows(7).any(|word| word == b"expired"));
}

#[test]
fn the_digests_show_what_the_feed_holds() {
    let digests = ["a", "b"].map(|key| {
        let mut node = with_feed(Node::new(), MIB);
        node.run(&format!("set|{key}|1"));
        node.run(&format!("rename|{key}|c"));
        // The records of removals would tell the two apart by themselves.
        node.run("mset|a|1|b|1");
        node.run("del|a|b");
        (node.store.digest(), node.store.deep_digest().fold(0, u64::wrapping_add))
    });
    assert!(digests[0].0 != digests[1].0 && digests[0].1 != digests[1].1);
}

#[test]
fn it_counts_as_memory_and_leaves_most_of_it_to_the_keys() {
    let mut node = with_feed(Node::limited(100_000, "noeviction"), MIB);
    for _ in 0..5_000 {
        assert_eq!(node.run("set|key|1"), "+OK");
    }
    assert!((20_000..26_000).contains(&node.gauge().used), "{:?}", node.gauge());
    assert!(with_feed(node, 0).gauge().used < 1_000);
}

/// More keys are due than an entry removes before its commands.
#[test]
fn a_write_that_meets_a_due_key_tells_that_it_has_expired() {
    let mut node = with_feed(Node::new(), MIB);
    let keys = (0..600).map(|number| format!("set|k{number:03}|1|px|5"));
    node.batch(&Vec::from_iter(
        keys.chain(["set|a|1|px|6".into(), "set|b|1|px|6".into()]).map(|line| request(&line)),
    ));
    node.index += 100;
    node.batch(&[request("set|a|2"), request("del|b")]);
    let changes = String::from_utf8(node.query(&request("raft.changes|0|match|[ab]"))).unwrap();
    let words =
        Vec::from_iter(changes.lines().filter(|line| line.starts_with(char::is_alphabetic)));
    assert_eq!(words[8..].join(" "), "expired a set a expired b");
}
