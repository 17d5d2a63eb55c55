//! The log on disk after crashes. A crash may keep, lose or tear each sector written since the last
//! sync that returned. Recovery must find at least the synced data and never report damage.
//! `damage.rs` tests faults of the medium.

use std::io;

use messages::{NodeId, Term};
use servers::storage::{OpenError, WalError};
use simulation::{Fate, SimulatedDisk};
use states::HardState;

use crate::log::{
    Fixture, PAGES, Random, TINY, entry, flight_over_a_segments_end, flight_over_three_segments,
    flight_within_a_segment, leave_behind,
};

#[test]
#[ignore = "slow"]
fn any_subset_of_the_last_flights_sectors_is_cut_and_never_damage() {
    for flight in [flight_within_a_segment, flight_over_a_segments_end, flight_over_three_segments]
    {
        let fixture = flight();
        let things = fixture.disk.unsynced();
        assert!((6..=14).contains(&things), "{things} things may be lost");
        let mut recovered = [0; 8];
        for subset in 0..1_u32 << things {
            let mut crashed = fixture.fork();
            crashed.crash(|number| if subset >> number & 1 == 1 { Fate::Kept } else { Fate::Lost });
            crashed.reopen();
            recovered[crashed.promised - fixture.promised] += 1;
            crashed.disk.crash(|| Fate::Lost);
            assert_eq!(crashed.reopen().truncated_tail, None, "what was cut is gone");
            crashed.check_usable();
        }
        assert_eq!(recovered.iter().sum::<u32>(), 1 << things);
        assert!(recovered[0] > 0, "the whole flight lost");
        assert!(recovered[1] > 0, "some of it");
        assert!(recovered[fixture.contents.len() - 1 - fixture.promised] > 0, "none of it");
    }
}

#[test]
fn a_sector_may_be_torn_at_any_byte() {
    for flight in [flight_within_a_segment, flight_over_a_segments_end] {
        let fixture = flight();
        for torn in 0..fixture.disk.unsynced() {
            for bytes in (0..512).step_by(3) {
                for others in [Fate::Kept, Fate::Lost] {
                    let mut crashed = fixture.fork();
                    crashed.crash(|number| if number == torn { Fate::Torn(bytes) } else { others });
                    crashed.reopen();
                }
            }
        }
    }
}

/// A recovery that is itself interrupted, once or several times, at any step, loses nothing.
#[test]
fn a_crash_in_the_middle_of_recovery_is_no_worse_than_the_first() {
    for flight in [flight_within_a_segment, flight_over_a_segments_end, flight_over_three_segments]
    {
        for seed in 0..300 {
            let mut random = Random(seed);
            let mut crashed = flight();
            crashed.wal = None;
            if !random.one_in(4) {
                crash(&crashed.disk, &mut random); // else the process alone, not the page cache
            }
            for _ in 0..random.below(4) {
                crashed.disk.fail_after(random.below(8), io::ErrorKind::Other);
                match crashed.open() {
                    Ok(recovered) => crashed.accept(&recovered),
                    Err(OpenError::Io(_)) => {}
                    Err(error) => panic!("seed {seed}: {error}"),
                }
                crashed.disk.heal();
                if !random.one_in(3) {
                    crash(&crashed.disk, &mut random);
                }
            }
            crashed.reopen();
            crashed.check_usable();
        }
    }
}

/// Power fails; how much of the unsynced data survives is drawn, too.
fn crash(disk: &SimulatedDisk, random: &mut Random) {
    let kind = random.below(5);
    disk.crash(|| match kind {
        0 => Fate::Lost,
        1 => Fate::Kept,
        2 if random.one_in(8) => Fate::Lost,
        2 => Fate::Kept,
        3 if random.one_in(2) => Fate::Lost,
        3 => Fate::Kept,
        _ if random.one_in(3) => Fate::Torn(random.below(513)),
        _ if random.one_in(2) => Fate::Lost,
        _ => Fate::Kept,
    });
}

/// After a failed sync its data can still be read, but no later sync writes that data. So recovery
/// must write the data again before it counts as durable.
#[test]
fn what_no_header_proves_is_written_again_before_it_counts() {
    for flight in [flight_within_a_segment, flight_over_a_segments_end, flight_over_three_segments]
    {
        let mut fixture = flight();
        let staged = fixture.contents.len();
        fixture.disk.fail_after(0, io::ErrorKind::Other);
        assert!(fixture.sync().is_err());
        fixture.disk.heal();
        fixture.reopen(); // only the process crashed
        assert_eq!(fixture.contents.len(), staged, "all of it can be read");
        fixture.disk.crash(|| Fate::Lost);
        fixture.reopen();
        assert_eq!(fixture.contents.len(), staged, "and now all of it is durable");
    }
}

/// A batch that was cut must not come back as the successor of its replacement, even if the
/// replacement has the same content and the zeros that recovery wrote over the old batch were lost.
#[test]
fn what_was_cut_never_comes_back() {
    for bytes in (3000..3600).step_by(8) {
        let mut fixture = Fixture::new(PAGES);
        fixture.append(100);
        fixture.sync().expect("a healthy disk");
        let promised = fixture.contents.len();
        fixture.append(bytes); // loses its first sector; may end with a page
        fixture.append(20); // kept
        fixture.crash(|number| if number == 0 { Fate::Lost } else { Fate::Kept });
        // Recovery zeroes both batches, but its sync fails: reads return zeros, the disk holds the
        // old bytes.
        fixture.disk.fail_sync();
        assert!(matches!(fixture.open(), Err(OpenError::Io(_))));
        fixture.reopen();
        assert_eq!(fixture.contents.len(), promised);
        fixture.append(bytes); // the same content again
        fixture.sync().expect("a healthy disk");
        fixture.disk.crash(|| Fate::Lost);
        fixture.reopen();
        assert_eq!(fixture.contents.len(), promised + 1);
    }
}

/// A reused file still has intact records of its former segment. They must not be taken for records
/// of a batch of the same shape whose other sectors were lost.
#[test]
fn records_of_an_older_segment_are_not_mixed_into_a_batch() {
    let append = |fixture: &mut Fixture| {
        fixture.append(1000);
        fixture.sync().expect("a healthy disk");
    };
    let mut fixture = Fixture::among_leftovers(PAGES);
    let mut before = 0; // appends until a file is used again
    while !fixture.disk.is_log_in_used_file() {
        append(&mut fixture);
        before += 1;
    }
    for first in (0..4096).step_by(8) {
        // Two logs that differ only in the terms of this batch.
        let write = |fixture: &mut Fixture, term: u64| {
            (0..before).for_each(|_| append(fixture));
            let sizes = (before + 1..).zip([first, 400, 400]);
            let batch = sizes.map(|(index, bytes)| entry(index, term, bytes)).collect();
            let hard_state = HardState { term: Term(4), ..HardState::NEW };
            fixture.stage(hard_state, batch).expect("a healthy disk");
        };
        let mut older = Fixture::new(PAGES);
        write(&mut older, 3);
        let used = older.disk.contents().into_values().nth(1).expect("the second segment");
        let mut fixture = Fixture::new(PAGES);
        leave_behind(&mut fixture.disk, &used);
        write(&mut fixture, 2);
        assert!(fixture.disk.is_log_in_used_file());
        for kept in 1..fixture.disk.unsynced() {
            let mut crashed = fixture.fork();
            crashed.crash(|number| if number < kept { Fate::Kept } else { Fate::Lost });
            crashed.reopen();
        }
    }
}

#[test]
fn what_follows_a_cut_is_zeroed_on_the_disk() {
    let mut fixture = Fixture::new(TINY);
    fixture.append(100);
    fixture.sync().expect("a healthy disk");
    for bytes in [700, 30, 1000] {
        fixture.append(bytes);
    }
    // The first sector of the first batch is lost.
    fixture.crash(|number| if number == 0 { Fate::Lost } else { Fate::Kept });
    let cut = fixture.reopen().truncated_tail.expect("a cut");
    assert!(cut.bytes > 0);
    assert_eq!(cut.removed.len(), 1, "the segment begun in the flight");
    fixture.disk.crash(|| Fate::Lost);
    let contents = fixture.disk.contents();
    assert_eq!(contents.keys().collect::<Vec<_>>(), [&cut.file]);
    let rest = &contents[&cut.file][cut.offset as usize..];
    assert!(rest.iter().all(|byte| *byte == 0));
}

/// A reused segment file still contains batches of its former segment after those of the new one.
/// Recovery must ignore them.
#[test]
fn what_an_older_segment_left_in_a_file_is_no_tail_of_the_log() {
    let mut fixture = Fixture::among_leftovers(PAGES);
    while fixture.disk.contents().len() < 2 {
        fixture.append(1000);
    }
    fixture.sync().expect("a healthy disk");
    let contents = fixture.disk.contents();
    let (_, newest) = contents.last_key_value().expect("two segments");
    assert!(newest[8192..].iter().any(|byte| *byte != 0), "leftovers");
    assert_eq!(fixture.reopen().truncated_tail, None);
    assert_eq!(fixture.disk.contents(), contents, "and none of them had to go");
    fixture.check_usable();
}

/// The last batch loses its header, wherever in a page it begins. Without damage, nothing is cut.
#[test]
fn a_batch_without_its_header_is_noticed_among_leftovers() {
    let mut base = Fixture::among_leftovers(PAGES);
    while !base.disk.is_log_in_used_file() {
        base.append(1000);
        base.sync().expect("a healthy disk");
    }
    for bytes in (0..4200).step_by(8) {
        let mut fixture = base.fork();
        fixture.reopen();
        fixture.append(bytes);
        fixture.sync().expect("a healthy disk");
        assert_eq!(fixture.fork().reopen().truncated_tail, None, "after {bytes} bytes");
        let newest = servers::storage::inspect(&fixture.disk).unwrap().segments.pop().unwrap();
        fixture.append(100);
        fixture.wal().write_staged().expect("a healthy disk");
        fixture.disk.corrupt(&newest.file, newest.used as usize, |rest| rest[..512].fill(0xAA));
        let cut = fixture.reopen().truncated_tail.map(|cut| cut.offset);
        assert_eq!(cut, Some(newest.used), "after {bytes} bytes");
        assert_eq!(fixture.reopen().truncated_tail, None, "what was cut is gone");
    }
}

/// After a failed sync, reads return zeros after the end of the log while the disk holds old bytes.
#[test]
fn after_a_start_the_disk_holds_what_reads_give() {
    let mut fixture = Fixture::among_leftovers(PAGES);
    while !fixture.disk.is_log_in_used_file() {
        fixture.append(1000);
        fixture.sync().expect("a healthy disk");
    }
    fixture.append(5000); // long enough to reach another page
    fixture.disk.fail_sync();
    fixture.sync().expect_err("a disk that fails");
    fixture.reopen();
    let read = fixture.disk.contents();
    fixture.wal = None;
    fixture.disk.crash(|| Fate::Lost);
    assert!(fixture.disk.contents() == read, "some bytes were only cached");
}

/// Random sequences of writes, votes, truncations, markers, failing disks, and crashes of the
/// process or the computer, also during recovery.
#[test]
#[ignore = "slow"]
fn whatever_happens_promises_are_kept() {
    for seed in 0..1000 {
        let outcome = std::panic::catch_unwind(|| live_through(seed));
        assert!(outcome.is_ok(), "seed {seed}");
    }
}

fn live_through(seed: u64) {
    let mut random = Random(seed);
    let mut fixture = Fixture::new(TINY);
    let fault_odds = 2 + random.below(12);
    for _ in 0..60 {
        if random.one_in(fault_odds) {
            if random.one_in(2) {
                fixture.disk.fail_after(random.below(4), io::ErrorKind::Other);
                let healthy = act(&mut fixture, &mut random).is_ok();
                fixture.disk.heal();
                if healthy && random.one_in(2) {
                    continue;
                }
            }
            restart(&mut fixture, &mut random);
        }
        act(&mut fixture, &mut random).expect("a healthy disk");
    }
    fixture.reopen();
    fixture.check_usable();
}

fn act(fixture: &mut Fixture, random: &mut Random) -> Result<(), WalError> {
    match random.below(10) {
        0..=5 => {
            let last = fixture.last().clone();
            let mut hard_state = last.hard_state;
            if random.one_in(4) {
                let term = Term(hard_state.term.0 + 1);
                hard_state = HardState { term, ..HardState::NEW };
            }
            if hard_state.voted_for.is_none() && random.one_in(2) {
                hard_state.voted_for = Some(NodeId(random.below(3) as u64));
            }
            let length = last.entries.len() as u64;
            let back = if random.one_in(4) { random.below(4) as u64 } else { 0 };
            let first = length.saturating_sub(back) + 1;
            let sizes: Vec<usize> = (0..random.below(4)).map(|_| random.below(700)).collect();
            let indexes = first..first + sizes.len() as u64;
            let term = hard_state.term.0;
            let entries = indexes.zip(sizes).map(|(index, size)| entry(index, term, size));
            fixture.stage(hard_state, entries.collect())
        }
        6..=8 => fixture.sync(),
        _ => {
            fixture.wal().write_sync_marker()?;
            fixture.promised = fixture.contents.len() - 1;
            Ok(())
        }
    }
}

fn restart(fixture: &mut Fixture, random: &mut Random) {
    fixture.wal = None;
    loop {
        if !random.one_in(3) {
            crash(&fixture.disk, random);
        }
        if random.one_in(2) {
            fixture.reopen();
            return;
        }
        fixture.disk.fail_after(random.below(8), io::ErrorKind::Other);
        let opened = fixture.open();
        fixture.disk.heal();
        match opened {
            Ok(recovered) => fixture.accept(&recovered),
            Err(OpenError::Io(_)) => {}
            Err(error) => panic!("a crash is no damage: {error}"),
        }
        fixture.wal = None;
    }
}
