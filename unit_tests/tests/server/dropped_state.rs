//! A follower drops its state to load a large snapshot ("Snapshots" in docs/internals/design.md).

use messages::{Boot, Content, NodeId};
use servers::group::api::{ANY_STALENESS, Outcome, Token};
use servers::group::background::BackgroundEvent;
use servers::group::server::{Event, ServerSettings};
use unit_tests::counter::Counter;
use unit_tests::driver::Driver;
use unit_tests::snapshot_files::{at, receive_snapshot};

use crate::bench::query;

const LEADER: NodeId = NodeId(2);

/// Executes a turn. Returns whether a read that takes data of any age is answered in the next one.
fn answers_after_turn(node: &mut Driver<Counter>) -> bool {
    node.turn();
    node.submit(Token(1), vec![query("x")], Some(ANY_STALENESS));
    node.turn().replies.iter().any(|(_, outcome)| matches!(outcome, Outcome::Done { .. }))
}

#[test]
fn no_local_read_sees_the_empty_state() {
    let mut node =
        Driver::with_snapshot(5, ServerSettings { unloads_from: 0, ..ServerSettings::default() });
    let (part, stored) = receive_snapshot(LEADER, at(9, 3));
    node.deliver(LEADER, Boot(1), vec![Content::SnapshotPart(part.clone())]);
    assert!(answers_after_turn(&mut node));

    let whole = BackgroundEvent::Stored { from: LEADER, term: part.term, meta: part.meta, stored };
    node.inbox.push(Event::Background(whole));
    assert!(!answers_after_turn(&mut node));
    assert!(node.server.is_unloaded());
}
