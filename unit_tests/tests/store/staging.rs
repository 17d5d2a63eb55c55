//! A request that enters the log in parts takes effect as a whole, once, or not at all.

use messages::Level;
use servers::machine::StateMachine;
use store::capacity::Setting;
use store::{Store, staging};

use crate::keyspace::{at, upgraded_to};
use crate::limits::{MIB, Node, request};

fn begin(node: &mut Node, size: usize) -> u64 {
    node.apply(&staging::begin(size))[1..].parse().expect("an id")
}

#[test]
fn a_staged_request_takes_effect_once_across_snapshots() {
    let (mut node, request) = (Node::new(), request("rpush|list|one|two|three"));
    let id = begin(&mut node, request.len());
    for (number, part) in request.chunks(5).enumerate() {
        let before = node.store.digest();
        node = node.restarted();
        assert_eq!(node.store.digest(), before);
        assert_eq!(node.apply(&staging::part(id, 5 * number, part)), "+OK");
        assert!(node.apply(&staging::part(id, 5 * number, part)).starts_with("-TRYAGAIN"));
        assert_eq!(node.ask("llen|list"), ":0");
    }
    assert_eq!(node.apply(&staging::run(id, &request)), ":3");
    assert!(node.apply(&staging::run(id, &request)).starts_with("-TRYAGAIN"));
    assert_eq!((node.ask("llen|list"), node.store.next_due()), (":3".into(), None));
}

#[test]
fn a_request_of_another_size_than_announced_has_no_effect() {
    let (mut node, request) = (Node::new(), request("set|key|value"));
    for size in [request.len() - 1, request.len() + 1] {
        let id = begin(&mut node, size);
        node.apply(&staging::part(id, 0, &request));
        assert!(node.apply(&staging::run(id, &request)).contains("not applied"));
    }
    assert_eq!(node.ask("dbsize"), ":0");
}

#[test]
fn staged_requests_share_a_sixteenth_of_the_memory_until_they_are_abandoned() {
    let mut node = Node::new();
    node.tell(1, 1024 * MIB, Setting::default());
    let [first, _] = [(); 2].map(|()| begin(&mut node, 30 << 20));
    assert!(node.apply(&staging::begin(30 << 20)).starts_with("-TRYAGAIN"));
    node.apply(&staging::discard(first));
    begin(&mut node, 30 << 20);
    node.index += 1000 * staging::IDLE_SECONDS;
    assert!(node.store.next_due().is_some_and(|due| due <= at(node.index).time));
    begin(&mut node, 64 << 20);
}

#[test]
fn nothing_is_staged_at_level_10() {
    let mut node = Node { store: upgraded_to(Level::TENTH, Store::new()), index: 1 };
    assert!(node.apply(&staging::begin(10)).starts_with("-ERR unknown command"));
}
