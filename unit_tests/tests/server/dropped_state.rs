//! A follower drops its state to load a large snapshot ("Snapshots" in docs/internals/design.md).

use messages::{Boot, Content, Envelope, GroupId, Membership, NodeId, Term};
use servers::group::api::{ANY_AGE, Batch, Outcome, Token};
use servers::group::apply::sessions::Sessions;
use servers::group::background::BackgroundEvent;
use servers::group::server::{Event, Server, Settings};
use servers::storage::snapshot_files::SnapshotFiles;
use simulation::SimulatedDisk;
use states::{Config, HardState, Log, Replica, Time, WallTime};
use unit_tests::counter::Counter;
use unit_tests::snapshot_files::{OWNER, at, meta, part, snapshot_of};

use crate::cluster::query;

const NOW: Time = Time(10_000_000);
const LEADER: NodeId = NodeId(2);

/// Returns whether a read that takes data of any age is answered in the turn after this event.
fn answers_after(server: &mut Server<Counter>, event: Event) -> bool {
    let batch = Batch { arrived: NOW, operations: vec![query("x")], stale: Some(ANY_AGE) };
    for event in [event, Event::batch(Token(1), batch)] {
        server.receive(NOW, WallTime(NOW.0), vec![event]);
        server.apply();
    }
    server.outbox().replies.drain(..).any(|(_, outcome)| matches!(outcome, Outcome::Done { .. }))
}

#[test]
fn no_local_read_sees_the_empty_state() {
    let (own, members) = (meta(at(5, 1)), Membership::of([1, 2, 3].map(NodeId)));
    let log = Log::recovered_after(&own, Vec::new());
    let hard_state = HardState { term: Term(1), ..HardState::NEW };
    let replica =
        Replica::recovered(NodeId(1), members, Config::default(), 1, hard_state, Some(own), log);
    let settings = Settings { boot: Boot(1 << 32), vacates_from: 0, ..Settings::default() };
    let state = (Counter::default(), Sessions::default());
    let mut server = Server::new(settings, replica, state, 0, NOW, WallTime(NOW.0));

    let file = snapshot_of(OWNER.cluster, at(9, 3), vec![vec![1; 8]]);
    let part = part(&file, at(9, 3), 0, file.len());
    let envelopes =
        vec![Envelope { group: GroupId(0), content: Content::SnapshotPart(part.clone()) }];
    assert!(answers_after(
        &mut server,
        Event::Envelopes { from: LEADER, boot: Boot(1), envelopes }
    ));

    let stored = SnapshotFiles::new(SimulatedDisk::new(), OWNER.cluster).store(LEADER, &part);
    let stored = stored.expect("a healthy disk");
    let whole = BackgroundEvent::Stored { from: LEADER, term: part.term, meta: part.meta, stored };
    assert!(!answers_after(&mut server, Event::Background(whole)));
    assert!(server.is_vacant());
}
