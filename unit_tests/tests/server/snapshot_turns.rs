//! When the nodes take snapshots that block their state machines.

use servers::group::snapshots::turns::{MemberRank, SnapshotTurns};
use states::{Time, WallTime};

/// Returns when a node that always has a snapshot due takes one, in the first hour.
fn snapshots(seat: MemberRank, duration: u64) -> Vec<std::ops::Range<u64>> {
    let (mut turns, mut taken, mut now) = (SnapshotTurns::default(), Vec::new(), 0);
    while now < 3_600_000_000 {
        if turns.may_begin(Time(now), WallTime(now + 1_800_000_000_000_000), seat) {
            turns.on_begun(Time(now));
            taken.push(now..now + duration);
            now += duration;
            turns.on_ended(Time(now));
        }
        now += 50_000;
    }
    taken
}

#[test]
fn timed_snapshots_do_not_overlap_and_take_a_tenth_of_the_time_at_most() {
    for (members, duration) in [(1, 10_000), (3, 400_000), (3, 2_000_000), (7, 5_000_000)] {
        let mut all = Vec::new();
        for rank in 0..members {
            let taken = snapshots(MemberRank { rank, members }, duration);
            let spent = taken.len() as u64 * duration;
            assert!(taken.len() >= 30 && spent <= 360_000_000, "{members} {duration}");
            all.extend(taken.into_iter().skip(1));
        }
        all.sort_by_key(|range| range.start);
        assert!(all.is_sorted_by(|one, next| one.end <= next.start), "{members} {duration}");
    }
}
