//! What a leader reports of an admin request.

use std::sync::Arc;

use messages::{Level, LogPosition, Membership, NodeId, SnapshotMeta};
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::background::BackgroundEvent;
use servers::group::server::Event;
use unit_tests::snapshot_files::receive_snapshot;

use crate::bench::Bench;

/// Orders node 1 to change the lease, and lets it append that. Returns the order's number.
fn request_change(bench: &mut Bench) -> u64 {
    let present = Membership::clone(bench.server(1).replica().membership());
    let wanted = Arc::new(Membership { lease: 1_000, ..present });
    let number = bench.server_mut(1).administer(Order::Change(wanted));
    bench.turn(1);
    number
}

/// Node 1 installs a snapshot of node 2, which leads the next term and has replaced the last entry.
fn install_snapshot_of_next_leader(bench: &mut Bench, level: Level) {
    let node = bench.node(1);
    let last = node.server.replica().log().last();
    let (from, term) = (NodeId(2), last.term.next());
    let position = LogPosition { index: last.index.next(), term };
    let (part, mut stored) = receive_snapshot(from, position);
    let meta = SnapshotMeta { level, ..part.meta };
    stored.whole.as_mut().expect("all of it").meta = meta.clone();
    let stored = BackgroundEvent::Stored { from, term, meta: meta.clone(), stored };
    node.inbox.push(Event::Background(stored));
    node.turn();
    node.server.set_restored_state(meta, node.server.empty_state());
    node.inbox.push(Event::Background(BackgroundEvent::Restored));
    node.turn();
    assert_eq!(node.server.applied(), position.index);
}

#[test]
fn a_change_is_done_when_its_entry_is_applied() {
    let mut bench = Bench::newest(3);
    let number = request_change(&mut bench);
    let position = bench.server(1).replica().log().last();
    assert_eq!(bench.server_mut(1).finished_admin_requests(), []);
    bench.run_for(10);
    assert_eq!(
        bench.server_mut(1).finished_admin_requests(),
        [(number, Ok(AdminSuccess::Stated(position)))]
    );
}

#[test]
fn a_change_whose_place_an_installed_snapshot_covers_is_uncertain() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    let number = request_change(&mut bench);
    install_snapshot_of_next_leader(&mut bench, Level::NEWEST);
    assert_eq!(
        bench.server_mut(1).finished_admin_requests(),
        [(number, Err(AdminError::Uncertain))]
    );
}

#[test]
fn an_installed_machine_learns_of_it_before_the_next_entry() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    assert!(!bench.machine(1).is_installed.get());
    install_snapshot_of_next_leader(&mut bench, Level::NEWEST);
    assert!(bench.machine(1).is_installed.get());
}

/// A cluster at the first level, whose leader has heard which levels the others know.
fn below_the_newest_level() -> Bench {
    let mut bench = Bench::at_level(3, Level::OLDEST_SERVED, &Default::default());
    bench.run_for(100);
    bench
}

#[test]
fn requests_to_raise_the_level_share_one_entry() {
    let mut bench = below_the_newest_level();
    let before = bench.server(1).replica().log().last().index;
    let first = bench.server_mut(1).administer(Order::RaiseLevel);
    bench.turn(1);
    assert_eq!(bench.server_mut(1).administer(Order::RaiseLevel), first);
    bench.run_for(100);
    assert_eq!(bench.server_mut(1).finished_admin_requests(), [(first, Ok(AdminSuccess::Raised))]);
    for node in [1, 2] {
        let again = bench.server_mut(node).administer(Order::RaiseLevel);
        bench.turn(node);
        assert_eq!(
            bench.server_mut(node).finished_admin_requests(),
            [(again, Ok(AdminSuccess::Raised))]
        );
    }
    assert_eq!(bench.server(1).replica().log().last().index, before.next());
}

#[test]
fn an_installed_snapshot_tells_whether_the_level_was_raised() {
    let lost = Err(AdminError::NotLeader);
    for (level, expected) in
        [(Level::OLDEST_SERVED, lost), (Level::NEWEST, Ok(AdminSuccess::Raised))]
    {
        let mut bench = below_the_newest_level();
        bench.isolate(1);
        let number = bench.server_mut(1).administer(Order::RaiseLevel);
        bench.turn(1);
        assert_eq!(bench.server_mut(1).finished_admin_requests(), []);
        install_snapshot_of_next_leader(&mut bench, level);
        assert_eq!(bench.server_mut(1).finished_admin_requests(), [(number, expected)]);
    }
}
