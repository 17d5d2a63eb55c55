//! How background work and clients throttle each other.

use servers::background::snapshot_pacing::{ForegroundLoad, Pacer};
use states::{Micros, Time};

/// Returns how long a second of work takes if somebody waits for so many percent of the time.
fn millis(percent: u64, is_awaited: bool) -> u64 {
    let (mut pace, demand, mut now) = (Pacer::default(), ForegroundLoad::default(), Time(0));
    for _ in 0..2_000 {
        demand.note_wait(Micros(5 * percent));
        if is_awaited {
            demand.note_client_waiting(now);
        }
        let ended = now + Micros(500);
        now = pace.next_step_after(Micros(500), ended, &demand);
        demand.note_wait(Micros((now - ended).0 * percent / 100));
    }
    now.0 / 1_000
}

#[test]
fn a_log_that_outruns_a_snapshot_is_slowed_down_but_never_stopped_for_long() {
    let (demand, mut due) = (ForegroundLoad::default(), 0);
    for written in 1..=1_000 {
        demand.note_written(Some(written << 20));
        let steps = (0..10).take_while(|step| !demand.must_log_wait((due + step) << 20)).count();
        assert!(steps > 0);
        due += steps as u64;
    }
    assert!(due < 2_000, "at twice as much, writes would be refused");
}

#[test]
fn work_rests_as_much_as_others_wait() {
    for (is_awaited, ratio) in [(false, 7), (true, 2)] {
        let took = [0, 50, 100].map(|percent| millis(percent, is_awaited));
        assert_eq!(took, [1_000, 1_000 + ratio * 500, 1_000 + ratio * 1_000]);
    }
}
