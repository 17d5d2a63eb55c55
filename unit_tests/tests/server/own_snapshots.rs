//! The snapshots that a server takes of its own state. The server, which elects itself, runs
//! without threads, and the background worker's work is done step by step, so that the tests control
//! the order of events.

use servers::group::server::ServerSettings;
use states::Micros;
use unit_tests::snapshot_files::at;

use crate::bench::{Bench, command};
use crate::single_server::Alone;

/// While a snapshot is being written no other is begun, even if a received one is put in place
/// meanwhile. A second one would leave the first one's file behind, unfinished.
#[test]
fn one_that_was_received_does_not_begin_its_own_anew() {
    let mut node = Alone::with_snapshot_bytes(400);
    node.apply(3);
    let own = node.taken().expect("the log has grown enough");
    node.received(at(2, 1), None);
    node.apply(3);
    assert_eq!(node.taken(), None, "one is under writing");
    let whole = node.write_out();
    assert_eq!(whole.meta.position, own);
    node.turn();
    assert_eq!(node.server().snapshot().map(|snapshot| snapshot.position), Some(own));
    assert!(node.taken().is_some(), "the log has grown enough again");
}

/// A requested snapshot is taken however little the log has grown, once, and covers everything
/// applied at the time of the request.
#[test]
fn one_that_is_wanted_covers_what_was_applied_then() {
    let mut node = Alone::with_snapshot_bytes(1 << 30);
    node.apply(3);
    assert_eq!(node.taken(), None, "nobody wants one");
    let covered = node.server().request_snapshot().expect("something is applied");
    assert_eq!(covered, node.server().applied());
    node.turn();
    assert_eq!(node.taken().map(|position| position.index), Some(covered));
    node.write_out();
    assert_eq!(node.server().snapshot(), None, "it is not in place yet");
    node.turn();
    assert_eq!(node.server().snapshot().map(|snapshot| snapshot.position.index), Some(covered));
    node.apply(3);
    assert_eq!(node.taken(), None, "nobody wants another");
}

/// A request that the current snapshot does not cover waits until that one is finished; then
/// another is taken.
#[test]
fn one_that_is_wanted_while_another_is_taken_comes_after_it() {
    let mut node = Alone::with_snapshot_bytes(1 << 30);
    node.apply(1);
    node.server().request_snapshot();
    node.turn();
    node.taken().expect("somebody wants one");
    node.apply(1);
    let covered = node.server().request_snapshot().expect("something is applied");
    node.turn();
    assert_eq!(node.taken(), None, "one is under writing");
    let whole = node.write_out();
    assert!(whole.meta.position.index < covered);
    node.turn();
    assert_eq!(node.taken().map(|position| position.index), Some(covered));
}

/// No new snapshot is taken if the one in place, or the one being taken, covers everything applied.
#[test]
fn one_that_is_there_is_not_taken_again() {
    let mut node = Alone::with_snapshot_bytes(1 << 30);
    node.apply(1);
    let covered = node.server().request_snapshot();
    node.turn();
    node.taken().expect("somebody wants one");
    assert_eq!(node.server().request_snapshot(), covered, "the same again");
    node.write_out();
    node.turn();
    assert_eq!(node.server().request_snapshot(), covered, "and now that it is in place");
    node.turn();
    assert_eq!(node.taken(), None);
}

/// No snapshot is taken before anything is applied.
#[test]
fn there_is_none_of_nothing() {
    let mut node = Alone::started(servers::group::server::ServerSettings::default());
    assert_eq!(node.server().request_snapshot(), None);
    node.turn();
    assert_eq!(node.taken(), None);
}

/// The log kept for followers may grow to four times the amount after which a snapshot is taken.
/// That amount is the setting or, if larger, the size of the last snapshot.
#[test]
fn what_is_kept_for_followers_grows_with_the_snapshots() {
    let mut node = Alone::with_snapshot_bytes(20);
    let limits = |node: &mut Alone| {
        let usage = node.server().status().usage;
        (usage.since_snapshot.limit, usage.log.limit)
    };
    assert_eq!(limits(&mut node), (20, 80));
    node.apply(1);
    node.taken().expect("the log has grown enough");
    let size = node.write_out().size;
    assert!(size > 20, "{size}");
    node.turn();
    assert_eq!(limits(&mut node), (size, 4 * size));
}

/// A store that was filled and is then only read does not keep a log of its own size in memory.
#[test]
fn a_small_store_takes_none_in_every_lull() {
    let mut node = Alone::with_snapshot_bytes(8_000);
    node.apply(4);
    for _ in 0..3 {
        node.pass(3_000);
    }
    assert_eq!(node.taken(), None, "more than a sixteenth of the setting, but less than a quarter");
}

#[test]
fn in_a_lull_one_is_taken_before_the_log_is_as_large_as_the_last() {
    let mut node = Alone::with_snapshot_bytes(1_000);
    node.apply(1);
    node.received(at(1, 1), Some(32_000));
    node.pass(3_000);
    node.apply(4);
    node.pass(3_000);
    assert_eq!(node.taken(), None, "less than a sixteenth is not worth a snapshot");
    for _ in 0..20 {
        node.apply(1);
        node.pass(500);
    }
    assert_eq!(node.taken(), None, "clients still write");
    node.pass(1_000);
    assert_eq!(node.taken().map(|position| position.index), Some(node.server().applied()));
}

#[test]
fn the_lack_of_a_leader_is_no_idle_period() {
    let settings = ServerSettings { snapshot_bytes: 8_000, ..ServerSettings::default() };
    let mut cluster = Bench::with_settings(3, settings);
    cluster.perform_tasks(true);
    cluster.submit(1, vec![command(&"x".repeat(4_000))]);
    cluster.run_for(200);
    cluster.pause(&[1, 2]);
    cluster.run_for(5_000);
    assert_eq!(cluster.server(3).snapshot(), None, "a returning node may have to borrow entries");
    cluster.pause(&[]);
    cluster.run_for(5_000);
    assert!(cluster.server(3).snapshot().is_some());
}

#[test]
fn work_makes_a_snapshot_due_as_bytes_do() {
    let mut node = Alone::with_snapshot_bytes(16 << 20);
    node.apply(1);
    node.server().add_apply_time(Micros(1_900_000));
    node.turn();
    assert_eq!(node.taken(), None);
    node.server().add_apply_time(Micros(300_000));
    node.turn();
    assert!(node.taken().is_some());
    node.server().add_apply_time(Micros(5_000_000)); // the snapshot itself
    node.write_out();
    node.turn();
    node.apply(1);
    node.server().add_apply_time(Micros(600_000));
    node.turn();
    assert_eq!(node.taken(), None, "the count begins anew");
    node.pass(2_500);
    assert!(node.taken().is_some(), "less is enough in a lull");
}
