//! What a leader reports of an order.

use std::sync::Arc;

use messages::{Level, LogPosition, Membership, NodeId, SnapshotMeta};
use servers::group::admin::requests::{Done, NotDone, Order};
use servers::group::background::BackgroundEvent;
use servers::group::server::Event;
use servers::storage::snapshot_files::SnapshotFiles;
use simulation::SimulatedDisk;
use states::{Time, WallTime};
use unit_tests::snapshot_files::{OWNER, meta, part, snapshot_of};

use crate::cluster::Bench;

/// Orders node 1 to change the lease, and lets it append that. Returns the order's number.
fn order_change(bench: &mut Bench) -> u64 {
    let present = Membership::clone(bench.server(1).replica().membership());
    let wanted = Arc::new(Membership { lease: 1_000, ..present });
    let number = bench.server_mut(1).order(Order::Change(wanted));
    bench.turn(1);
    number
}

/// Node 1 installs a snapshot of node 2, which leads the next term and has replaced the last entry.
fn install_snapshot_of_next_leader(bench: &mut Bench, level: Level) {
    let server = bench.server_mut(1);
    let last = server.replica().log().last();
    let (from, term) = (NodeId(2), last.term.next());
    let position = LogPosition { index: last.index.next(), term };
    let file = snapshot_of(OWNER.cluster, position, vec![vec![1; 8]]);
    let mut files = SnapshotFiles::new(SimulatedDisk::new(), OWNER.cluster);
    let mut stored = files.store(from, &part(&file, position, 0, file.len())).unwrap();
    let meta = SnapshotMeta { level, ..meta(position) };
    stored.whole.as_mut().expect("all of it").meta = meta.clone();
    let stored = BackgroundEvent::Stored { from, term, meta: meta.clone(), stored };
    server.receive(Time(0), WallTime(0), [Event::Background(stored)]);
    server.restored(meta, server.fresh());
    server.receive(Time(0), WallTime(0), [Event::Background(BackgroundEvent::Restored)]);
    server.apply();
    assert_eq!(server.applied(), position.index);
}

#[test]
fn a_change_is_done_when_its_entry_is_applied() {
    let mut bench = Bench::newest(3);
    let number = order_change(&mut bench);
    let position = bench.server(1).replica().log().last();
    assert_eq!(bench.server_mut(1).finished_orders(), []);
    bench.run_for(10);
    assert_eq!(bench.server_mut(1).finished_orders(), [(number, Ok(Done::Stated(position)))]);
}

#[test]
fn a_change_whose_place_an_installed_snapshot_covers_is_uncertain() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    let number = order_change(&mut bench);
    install_snapshot_of_next_leader(&mut bench, Level::NEWEST);
    assert_eq!(bench.server_mut(1).finished_orders(), [(number, Err(NotDone::Uncertain))]);
}

#[test]
fn an_installed_machine_learns_of_it_before_the_next_entry() {
    let mut bench = Bench::newest(3);
    bench.isolate(1);
    assert!(!bench.server(1).machine().2.get());
    install_snapshot_of_next_leader(&mut bench, Level::NEWEST);
    assert!(bench.server(1).machine().2.get());
}

/// A cluster at the first level, whose leader has heard which levels the others know.
fn at_first_level() -> Bench {
    let mut bench = Bench::elected(3);
    bench.run_for(100);
    bench
}

#[test]
fn orders_to_raise_the_level_share_one_entry() {
    let mut bench = at_first_level();
    let before = bench.server(1).replica().log().last().index;
    let first = bench.server_mut(1).order(Order::RaiseLevel);
    bench.turn(1);
    assert_eq!(bench.server_mut(1).order(Order::RaiseLevel), first);
    bench.run_for(100);
    assert_eq!(bench.server_mut(1).finished_orders(), [(first, Ok(Done::Raised))]);
    for node in [1, 2] {
        let again = bench.server_mut(node).order(Order::RaiseLevel);
        bench.turn(node);
        assert_eq!(bench.server_mut(node).finished_orders(), [(again, Ok(Done::Raised))]);
    }
    assert_eq!(bench.server(1).replica().log().last().index, before.next());
}

#[test]
fn an_installed_snapshot_tells_whether_the_level_was_raised() {
    let lost = Err(NotDone::NotLeader);
    for (level, expected) in [(Level::FIRST, lost), (Level::NEWEST, Ok(Done::Raised))] {
        let mut bench = at_first_level();
        bench.isolate(1);
        let number = bench.server_mut(1).order(Order::RaiseLevel);
        bench.turn(1);
        assert_eq!(bench.server_mut(1).finished_orders(), []);
        install_snapshot_of_next_leader(&mut bench, level);
        assert_eq!(bench.server_mut(1).finished_orders(), [(number, expected)]);
    }
}
