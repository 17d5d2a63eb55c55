//! When the lag of a leader's disk causes a leadership transfer.

use messages::LogIndex;
use servers::group::admin::slow_disk::SlowDisk;
use states::Time;

/// Looks every 10 ms for `millis` milliseconds, while a majority stores an entry each
/// millisecond and this disk lags by `lag` milliseconds. Returns when another node was to lead,
/// in milliseconds.
fn should_transfer(disk: &mut SlowDisk, from: u64, millis: u64, lag: u64) -> Vec<u64> {
    let due = |at: &u64| {
        // A sync ends every `lag` milliseconds.
        let durable = (at - 1) / lag.max(1) * lag.max(1);
        disk.update(Time(at * 1_000), LogIndex(*at), LogIndex(durable.min(*at)));
        disk.should_transfer(Time(at * 1_000))
    };
    (from..from + millis).step_by(10).filter(due).collect()
}

#[test]
fn a_disk_that_takes_half_a_second_lets_another_lead_once() {
    let handed = should_transfer(&mut SlowDisk::default(), 1_000, 30_000, 500);
    assert_eq!(handed.len(), 1, "{handed:?}");
    assert!(handed[0] <= 3_000, "{handed:?}");
}

#[test]
fn a_disk_that_keeps_up_or_is_slow_for_a_moment_leads_on() {
    let mut disk = SlowDisk::default();
    assert_eq!(should_transfer(&mut disk, 1_000, 30_000, 50), [0_u64; 0]);
    assert_eq!(should_transfer(&mut disk, 40_000, 800, 400), [0_u64; 0]);
    assert_eq!(should_transfer(&mut disk, 40_800, 30_000, 50), [0_u64; 0]);
}
