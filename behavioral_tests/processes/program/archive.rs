//! `raft archive` with real processes: a restore gives the state of the chosen moment, or says why
//! it cannot.

mod drills;
mod mistakes;
mod rclone;
mod watching;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use client::Reply;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::common::cluster::{Cluster, await_some, ok};
use crate::common::{Ports, Process, http, namespace, raft};
use crate::program::output::{done, failed, run};

struct Archive(TempDir);

impl Archive {
    fn new() -> Archive {
        Archive(tempfile::tempdir().unwrap())
    }

    fn command(&self, at: &str) -> Command {
        let mut command = raft();
        command.arg("archive").arg(self.0.path()).args(["--at", at]);
        command
    }

    /// Starts an archiver, and waits until it has caught up.
    fn start(&self, cluster: &Cluster, options: &[&str]) -> Process {
        let at = cluster.address(cluster.leader());
        let mut archiver = Process::start(self.command(&at).args(options));
        archiver.log_where(|line| line.contains("archiving to"));
        self.set(cluster, "started");
        archiver
    }

    /// Sets a key, and waits until that can be restored. Returns its index.
    fn set(&self, cluster: &Cluster, key: &str) -> String {
        assert_eq!(cluster.ask(cluster.leader(), &["set", key, "1"]), ok());
        let index = cluster.info(cluster.leader()).number("raft_commit_index");
        let has_it = |(last, _): &(u64, String)| *last >= index;
        await_some("the entry in the archive", || self.end().filter(has_it));
        index.to_string()
    }

    fn inspect(&self, options: &[&str]) -> Output {
        raft().arg("inspect").arg(self.0.path()).args(options).output().unwrap()
    }

    /// Returns the last index and time that can be restored.
    fn end(&self) -> Option<(u64, String)> {
        let report = String::from_utf8(self.inspect(&[]).stdout).unwrap();
        let line = report.lines().rfind(|line| line.starts_with("restorable"))?;
        let (position, time) = line.split_once(" to ")?.1.split_once(" at ")?;
        Some((position.split_once('@')?.0.parse().ok()?, time.to_owned()))
    }

    fn restore(&self, until: Option<&str>) -> Output {
        let (directory, mut command) = (tempfile::tempdir().unwrap(), raft());
        command.arg("restore").args([self.0.path(), directory.path()]);
        command.args(until.map(|until| format!("--until={until}")));
        let output = command.args(["--members", "127.0.0.1:7001"]).output().unwrap();
        assert_eq!(output.status.success(), !within(directory.path()).is_empty(), "{output:?}");
        output
    }

    #[track_caller]
    fn restores(&self, until: Option<&str>, state: &str) {
        let report = done(&self.restore(until));
        assert!(report.contains(&format!(": {state}")), "not {state}: {report}");
    }

    fn files(&self, ending: &str) -> Vec<PathBuf> {
        let files = within(&within(self.0.path())[0]).into_iter();
        files.filter(|file| file.to_str().unwrap().ends_with(ending)).collect()
    }
}

fn within(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(directory.read_dir().unwrap().map(|file| file.unwrap().path()));
    paths.sort();
    paths
}

/// Returns the position of a cluster's state, and its description with the digest.
fn state(cluster: &Cluster) -> (String, String) {
    let output = run(&["backup", "-", "--at", &cluster.address(cluster.leader())]);
    let line = String::from_utf8(output.stderr).unwrap();
    let state = line.split_once(": ").unwrap().1.rsplit_once(", ").unwrap().0;
    (state.split([' ', ',']).nth(4).expect(&line).to_owned(), state.to_owned())
}

fn warns(cluster: &Cluster, node: usize, kind: &str) -> bool {
    cluster.status(node)["troubles"].as_array().unwrap().iter().any(|it| it["kind"] == kind)
}

/// Writes until the nodes no longer need their present log for themselves.
fn outgrow_the_log(cluster: &Cluster) {
    for _ in 0..4 {
        assert_eq!(cluster.ask(cluster.leader(), &["set", "filler", &"x".repeat(1 << 20)]), ok());
        cluster.caught_up();
        cluster.all().into_iter().for_each(|node| drop(cluster.ask(node, &["raft.snapshot"])));
    }
}

const SHORT_LOG: [(&str, &str); 2] =
    [("RAFT_STORAGE_SEGMENT", "1MiB"), ("RAFT_STORAGE_SNAPSHOT", "1MiB")];

#[test]
#[ignore = "slow"]
fn the_state_before_a_flush_is_restored_after_crashes_of_archiver_and_leaders() {
    let (mut cluster, archive) = (Cluster::start_new(3, &SHORT_LOG), Archive::new());
    archive.start(&cluster, &[]).kill();
    let leader = cluster.leader();
    let Reply::Integer(session) = cluster.ask(leader, &["raft.session", "open"]) else { panic!() };
    let once = ["raft.do", &session.to_string(), "1", "incr", "once"];
    let script =
        ["eval", "redis.call('set', 'lua', math.random(99) .. redis.call('time')[2])", "0"];
    let (expiring, staged) =
        (["set", "ttl", "1", "px", "50"], ["set", "big", &"y".repeat(17 << 20)]);
    for words in [&once[..], &once, &script, &expiring, &staged, &["del", "big"]] {
        assert!(!matches!(cluster.ask(leader, words), Reply::Error(_)), "{}", words[1]);
    }
    cluster.kill(leader);
    cluster.start(leader);
    outgrow_the_log(&cluster);

    let mut archiver = archive.start(&cluster, &[]);
    let only_given = cluster.leader();
    cluster.kill(only_given);
    let at = cluster.address(cluster.leader());
    assert!(
        run(&["member", "remove", &only_given.to_string(), "--yes", "--at", &at]).status.success()
    );
    let (position, expected) = state(&cluster);
    assert_eq!(cluster.ask(cluster.leader(), &["flushall"]), ok());
    archive.set(&cluster, "later");
    cluster.kill_all();
    archiver.signal(Signal::TERM);
    archiver.log_where(|line| line.contains("the last writes may not be archived"));
    assert_eq!((archiver.exit_code(), archive.files(".raft").len()), (Some(69), 1));

    let listed = done(&archive.inspect(&["--times"]));
    let line = listed.lines().find(|line| line.contains(&format!("  {position}  "))).unwrap();
    archive.restores(Some(&position), &expected);
    archive.restores(line.split(' ').next(), &expected);
    archive.restores(None, "1 key ");
    let recent = done(&archive.inspect(&["--times", "--since", &position]));
    assert!(recent.contains("  flushall\n") && !recent.contains(line), "{recent}");
    for path in [within(archive.0.path()), archive.files("")].concat() {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_gap_is_reported_and_healed_and_old_files_are_pruned() {
    let settings = [&SHORT_LOG[..], &[("RAFT_STORAGE_RETENTION", "0")]].concat();
    let (cluster, archive) = (Cluster::start_new(1, &settings), Archive::new());
    archive.start(&cluster, &[]).kill();
    let (before, _) = archive.end().unwrap();
    outgrow_the_log(&cluster);
    let ports = Ports::claim(1).unwrap();
    let mut archiver = archive.start(&cluster, &["--metrics", &ports.address(0).to_string()]);
    archiver.log_where(|line| line.contains("gap: "));
    archive.set(&cluster, "healed");
    assert_eq!(http::metric(ports.address(0), "raft_archive_gaps_total"), 1.0);
    assert!(done(&archive.inspect(&[])).contains(&format!("\ngap: entries {} to", before + 1)));
    archive.restores(Some(&before.to_string()), "1 key ");
    failed(&archive.restore(Some(&(before + 1).to_string())), 65, "has a gap");

    // An idle cluster's archive keeps up with the time.
    let reach = || http::metric(ports.address(0), "raft_archive_reach_timestamp_seconds");
    let earlier = reach();
    await_some("a later reach", || (reach() > earlier + 1.0).then_some(()));
    archive.restores(Some(&archive.end().unwrap().1), "3 keys");

    archiver.kill();
    let mut archiver = archive.start(&cluster, &["--keep", "1s", "--full-every", "1s"]);
    archiver.log_where(|line| line.contains("stored a full backup"));
    await_some("pruning", || archive.files(".gap").is_empty().then_some(()));
    // A full backup is a range of its own until the archived log has reached it.
    await_some("a single range", || {
        let report = archive.inspect(&[]);
        let ranges = String::from_utf8_lossy(&report.stdout).matches("restorable").count();
        (report.status.success() && ranges == 1).then_some(())
    });
    archiver.kill();
    failed(&archive.restore(Some(&before.to_string())), 65, "too early");
    assert!(!done(&archive.inspect(&[])).contains("gap: "));
}

#[test]
#[ignore = "slow"]
fn a_bad_archive_or_moment_is_named_and_nothing_is_restored() {
    let filled = |keys: &[&str]| {
        let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
        let _archiver = archive.start(&cluster, &[]);
        failed(&archive.command(&cluster.address(1)).output().unwrap(), 73, "another archiver");
        let indexes = Vec::from_iter(keys.iter().map(|key| archive.set(&cluster, key)));
        let is_noted = |head: String| head.contains(&format!(":{},", archive.end().unwrap().0));
        let head = || fs::read_to_string(&archive.files("head.json")[0]).unwrap();
        await_some("the head", || is_noted(head()).then_some(()));
        (archive, indexes)
    };
    let ((archive, indexes), (other, _)) = (filled(&["a", "b", "c"]), filled(&["z"]));
    for (until, code, cause) in [
        ("2001-01-01T00:00:00Z", 65, "too early"),
        ("2999-01-01 00:00+01:00", 65, "too late"),
        ("9999", 65, "too late"),
        (&format!("{}@77", indexes[0]), 65, "at that index"),
        ("2027-01-31 14:05", 2, "needs a time zone"),
    ] {
        failed(&archive.restore(Some(until)), code, cause);
    }
    let refused = |code, cause| {
        failed(&archive.restore(None), code, cause);
        failed(&archive.inspect(&[]), code, cause);
    };
    let logs = archive.files(".log");
    let (middle, last) = (&logs[logs.len() - 2], &logs[logs.len() - 1]);
    for file in [middle, last, &archive.files(".raft")[0], &archive.files(".json")[0]] {
        let (intact, ending) = (fs::read(file).unwrap(), file.extension().unwrap());
        fs::write(file, &intact[..intact.len() - 3]).unwrap();
        refused(65, "damaged");
        fs::copy(&other.files(ending.to_str().unwrap())[0], file).unwrap();
        refused(65, "belongs to cluster");
        fs::remove_file(file).unwrap();
        refused(65, "missing");
        if ending != "raft" {
            archive.restores(Some(&indexes[0]), "2 keys");
        }
        fs::write(file, intact).unwrap();
    }
    fs::copy(last, middle).unwrap();
    refused(65, "misnamed");
    let foreign = &other.files(".log")[0];
    fs::copy(foreign, last.with_file_name(foreign.file_name().unwrap())).unwrap();
    refused(65, "belongs to cluster");
    let second = &within(other.0.path())[0];
    fs::rename(second, archive.0.path().join(second.file_name().unwrap())).unwrap();
    refused(2, "several clusters");
}

#[test]
#[ignore = "slow"]
fn a_user_who_may_only_back_up_archives_through_a_full_disk() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let (cluster, archive) = (Cluster::start_new(1, &[]), Archive::new());
    let mount = ["-t", "tmpfs", "-o", "size=1m", "tmpfs"];
    done(&Command::new("mount").args(mount).arg(archive.0.path()).output().unwrap());
    let user = |name, rule| {
        assert_eq!(cluster.ask(1, &["acl", "setuser", name, "on", ">hush", "~*", rule]), ok());
        archive.command(&format!("redis://{name}:hush@{}", cluster.address(1)))
    };
    failed(&user("reader", "+@read").output().unwrap(), 1, "NOPERM");
    let mut archiver = Process::start(&mut user("keeper", "+raft.backup"));
    archive.set(&cluster, "a");
    let filler = archive.0.path().join("filler");
    await_some("a warning", || {
        fs::write(&filler, vec![0; 800 << 10]).unwrap();
        assert_eq!(cluster.ask(1, &["set", "b", "1"]), ok());
        archiver.log_so_far().iter().any(|line| line.contains("must stay free")).then_some(())
    });
    await_some("the node's warning", || warns(&cluster, 1, "archive-failing").then_some(()));
    fs::remove_file(filler).unwrap();
    archive.set(&cluster, "c");
    archive.restores(None, "3 keys");
}

/// 0.3.0 wrote it while the level rose from 10 to 11, and then the clock jumped ahead by an hour.
#[test]
fn an_archive_of_the_first_format_is_restored() {
    let frozen = "../behavioral_tests/processes/program/frozen_archive";
    let archive = Archive::new();
    for file in within(&Path::new(env!("CARGO_MANIFEST_DIR")).join(frozen)) {
        fs::copy(&file, archive.0.path().join(file.file_name().unwrap())).unwrap();
    }
    archive.restores(Some("9"), "2 keys up to 9@2, level 10");
    archive.restores(Some("2026-12-31T14:00+01:00"), "3 keys up to 13@2, level 11");
    archive.restores(Some("17"), "4 keys up to 17@2, level 11, digest cb7f05f2dff79b70");
}
