//! The position at which the log of a restored application begins.

use messages::{ClusterId, LogIndex, LogPosition, NodeId, Term};
use servers::lifecycle::creation::restored_term;
use servers::lifecycle::restore_time::{is_first_of, position, ticket};
use servers::storage::Identity;
use states::WallTime;
use succession::restored_index;

const NOW: u64 = 1_800_000_000;
const OLD: LogPosition = LogPosition { term: Term(7), index: LogIndex(90_000) };

/// Returns the position at one of the hosts whose clocks show these seconds.
fn restore(last: LogPosition, clocks: &[u64], own: usize) -> Option<LogPosition> {
    let draw =
        |(host, clock): (u64, &u64)| NodeId(ticket(WallTime(clock * 1_000_000), !(host << 50)));
    let tickets = Vec::from_iter((0..).zip(clocks).map(draw));
    let members = tickets.iter().map(|it| (*it, it.to_string())).collect();
    let cluster = ClusterId(5);
    position(last, &Identity { cluster, node: tickets[own], members, joined: false })
}

#[test]
fn all_hosts_use_the_latest_clock() {
    let expected =
        LogPosition { term: Term(225_000_000_000), index: LogIndex(1_843_200_000_000_005) };
    for own in 0..3 {
        assert_eq!(restore(OLD, &[NOW - 60, NOW, 0], own), Some(expected));
    }
    assert!(is_first_of(ClusterId(5), expected) && !is_first_of(ClusterId(6), expected));
}

#[test]
fn the_clock_passes_a_successor_of_a_restored_cluster_within_four_hours() {
    let first = restore(OLD, &[NOW], 0).unwrap();
    let index = restored_index(first.index, ClusterId(u64::MAX));
    let successor = LogPosition { term: restored_term(first.term), index };
    let second = restore(OLD, &[NOW + 4 * 3_600], 0).unwrap();
    assert_eq!(successor.term, Term(225_001_350_000));
    assert!(second.term > successor.term && second.index > successor.index);
}

#[test]
fn a_clock_that_is_behind_or_not_set_is_not_used() {
    let restored = restore(OLD, &[NOW], 0).expect("a correct clock");
    assert!(restore(restored, &[NOW + 1], 0).is_some());
    assert_eq!(restore(restored, &[NOW - 1], 0), None);
    assert_eq!(restore(LogPosition { term: OLD.term, ..restored }, &[NOW - 1], 0), None);
    assert_eq!(restore(OLD, &[86_400], 0), None);
}
