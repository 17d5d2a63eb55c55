//! `raft recover` from data directories that are wrong, suspect or damaged.

use std::fs;
use std::path::{Path, PathBuf};

use servers::storage::{
    self, DirectoryDisk, GroupCommit, Job, OpenedDirectory, Options, Superblock,
};
use testbed::ports::Ports;

use crate::common::cluster::{Cluster, await_some};
use crate::common::raft;

const LAST_VALUE: &str = "the last acknowledged write";

/// Returns a killed single node with three keys, and two copies of its directory.
fn killed() -> (Cluster, [PathBuf; 2]) {
    let mut cluster = Cluster::start_new(1, &[]);
    for command in
        [&["set", "a", "1"][..], &["raft.snapshot"], &["set", "b", "2"], &["set", "c", LAST_VALUE]]
    {
        cluster.ask(1, command);
    }
    await_some("the last write is recorded as synced", || {
        let copy = copy(&cluster, "running");
        let recorded = Superblock::read(&DirectoryDisk::open_read_only(&copy).ok()?).ok()?.synced;
        (recorded > last_value(&copy).2 as u64).then_some(())
    });
    cluster.kill_all();
    let copies = ["one", "other"].map(|name| copy(&cluster, name));
    (cluster, copies)
}

fn copy(cluster: &Cluster, name: &str) -> PathBuf {
    let copy = cluster.directory().join(name);
    fs::create_dir_all(&copy).unwrap();
    for file in fs::read_dir(cluster.data_directory(1)).unwrap().flatten() {
        if storage::is_ours(&file.file_name().to_string_lossy()) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
    }
    copy
}

/// Returns the file with the last value, its content, and the value's offset.
fn last_value(data: &Path) -> (PathBuf, Vec<u8>, usize) {
    let found = fs::read_dir(data).unwrap().flatten().find_map(|file| {
        let bytes = fs::read(file.path()).unwrap();
        memchr::memmem::find(&bytes, LAST_VALUE.as_bytes()).map(|at| (file.path(), bytes, at))
    });
    found.expect("it is in the log")
}

/// Runs the subcommand, checks its exit code and a part of its output, and returns all output.
#[track_caller]
fn recover(from: &[&Path], words: &[&str], code: i32, part: &str) -> String {
    let (directory, ports) = (tempfile::tempdir().unwrap(), Ports::claim(1).unwrap());
    let mut command = raft();
    command.arg("recover").arg(directory.path().join("new")).args(words);
    command.args(from.iter().flat_map(|data| [Path::new("--from"), data]));
    let output =
        command.arg("--members").arg(format!("127.0.0.1:{}", ports.port(1))).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(part), "{text}");
    text
}

#[test]
#[ignore = "slow"]
fn a_wrong_directory_is_skipped() {
    let (_cluster, [wrong, other]) = killed();
    fs::write(wrong.join(storage::WRONG_DATA), "").unwrap();
    for words in [&[][..], &["--until", "2100-01-01T00:00:00Z"]] {
        assert!(recover(&[&wrong, &other], words, 0, "other: 3 keys").contains("one is skipped"));
        recover(&[&wrong], words, 65, "every directory holds wrong data");
    }
}

fn mark_as_suspect(directory: &Path) {
    let disk = DirectoryDisk::open(directory).unwrap();
    let expected = Superblock::read(&disk).unwrap().identity.expected();
    let OpenedDirectory { wal, mut known_incarnations, .. } =
        storage::open(disk, &expected, &Options::default(), 1).unwrap();
    known_incarnations.set_suspect(true);
    let mut writer = GroupCommit::new(wal);
    writer
        .stage_or_return_if_disk_full(Job {
            known_incarnations: Some(known_incarnations),
            ..Job::default()
        })
        .unwrap();
    writer.sync().unwrap();
    drop(writer);
    await_some("no forked child holds the lock", || DirectoryDisk::open_read_only(directory).ok());
}

#[test]
#[ignore = "slow"]
fn a_suspect_directory_is_used_only_if_it_is_named_alone() {
    let (mut cluster, [suspect, other]) = killed();
    mark_as_suspect(&suspect);
    assert!(recover(&[&suspect, &other], &[], 0, "other: 3 keys").contains("suspect: "));
    recover(&[&suspect], &[], 0, "one is suspect");

    cluster.start_all();
    cluster.ask(1, &["set", "d", "4"]);
    cluster.kill_all();
    let newer = copy(&cluster, "newer");
    mark_as_suspect(&newer);
    recover(&[&newer, &other], &[], 65, "has the most recent entries, but its data is suspect");
}

#[test]
#[ignore = "slow"]
fn a_log_that_has_lost_its_end_is_recovered_only_on_request() {
    let (_cluster, [damaged, other]) = killed();
    let (segment, mut bytes, at) = last_value(&damaged);
    bytes[at..].fill(0);
    fs::write(&segment, bytes).unwrap();
    assert_eq!(raft().arg("inspect").arg(&damaged).output().unwrap().status.code(), Some(65));
    recover(&[&damaged, &other], &[], 0, "other: 3 keys");
    let follow_advice = |keys| {
        let advice = recover(&[&damaged], &[], 65, "add --until");
        recover(&[&damaged], &["--until", advice.split_whitespace().last().unwrap()], 0, keys);
    };
    follow_advice("one: 2 keys");
    fs::remove_file(segment).unwrap();
    follow_advice("one: 1 key");
    fs::remove_file(damaged.join("superblock")).unwrap();
    follow_advice("one: 1 key");
}
