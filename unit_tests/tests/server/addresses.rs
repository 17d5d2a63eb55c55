//! Which address a node calls if the log and its configuration differ.

use messages::{Contact, NodeId};
use servers::peers::addresses::{Addresses, Configured, TRUST};

const NODE: NodeId = NodeId(2);

fn contact(peer: &str) -> Contact {
    Contact { node: NODE, name: "2".into(), peer: peer.into(), client: "c:1".into() }
}

fn differing() -> Addresses {
    let configured = Configured { peer: "file:1".into(), client: "c:1".into() };
    let mut addresses = Addresses::of([("2".to_owned(), configured)].into());
    assert!(addresses.learn(&contact("log:1")));
    addresses
}

#[test]
fn both_addresses_are_called_in_turn() {
    let mut addresses = differing();
    for next in ["file:1", "log:1", "file:1"] {
        assert_eq!(addresses.note_failure(NODE), Some(next));
    }
}

#[test]
fn an_address_that_has_worked_outlasts_a_restart_of_its_node() {
    let mut addresses = differing();
    addresses.note_reached(NODE);
    assert!((1..TRUST).all(|_| addresses.note_failure(NODE).is_none()));
    assert_eq!(addresses.note_failure(NODE), Some("file:1"));
}

#[test]
fn only_a_new_statement_takes_the_place_of_what_was_found() {
    let mut addresses = differing();
    addresses.note_failure(NODE);
    addresses.note_reached(NODE);
    assert!(!addresses.learn(&contact("log:1")) && addresses.is_overruled(NODE));
    assert!(addresses.learn(&contact("log:2")) && !addresses.is_overruled(NODE));
}
