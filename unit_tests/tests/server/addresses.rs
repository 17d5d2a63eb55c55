//! Which address a node calls if the log, its configuration and the other node differ.

use messages::{Contact, NodeId};
use servers::group::peers::HeardPeer;
use servers::peers::addresses::{Addresses, ConfiguredAddresses};

const NODE: NodeId = NodeId(2);

fn contact(peer: &str) -> Contact {
    Contact { node: NODE, name: "2".into(), peer: peer.into(), client: "c:1".into() }
}

fn listed() -> Addresses {
    let configured = ConfiguredAddresses { peer: "file:1".into(), client: "c:1".into() };
    Addresses::of([("2".to_owned(), configured)].into(), &[(NODE, "2".to_owned())].into())
}

fn differing() -> Addresses {
    let mut addresses = listed();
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
    assert!((1..20).all(|_| addresses.note_failure(NODE).is_none()));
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

/// Looks at a node that has told two addresses.
fn hear(addresses: &mut Addresses, node: NodeId, is_needed: bool, is_deaf: bool) -> Option<String> {
    let told = ["told:1", "told:2"].map(String::from);
    addresses
        .on_peer_heard(HeardPeer { node, addresses: &told, is_needed, is_deaf })
        .map(String::from)
}

#[test]
fn an_unknown_node_is_called_where_it_says_until_the_log_knows_it() {
    let mut addresses = Addresses::default();
    assert_eq!(hear(&mut addresses, NODE, false, false).as_deref(), Some("told:1"));
    assert_eq!(hear(&mut addresses, NODE, false, false), None);
    assert_eq!(addresses.note_failure(NODE), Some("told:2"));
    assert!(addresses.learn(&contact("log:1")));
    assert_eq!(hear(&mut addresses, NODE, false, false), None);
    assert_eq!(addresses.dialed_address(NODE), Some("log:1"));
}

#[test]
fn told_addresses_are_tried_last_and_only_if_they_are_needed() {
    for (is_needed, order) in [
        (true, ["file:1", "told:1", "told:2", "log:1"]),
        (false, ["file:1", "log:1", "file:1", "log:1"]),
    ] {
        let mut addresses = differing();
        assert_eq!(hear(&mut addresses, NODE, is_needed, false), None);
        order.iter().for_each(|next| assert_eq!(addresses.note_failure(NODE), Some(*next)));
    }
}

#[test]
fn a_node_that_is_heard_and_does_not_answer_is_called_anew() {
    for mut addresses in [listed(), differing()] {
        addresses.note_reached(NODE);
        for last_is_deaf in [false, true] {
            assert!((1..6).all(|_| hear(&mut addresses, NODE, false, true).is_none()));
            let call = hear(&mut addresses, NODE, false, last_is_deaf);
            assert_eq!(call.as_deref(), last_is_deaf.then_some("file:1"));
        }
    }
}

#[test]
fn the_time_that_a_connection_took_does_not_count_against_the_answer() {
    let mut addresses = listed();
    for _ in 0..2 {
        assert!((1..6).all(|_| hear(&mut addresses, NODE, false, true).is_none()));
        addresses.note_reached(NODE);
    }
}

#[test]
fn invented_nodes_cause_a_bounded_number_of_calls() {
    let mut addresses = Addresses::default();
    let calls = (0..5_000).filter_map(|node| hear(&mut addresses, NodeId(node), true, false));
    assert_eq!(calls.count(), 256);
}
