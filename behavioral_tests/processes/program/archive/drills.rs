//! `raft restore --drill` proves that a place can be restored, and the cluster knows when it last did.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use client::Reply;
use rustix::process::Signal;
use serde_json::Value;

use super::{Archive, warns, within};
use crate::common::cluster::{Cluster, await_some, ok};
use crate::common::{Ports, Process, http, raft};
use crate::program::output::{done, failed, run};

const METRIC: &str = "raft_drill_success_timestamp_seconds";

fn drill(cluster: &Cluster, place: &Path) -> Output {
    let (scratch, mut command) = (tempfile::tempdir().unwrap(), raft());
    command.arg("restore").arg(place).args(["--drill", "--at", &cluster.address(1)]);
    let output = command.env("TMPDIR", scratch.path()).current_dir(&scratch).output().unwrap();
    assert!(within(scratch.path()).is_empty(), "it has left files behind");
    output
}

fn name(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

#[test]
#[ignore = "slow"]
fn a_drill_compares_the_replayed_log_and_names_each_bad_file() {
    let ((mut cluster, monitoring), archive) = (http::monitored(1), Archive::new());
    let archiver = archive.start(&cluster, &[]);
    let Reply::Integer(session) = cluster.ask(1, &["raft.session", "open"]) else { panic!() };
    for words in [
        &["raft.do", &session.to_string(), "1", "incr", "once"][..],
        &["set", "expiring", "1", "ex", "1000"],
        &["copy", "expiring", "elsewhere", "db", "3"],
    ] {
        assert!(!matches!(cluster.ask(1, words), Reply::Error(_)), "{words:?}");
    }
    let index: u64 = ["a", "b"].map(|key| archive.set(&cluster, key))[1].parse().unwrap();
    done(&raft().args(["verify", "--at", &cluster.address(1)]).output().unwrap());
    let head = archive.files("head.json").remove(0);
    let read_head = || serde_json::from_slice::<Value>(&fs::read(&head).unwrap()).unwrap();
    let recorded = await_some("the digest in the head", || {
        read_head()["digest"]["index"].as_u64().filter(|recorded| *recorded >= index)
    });
    archive.set(&cluster, "later");
    stop(archiver);
    // However long this test takes, the archive must not count as left behind.
    change_head(&archive, |head| head["interval_ms"] = 3_600_000.into());

    let (place, logs) = (archive.0.path(), archive.files(".log"));
    for file in [&archive.files(".raft")[0], &logs[logs.len() - 2], &logs[logs.len() - 1]] {
        let (intact, mut flipped) = (fs::read(file).unwrap(), fs::read(file).unwrap());
        flipped[intact.len() - 2] ^= 4;
        for damaged in [&flipped[..], &intact[..intact.len() / 2]] {
            fs::write(file, damaged).unwrap();
            failed(&drill(&cluster, place), 65, name(file));
        }
        fs::remove_file(file).unwrap();
        failed(&drill(&cluster, place), 65, name(file));
        fs::write(file, intact).unwrap();
    }
    assert!(warns(&cluster, 1, "drill-failed"));
    assert_eq!(http::metric(monitoring(1), METRIC), 0.0);

    let report = done(&drill(&cluster, place));
    assert!(report.contains(&format!("cluster recorded at entry {recorded}\n")), "{report}");
    assert!(report.contains(": 7 keys") && report.contains("\nreached 20"), "{report}");
    cluster.kill(1);
    assert!(done(&drill(&cluster, place)).contains("not reported for monitoring"));
    cluster.start(1);
    assert!(!warns(&cluster, 1, "drill-failed") && http::metric(monitoring(1), METRIC) > 0.0);

    change_head(&archive, |head| head["digest"]["digest"] = 1.into());
    failed(&drill(&cluster, place), 65, "other data than the cluster had");
    change_head(&archive, |head| head["digest"] = Value::Null);
    assert!(done(&drill(&cluster, place)).contains("replayed, but could not compare"));
}

#[test]
#[ignore = "slow"]
fn scheduled_backups_without_a_leader_are_unverified_and_leave_the_verified_one() {
    let (mut cluster, directory) = (Cluster::start_new(3, &[]), tempfile::tempdir().unwrap());
    let (place, at) = (directory.path(), cluster.address(1));
    let store = |flags: &[&str]| {
        let mut command = raft();
        command.args(["backup", "--keep", "1", "--at", &at, "--to"]).arg(place).args(flags);
        command.output().unwrap()
    };
    assert_eq!(cluster.ask(1, &["set", "early", "1"]), ok());
    assert!(!done(&store(&["--allow-stale"])).contains("stale:"));
    assert!(done(&drill(&cluster, place)).contains("match the digest"));
    let verified = within(place);

    assert_eq!(cluster.ask(1, &["set", "late", "1"]), ok());
    cluster.caught_up();
    cluster.kill_at_once(&[2, 3]);
    failed(&store(&[]), 69, "--allow-stale");
    let report = done(&store(&["--allow-stale"]));
    assert!(report.contains(".unverified.raft\nstale: ") && report.contains(" ago"), "{report}");
    assert_eq!(within(place)[..2], verified);
    let report = done(&drill(&cluster, place));
    assert!(report.contains(": 2 keys") && report.contains("could not compare"), "{report}");

    // Not even an unverified backup is deleted for a stale one, which may have older data.
    let stale = within(place).pop().unwrap();
    let earlier =
        stale.with_file_name(format!("{}20200101T000000Z.unverified.raft", prefix(&stale)));
    fs::rename(stale, &earlier).unwrap();
    done(&store(&["--allow-stale"]));
    assert!(earlier.exists());
}

/// Returns the name of a scheduled backup up to its time.
fn prefix(backup: &Path) -> &str {
    &name(backup)[.."raft-0123456789abcdef-".len()]
}

#[test]
#[ignore = "slow"]
fn no_backup_hides_the_archive_or_a_later_backup_from_the_drill() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let (mut archiver, place) = (archive.start(&cluster, &[]), archive.0.path());
    archive.set(&cluster, "archived");
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
    let full = archive.files(".raft").remove(0);
    done(
        &raft().args(["backup", "--at", &cluster.address(1), "--to"]).arg(place).output().unwrap(),
    );
    let backup = within(place).pop().unwrap();
    assert_eq!(done(&drill(&cluster, place)).matches("restored ").count(), 2);

    for file in [&full, &backup] {
        let intact = fs::read(file).unwrap();
        fs::write(file, &intact[..intact.len() / 2]).unwrap();
        failed(&drill(&cluster, place), 65, name(file));
        fs::write(file, intact).unwrap();
    }

    let future = backup.with_file_name(format!("{}29990101T000000Z.raft", prefix(&backup)));
    fs::copy(&backup, &future).unwrap();
    failed(&drill(&cluster, place), 65, "29990101T000000Z.raft is dated in the future");
}

/// Stores a scheduled backup, and gives it a time of its own. Returns its path.
fn store_backup(cluster: &Cluster, place: &Path, day: u8) -> PathBuf {
    let report =
        done(&run(&["backup", "--at", &cluster.address(1), "--to", place.to_str().unwrap()]));
    let stored = Path::new(report.lines().next().unwrap().split_once(": ").unwrap().1);
    let dated = stored.with_file_name(format!("{}202001{day:02}T000000Z.raft", prefix(stored)));
    fs::rename(stored, &dated).unwrap();
    dated
}

fn damage(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let position = bytes.len() - 2;
    bytes[position] ^= 4;
    fs::write(file, bytes).unwrap();
}

fn restore(source: &Path) -> Output {
    let scratch = tempfile::tempdir().unwrap();
    raft()
        .arg("restore")
        .arg(source)
        .arg("--save")
        .arg(scratch.path().join("saved"))
        .output()
        .unwrap()
}

fn stop(mut archiver: Process) {
    archiver.signal(Signal::TERM);
    assert_eq!(archiver.exit_code(), Some(0));
}

fn change_head(archive: &Archive, change: impl FnOnce(&mut Value)) {
    let file = archive.files("head.json").remove(0);
    let mut head = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    change(&mut head);
    fs::write(file, head.to_string()).unwrap();
}

fn is_claimed(cluster: &Cluster) -> bool {
    cluster.status(1)["archives"][0]["restorable_us"].is_array()
}

#[test]
fn every_command_takes_the_newest_state_of_a_place() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let (archiver, place) = (archive.start(&cluster, &[]), archive.0.path());
    stop(archiver);
    let directory = within(place).remove(0);
    let [older, newer] = [1, 2].map(|day| {
        assert_eq!(cluster.ask(1, &["set", &day.to_string(), "1"]), ok());
        store_backup(&cluster, place, day)
    });
    for source in [place, &directory] {
        assert!(
            done(&restore(source)).contains(&format!("{}: 3 keys", name(&newer))),
            "{source:?}"
        );
    }
    assert!(done(&archive.inspect(&[])).contains(&format!("newest state: {}", newer.display())));

    damage(&newer);
    failed(&restore(place), 65, &format!("that is left is {}", older.display()));
    failed(&archive.inspect(&[]), 65, name(&newer));
    fs::remove_file(newer).unwrap();
    fs::remove_dir_all(directory).unwrap();
    assert!(done(&restore(place)).contains(": 2 keys"));
    assert!(done(&drill(&cluster, place)).contains("days ago"));

    let other = Cluster::start_new(1, &[]);
    for source in [place, &older] {
        failed(&drill(&other, source), 65, "no backup of the running cluster");
    }
    store_backup(&other, place, 3);
    failed(&restore(place), 2, "several clusters");
    assert!(done(&drill(&other, place)).contains(": 0 keys") && !warns(&other, 1, "drill-failed"));
}

#[test]
fn a_drill_fails_on_a_stopped_archive_and_only_that_place_ends_the_warning() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let place = archive.0.path();
    // A new cluster writes some settings by itself, so it may not be idle at the first attempt.
    await_some("a drill that passes on the old archive of an idle cluster", || {
        stop(archive.start(&cluster, &[]));
        change_head(&archive, |head| (head["reach"], head["log"]) = (1.into(), Value::Null));
        drill(&cluster, place).status.success().then_some(())
    });

    assert_eq!(cluster.ask(1, &["set", "unarchived", "1"]), ok());
    failed(&drill(&cluster, place), 65, "lacks the cluster's writes");
    let second = tempfile::tempdir().unwrap();
    store_backup(&cluster, second.path(), 1);
    done(&drill(&cluster, second.path()));
    assert!(warns(&cluster, 1, "drill-failed"));

    stop(archive.start(&cluster, &[]));
    done(&drill(&cluster, &place.join(".")));
    assert!(!warns(&cluster, 1, "drill-failed"));
}

#[test]
#[ignore = "slow"]
fn the_archiver_repairs_what_a_drill_has_found() {
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let (mut archiver, place) = (archive.start(&cluster, &[]), archive.0.path());
    let nobody = Ports::claim(1).unwrap();
    for (ending, reaches_nodes) in [(".log", true), (".raft", true), (".log", false)] {
        archive.set(&cluster, "written");
        await_some("a claimed range", || is_claimed(&cluster).then_some(()));
        stop(archiver);
        let file = archive.files(ending).pop().unwrap();
        damage(&file);
        if reaches_nodes {
            failed(&drill(&cluster, place), 65, name(&file));
            assert!(!is_claimed(&cluster));
            // As if the drill had no permission to write.
            archive.files(".damaged").into_iter().for_each(|it| fs::remove_file(it).unwrap());
        } else {
            let at = nobody.address(0).to_string();
            failed(
                &run(&["restore", place.to_str().unwrap(), "--drill", "--at", &at]),
                65,
                name(&file),
            );
        }
        archiver = Process::start(&mut archive.command(&cluster.address(1)));
        archiver.log_where(|line| line.contains("a drill has found damage in"));
        archiver.log_where(|line| line.contains("stored a full backup"));
        await_some("a claimed range", || is_claimed(&cluster).then_some(()));
        done(&drill(&cluster, place));
        archive.restores(None, "2 keys");
    }
}
