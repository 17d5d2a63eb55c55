//! The archiver and the restore under seeded faults: a restore gives a state that existed, the one
//! that was asked for, or refuses; and once the faults end, everything can be restored again.

mod backups;
mod cluster;
mod site;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use backup::archiver::settings::ArchiverSettings;
use backup::formats::timeline::Cursor;
use backup::restore::archive_reader::Archive;
use backup::selection::until::Until;
use console::exit::{self, Failure};
use messages::LogIndex;
use states::WallTime;
use store::dump;

use crate::cluster::{KEY, SECOND, crossings};
use crate::site::Fault::{self, *};
use crate::site::{FAULTS, READER, tick, with};

fn settings(keep: u64, full_every: u64) -> ArchiverSettings {
    let [keep, full_every] = [keep, full_every].map(Duration::from_secs);
    ArchiverSettings { keep, full_every, interval: None, reserve: Some(0) }
}

fn run_for(seconds: u64) {
    let end = with(|site| site.cluster.now) + seconds * SECOND;
    while with(|site| site.cluster.now) < end {
        tick();
    }
}

/// Returns the directories of the histories.
fn directories() -> Vec<PathBuf> {
    let parent = |file: &PathBuf| file.parent().unwrap().to_owned();
    Vec::from_iter(with(|site| BTreeSet::from_iter(site.files.keys().map(parent))))
}

fn count(directory: &Path, ending: &str) -> usize {
    let is_counted =
        |file: &&PathBuf| file.starts_with(directory) && file.extension().unwrap() == ending;
    with(|site| site.files.keys().filter(is_counted).count())
}

/// Restores, and checks that the state has existed at that moment. Returns its last entry.
fn restore(directory: &Path, until: Option<Until>) -> Result<Cursor, Failure> {
    let state = Archive::open(site::place(READER, directory))?.replay(until)?;
    let (last, mut value) = (Cursor::after(&state.content.meta), Vec::new());
    if let Some(key) = dump::key(&state.content.replicated.0, 0, KEY.as_bytes()) {
        key.requests_as(b"", &mut |words| value = words[2].to_vec());
    }
    let index = last.position().index;
    with(|site| {
        let at = index.0 as usize - 1;
        let own = site
            .cluster
            .histories
            .iter()
            .filter(|(log, _)| log.get(at).is_some_and(|it| it.cursor == last));
        let own = Vec::from_iter(own);
        let existed = own.first().and_then(|(log, _)| log[at].value.as_deref());
        assert_eq!(str::from_utf8(&value).ok(), existed, "{until:?} gave {last:?}");
        assert!(
            own.iter().any(|it| crossings(it, index, state.moment)),
            "{until:?} gave {last:?} for {:?}",
            state.moment
        );
    });
    match until {
        Some(Until::Position(asked, _)) => assert_eq!(index, asked),
        Some(Until::Time(asked)) => assert_eq!(state.moment, asked),
        None => {}
    }
    Ok(last)
}

fn at_index(index: u64) -> Option<Until> {
    Some(Until::Position(LogIndex(index), None))
}

/// Returns a random restore target: the end, an index, or a time that the clocks have shown or
/// skipped.
fn any_moment() -> Option<Until> {
    with(|site| {
        let (history, back) = (site.below(site.cluster.histories.len()), site.below(40));
        let log = &site.cluster.histories[history].0;
        let cursor = log[log.len().saturating_sub(1 + back)].cursor;
        let later = [0, 1, SECOND / 4, 2 * SECOND, 20 * SECOND][site.below(5)];
        match site.below(5) {
            0 => None,
            1 => at_index(cursor.position().index.0),
            2 => Some(Until::Time(WallTime(cursor.mark.time.0 + later))),
            _ => Some(Until::Time(WallTime(cursor.wall().0 + later))),
        }
    })
}

/// Checks that no other entry that the archive can restore stands for the same time.
fn check_unique(directory: &Path, time: WallTime, given: Cursor) {
    let head =
        with(|site| site.files.get(&directory.join("head.json")).cloned()).unwrap_or_default();
    let head = serde_json::from_slice::<serde_json::Value>(&head).ok();
    let end = head.map_or(u64::MAX, |head| head["index"].as_u64().unwrap());
    for history @ (log, _) in &with(|site| site.cluster.histories.clone()) {
        for pair in log.windows(2).filter(|_| log.iter().any(|it| it.cursor == given)) {
            let index = pair[0].entry.position.index;
            if pair[0].cursor != given && index.0 < end && crossings(history, index, time) {
                let is_held = pair.iter().all(|it| {
                    restore(directory, at_index(it.entry.position.index.0)) == Ok(it.cursor)
                });
                assert!(!is_held, "{time:?} gave {given:?}, but is also passed after {index}");
            }
        }
    }
}

/// Tries a restore while the faults go on, or while everything stands still. Returns its outcome.
fn try_any(faults: &[Fault]) -> Option<&'static str> {
    let (all, until, is_still) = (directories(), any_moment(), with(|site| site.below(2) == 0));
    let directory = all.get(with(|site| site.below(all.len().max(1))))?;
    with(|site| {
        (site.interleaves, site.faults) =
            if is_still { (false, Vec::new()) } else { (true, faults.to_vec()) }
    });
    let restored = restore(directory, until);
    if let (Ok(given), Some(Until::Time(time)), true) = (&restored, until, is_still) {
        check_unique(directory, time, *given);
    }
    with(|site| (site.interleaves, site.faults) = (true, faults.to_vec()));
    let Err(failure) = restored else { return Some("success") };
    let text = failure.to_string();
    assert!(!text.contains("damaged or truncated"), "{text}");
    assert!(failure.code() == exit::DATA || !text.contains("restores the state"), "{text}");
    OUTCOMES.into_iter().find(|outcome| text.contains(outcome))
}

const OUTCOMES: [&str; 8] = [
    "success",
    "ambiguous",
    "half loaded",
    "are missing",
    "a gap",
    "too early",
    "too late",
    "cannot read",
];

/// Runs one history. Returns the outcomes of its restores.
fn run(seed: u64) -> BTreeSet<&'static str> {
    let (keep, full_every) = [(30, 10), (60, 60), (400, 400)][seed as usize % 3];
    site::begin(
        seed,
        ArchiverSettings {
            interval: Some(Duration::from_secs(1 + seed % 5)),
            ..settings(keep, full_every)
        },
    );
    let faults = with(|site| Vec::from_iter(FAULTS.into_iter().filter(|_| site.below(5) < 2)));
    let has = |some: &[Fault]| some.iter().any(|fault| faults.contains(fault));
    println!("seed {seed}: {faults:?}");
    run_for(10);
    let first = with(|site| site.cluster.log().len());
    with(|site| (site.interleaves, site.faults) = (true, faults.clone()));
    let mut outcomes = BTreeSet::new();
    for _ in 0..20 {
        run_for(6);
        outcomes.extend(try_any(&faults));
    }

    with(|site| {
        (site.interleaves, site.has_writes) = (false, seed.is_multiple_of(2));
        site.faults.retain(|fault| *fault == DeniedDeletion);
        site.cluster.write();
    });
    run_for(200);
    let status = with(|site| {
        let now = Duration::from_micros(site.cluster.now);
        site.archivers.values().flatten().find_map(|archiver| archiver.status(now))
    });
    let status = status.expect("an archiver works");
    let directory = PathBuf::from(&status.place);
    assert_eq!(status.problem, None);
    let times = status.restorable_us.expect("a range").map(|it| Some(Until::Time(WallTime(it))));
    for until in times.into_iter().chain([None]) {
        let Err(refusal) = restore(&directory, until).map_err(|it| it.to_string()) else {
            continue;
        };
        if refusal.contains("does not continue") {
            // An earlier archiver's upload from before a rollback has arrived after the next
            // archiver started. No listing reveals that, so only the next full backup repairs it.
            assert!(has(&[Rollbacks]) && has(&[Timeouts, TwoArchivers]), "{refusal}");
            with(|site| site.has_writes = true);
            run_for(full_every + 20);
            break;
        }
        assert!(has(&[ClockSteps]) && refusal.contains("ambiguous"), "{refusal}");
    }
    if !has(&[LostFiles, Trimming, Rollbacks]) {
        let log = with(|site| site.cluster.log().to_vec());
        let horizon = with(|site| site.cluster.now) - keep * SECOND;
        let kept =
            log[first - 1..].iter().find(|it| it.entry.time.0 >= horizon && it.value.is_some());
        kept.inspect(|it| {
            assert_eq!(restore(&directory, at_index(it.entry.position.index.0)), Ok(it.cursor))
        });
    }
    if keep == 30 && !has(&[DeniedDeletion]) {
        assert!(
            count(&directory, "raft") <= 8 + usize::from(has(&[SilentPeers])),
            "old backups stay"
        );
    }

    let last = with(|site| {
        site.cluster.write();
        let now = Duration::from_micros(site.cluster.now);
        site.archivers.values_mut().flatten().for_each(|archiver| archiver.stop(now));
        (site.has_writes, site.is_supervised, site.exits) = (false, false, Vec::new());
        site.cluster.last().cursor
    });
    run_for(25);
    assert!(with(|site| site.exits.contains(&Ok(()))));
    assert_eq!(restore(&directory, None), Ok(last));
    outcomes
}

fn run_all(seeds: Range<u64>) {
    assert_eq!(BTreeSet::from_iter(seeds.flat_map(run)), OUTCOMES.into());
}

#[test]
fn a_restore_is_right_or_refused() {
    run_all(0..100);
}

#[test]
#[ignore = "slow"]
fn that_holds_for_2000_seeds() {
    run_all(100..2_100);
}

#[test]
fn a_time_at_which_the_clocks_were_behind_is_refused() {
    site::begin(0, settings(600, 600));
    run_for(20);
    with(|site| site.cluster.set_clocks(-3_600_000_000));
    run_for(10);
    let time = WallTime(with(|site| site.cluster.now));
    run_for(10);
    with(|site| site.cluster.set_clocks(0));
    run_for(20);
    let refusal = restore(&directories()[0], Some(Until::Time(time))).unwrap_err().to_string();
    assert!(refusal.contains("ambiguous") && refusal.contains("set forward"), "{refusal}");
}

#[test]
fn the_requests_of_a_day_do_not_grow_with_the_files() {
    for (has_writes, files, most) in [(false, 0, 18_000), (true, 0, 36_000), (true, 20_000, 36_000)]
    {
        site::begin(0, settings(7 * 86_400, 86_400));
        run_for(10);
        let directory = directories().remove(0);
        let older = (0..files).map(|number| (directory.join(format!("{number}")), vec![0]));
        with(|site| site.files.extend(older));
        run_for(200);
        with(|site| (site.has_writes, site.charged) = (has_writes, 0));
        run_for(3_600);
        let charged = 24 * with(|site| site.charged);
        assert!((most / 2..=most).contains(&charged), "{charged} with {files} files");
    }
}
