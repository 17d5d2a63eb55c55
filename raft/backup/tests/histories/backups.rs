//! Only complete and intact files count, and an unverified backup never displaces the last verified one.

use std::path::PathBuf;
use std::time::Duration;

use admin::protocol::archives::Damage;
use backup::full::comparison::Comparison;
use backup::restore::archive_reader::Archive;
use backup::selection::until::Until;
use states::WallTime;

use crate::site::{self, READER, with};
use crate::{directories, restore, run_for, settings};

/// Returns the files of the full backups, the oldest first.
fn fulls() -> Vec<PathBuf> {
    let is_full = |file: &&PathBuf| file.extension().unwrap() == "raft";
    with(|site| site.files.keys().filter(is_full).cloned().collect())
}

fn truncate(file: &PathBuf) {
    with(|site| site.files.get_mut(file).unwrap().truncate(100));
}

fn notes_of_restore() -> String {
    let mut archive = Archive::open(site::place(READER, &directories()[0])).unwrap();
    archive.replay(None).unwrap().notes.join("\n")
}

#[test]
fn a_truncated_backup_is_replaced_whether_or_not_the_head_knows_its_size() {
    for loses_head in [false, true] {
        site::begin(0, settings(600, 600));
        run_for(20);
        with(|site| site.archivers.clear());
        truncate(&fulls()[0]);
        with(|site| site.files.retain(|file, _| !(loses_head && file.ends_with("head.json"))));
        run_for(60);
        assert_eq!(fulls().len(), 2);
        restore(&directories()[0], None).unwrap();
    }
}

#[test]
fn truncated_backups_cause_no_pruning_and_are_passed_over_by_a_restore() {
    site::begin(0, settings(20, 10));
    run_for(8);
    let first = fulls().remove(0);
    for _ in 0..200 {
        run_for(1);
        fulls()[1..].iter().for_each(truncate);
        assert_eq!(fulls()[0], first);
    }
    assert!(fulls().len() > 5);
    assert!(notes_of_restore().contains("an earlier full backup was used"));
}

#[test]
fn the_newest_verified_backup_outlives_its_retention_until_there_is_another() {
    site::begin(0, settings(30, 10));
    run_for(15);
    with(|site| site.cluster.comparison = Comparison::NoAnswer);
    let verified = fulls().pop().unwrap();
    run_for(15);
    assert!(fulls().last() > Some(&verified) && !notes_of_restore().contains("unverified"));
    run_for(200);
    assert!(fulls()[0] == verified && fulls().len() <= 7, "{:?}", fulls());
    assert!(notes_of_restore().contains("unverified"));
    with(|site| site.cluster.comparison = Comparison::NotApplicable);
    run_for(40);
    assert!(fulls()[0] > verified);
}

#[test]
fn a_backup_that_cannot_be_opened_is_not_pruned_and_does_not_keep_the_others() {
    site::begin(0, settings(20, 10));
    run_for(15);
    let [first, second] = [0, 1].map(|number| fulls().remove(number));
    with(|site| site.undecryptable.push(first.clone()));
    run_for(100);
    assert!(fulls()[0] == first && fulls()[1] > second, "{:?}", fulls());
    with(|site| site.undecryptable.clear());
    run_for(30);
    assert!(fulls()[0] > second);
}

#[test]
fn damage_that_a_drill_reports_is_repaired_once_and_never_claimed() {
    for nodes_have_entries in [true, false] {
        site::begin(0, settings(3_600, 3_600));
        run_for(20);
        let is_log = |file: &&PathBuf| file.extension().unwrap() == "log";
        let file = with(|site| site.files.keys().filter(is_log).nth(1).cloned()).unwrap();
        with(|site| {
            site.files.get_mut(&file).unwrap().fill(0);
            site.cluster.trimmed =
                if nodes_have_entries { 0 } else { site.cluster.log().len() - 9 };
        });
        let name = file.file_name().unwrap().to_str().map(str::to_owned);
        let damage = Damage { id: 7, archive: String::new(), file: name };
        let report = || {
            with(|site| {
                let now = Duration::from_micros(site.cluster.now);
                let archiver = site.archivers.values_mut().flatten().next().unwrap();
                archiver.on_damage(&damage);
                archiver.status(now).unwrap()
            })
        };
        let [begin, _] = report().restorable_us.unwrap();
        for _ in 0..30 {
            run_for(1);
            let status = report();
            for time in
                status.restorable_us.filter(|_| status.known_damage == [7]).into_iter().flatten()
            {
                restore(&directories()[0], Some(Until::Time(WallTime(time)))).unwrap();
            }
        }
        with(|site| site.archivers.clear());
        run_for(60);
        let status = report();
        assert_eq!((status.known_damage, fulls().len()), (vec![7], 2));
        assert_eq!(status.restorable_us.unwrap()[0] == begin, nodes_have_entries);
    }
}
