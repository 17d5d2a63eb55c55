//! The limits of the lanes of proxies. Whatever the store forgets, no write may take effect twice. The
//! simulator's profile `proxy` checks the fences and records themselves.

use messages::{Level, LogIndex, Operation};
use servers::machine::StateMachine;
use store::Store;
use store::lane_commands::{Fence, Ticket};

use crate::keyspace::{at, upgraded_to};
use crate::limits::{Node, request};

const MOVED: &str = "-ERR the connection has moved";

fn ticket(node: &Node, lane: u32, epoch: u64) -> Ticket {
    Ticket { lane: u128::from(lane).to_le_bytes(), epoch, stamp: LogIndex(node.index) }
}

fn write(node: &mut Node, ticket: Ticket, offset: u64, line: &str) -> String {
    let mut operations = [Operation::Command(request(line).into())];
    ticket.record(&mut operations, [offset].into_iter());
    node.apply(operations[0].command().unwrap())
}

/// Returns the offsets in a lane's record with the lengths of their replies, unless it may be forgotten.
fn fence(node: &mut Node, ticket: Ticket, sent: LogIndex) -> Option<Vec<(u64, Option<usize>)>> {
    let mut reply = Vec::new();
    node.index += 1;
    node.store.advance(at(node.index));
    node.store.apply(at(node.index), ticket.fence().command().unwrap(), &mut reply);
    let fence = Fence::decode(&reply).expect("the fence is accepted");
    let applied = fence.applied_after(0, sent)?.into_iter();
    Some(applied.map(|(offset, reply)| (offset, reply.map(<[u8]>::len))).collect())
}

#[test]
fn a_node_that_wakes_after_its_fence_has_expired_applies_nothing() {
    let mut node = Node::new();
    let (old, new) = (ticket(&node, 1, 1), ticket(&node, 1, 2));
    assert_eq!(fence(&mut node, new, old.stamp), Some(vec![]));
    assert_eq!(write(&mut node, new, 7, "incr|n"), ":1");
    node.index = node.store.next_due().expect("the lane expires").0 / 1_000;
    node.run("del|other");
    let digest = node.store.digest();
    node = node.restarted();
    assert_eq!((node.store.next_due(), node.store.digest()), (None, digest));
    assert!(write(&mut node, old, 7, "incr|n").starts_with(MOVED));

    let third = ticket(&node, 1, 3);
    assert_eq!(fence(&mut node, third, old.stamp), None);
    assert_eq!(fence(&mut node, third, third.stamp), Some(vec![]));
    assert!(write(&mut node, Ticket { epoch: 4, ..old }, 7, "incr|n").starts_with(MOVED));
    assert_eq!(write(&mut node, third, 9, "incr|n"), ":2");
}

#[test]
fn the_oldest_replies_are_evicted_but_their_requests_stay_applied() {
    let mut node = Node::new();
    node.run("setrange|large|999999|x");
    for lane in 0..40 {
        let ticket = ticket(&node, lane, 1);
        write(&mut node, ticket, 5, "getex|large");
        if lane == 35 {
            node = node.restarted();
        }
    }
    let mut kept = |lane| {
        let ticket = ticket(&node, lane, 2);
        fence(&mut node, ticket, LogIndex(0))
    };
    assert_eq!([kept(39), kept(0)], [Some(vec![(5, Some(1_000_012))]), Some(vec![(5, None)])]);
}

#[test]
fn the_oldest_lanes_are_forgotten_when_there_are_too_many() {
    let mut node = Node::new();
    let first = ticket(&node, 0, 1);
    for lane in 0..70_000 {
        let ticket = ticket(&node, lane, 1);
        assert_eq!(write(&mut node, ticket, 5, "del|none"), ":0");
    }
    let again = ticket(&node, 0, 2);
    assert_eq!(fence(&mut node, again, first.stamp), None);
}

#[test]
fn an_older_level_has_no_lanes() {
    let mut node = Node { store: upgraded_to(Level::FOURTEENTH, Store::new()), index: 1 };
    let ticket = ticket(&node, 1, 1);
    assert!(write(&mut node, ticket, 5, "incr|n").starts_with("-ERR unknown command"));
    assert_eq!((node.ask("dbsize"), node.store.next_due()), (":0".into(), None));
}
