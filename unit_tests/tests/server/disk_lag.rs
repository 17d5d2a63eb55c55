//! When a disk counts as lagging.

use messages::LogIndex;
use servers::group::leadership::slow_disk::SlowDisk;
use states::Time;

/// Looks every 10 ms for `millis` milliseconds, while a majority stores an entry each
/// millisecond and this disk lags by `lag` milliseconds. Returns when it counted as lagging, in
/// milliseconds.
fn times_of_lag(disk: &mut SlowDisk, from: u64, millis: u64, lag: u64) -> Vec<u64> {
    let due = |at: &u64| {
        // A sync ends every `lag` milliseconds.
        let durable = (at - 1) / lag.max(1) * lag.max(1);
        disk.update(Time(at * 1_000), LogIndex(*at), LogIndex(durable.min(*at)));
        disk.lags()
    };
    (from..from + millis).step_by(10).filter(due).collect()
}

#[test]
fn a_disk_that_takes_half_a_second_soon_lags_without_a_break() {
    let lags = times_of_lag(&mut SlowDisk::default(), 1_000, 30_000, 500);
    assert!(lags[0] <= 3_000, "{lags:?}");
    assert_eq!(lags, Vec::from_iter((lags[0]..31_000).step_by(10)));
}

#[test]
fn a_disk_that_keeps_up_or_is_slow_for_a_moment_does_not_lag() {
    let mut disk = SlowDisk::default();
    assert_eq!(times_of_lag(&mut disk, 1_000, 30_000, 50), [0_u64; 0]);
    assert_eq!(times_of_lag(&mut disk, 40_000, 800, 400), [0_u64; 0]);
    assert_eq!(times_of_lag(&mut disk, 40_800, 30_000, 50), [0_u64; 0]);
}
