//! Only complete full backups count, and an unverified one never displaces the last verified one.

use std::path::PathBuf;

use backup::full::comparison::Comparison;
use backup::restore::archive_reader::Archive;

use crate::site::{self, READER, with};
use crate::{directories, plan, restore, run_for};

/// Returns the files of the full backups, the oldest first.
fn fulls() -> Vec<PathBuf> {
    let is_full = |file: &&PathBuf| file.extension().unwrap() == "raft";
    with(|site| site.files.keys().filter(is_full).cloned().collect())
}

fn truncate(file: &PathBuf) {
    with(|site| site.files.get_mut(file).unwrap().truncate(100));
}

fn notes_of_restore() -> String {
    let archive = Archive::at(site::place(READER, &directories()[0])).unwrap().unwrap();
    archive.replay(None).unwrap().notes.join("\n")
}

#[test]
fn a_truncated_backup_is_replaced_whether_or_not_the_head_knows_its_size() {
    for loses_head in [false, true] {
        site::begin(0, plan(600, 600));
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
    site::begin(0, plan(20, 10));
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
    site::begin(0, plan(30, 10));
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
    site::begin(0, plan(20, 10));
    run_for(15);
    let [first, second] = [0, 1].map(|number| fulls().remove(number));
    with(|site| site.undecryptable.push(first.clone()));
    run_for(100);
    assert!(fulls()[0] == first && fulls()[1] > second, "{:?}", fulls());
    with(|site| site.undecryptable.clear());
    run_for(30);
    assert!(fulls()[0] > second);
}
