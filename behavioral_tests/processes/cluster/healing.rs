//! Bytes that flip in a node's memory, log or snapshot are found, and healed without a command if
//! that is safe. Otherwise nothing is erased, and the node says why.

#[cfg(target_os = "linux")]
mod disputes;

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Output;

use client::{Client, Reply};

use crate::common::application::also_embedded;
use crate::common::cluster::{Cluster, await_some, bulk, ok};
use crate::common::load::{Load, Size};
use crate::common::{TIMEOUT, raft};

const OFTEN: (&str, &str) = ("RAFT_STORAGE_VERIFY", "1s");
/// It is written in two halves, so that no log entry has it as a whole.
const VALUE: &str = "the account has an amount of 100";
const IN_THE_LOG: &str = "a value that lies in the log";

/// Starts a cluster with some data, and waits until its nodes have compared it.
fn filled(nodes: usize, settings: &[(&'static str, &'static str)]) -> Cluster {
    let cluster = Cluster::start_new(nodes, settings);
    fill(&cluster);
    cluster
}

fn fill(cluster: &Cluster) {
    let (first, second) = VALUE.split_at(VALUE.len() / 2);
    assert_eq!(cluster.ask(1, &["SET", "logged", IN_THE_LOG]), ok());
    assert_eq!(cluster.ask(1, &["SET", "account", first]), ok());
    cluster.ask(1, &["APPEND", "account", second]);
    await_some("all are well", || run(cluster, 1, &["verify"]).status.success().then_some(()));
}

fn run(cluster: &Cluster, node: usize, words: &[&str]) -> Output {
    raft().args(words).args(["--at", &cluster.address(node)]).output().expect("it runs")
}

fn open(path: impl AsRef<Path>) -> File {
    OpenOptions::new().read(true).write(true).open(path).expect("it is ours")
}

/// Returns the offsets of a text's copies in a range of a file.
fn copies(file: &File, start: u64, end: u64, text: &str) -> Vec<u64> {
    let mut bytes = vec![0; (end - start) as usize];
    if file.read_exact_at(&mut bytes, start).is_err() {
        return vec![]; // memory that the node has given back meanwhile
    }
    if bytes.get(1..).is_none_or(|shifted| bytes.starts_with(shifted)) {
        return vec![]; // all bytes are equal, as in most of a heap, and a debug build searches slowly
    }
    memchr::memmem::find_iter(&bytes, text).map(|place| start + place as u64).collect()
}

/// Changes the last byte of each copy of a text in a range of a file. Returns how many there were.
fn flip(file: &File, start: u64, end: u64, text: &str) -> usize {
    let places = copies(file, start, end, text);
    for place in &places {
        file.write_all_at(b"9", place + text.len() as u64 - 1).expect("written");
    }
    places.len()
}

fn flip_in_memory(cluster: &mut Cluster, node: usize) {
    let pid = cluster.node(node).pid().expect("it runs");
    let memory = open(format!("/proc/{pid}/mem"));
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).expect("its maps");
    let ranges = maps.lines().filter(|line| line.contains(" rw-p ")).flat_map(|line| {
        let mut ends = line.split([' ', '-']).map(|hex| u64::from_str_radix(hex, 16).expect("hex"));
        let (start, end) = (ends.next().expect("a start"), ends.next().expect("an end"));
        (start..end).step_by(8 << 20).map(move |at| (at, end.min(at + (8 << 20))))
    });
    // The search comes first: a node can heal before it ends, and must not be damaged again.
    let places = Vec::from_iter(ranges.flat_map(|(start, end)| copies(&memory, start, end, VALUE)));
    let flip_at = |&place: &u64| flip(&memory, place, place + VALUE.len() as u64, VALUE);
    let flipped: usize = places.iter().map(flip_at).sum();
    assert!(flipped > 0, "the value is somewhere");
}

fn files(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).expect("a folder").map(|file| file.expect("a file").path());
    all.filter(|path| path.to_string_lossy().ends_with(ending)).collect()
}

/// Damages the node's files with this ending where they hold a text.
fn flip_on_disk(cluster: &Cluster, node: usize, ending: &str, text: &str) {
    let files = files(&cluster.data_directory(node), ending).into_iter().map(open);
    let flipped = files.map(|file| flip(&file, 0, file.metadata().expect("a size").len(), text));
    assert!(flipped.sum::<usize>() > 0, "the value is on the disk");
}

fn local_read(cluster: &Cluster, node: usize, key: &str) -> Option<Reply> {
    let mut client = Client::connect(&cluster.data_address(node), TIMEOUT).ok()?;
    client.call(&["READONLY"]).and_then(|_| client.call(&["GET", key])).ok()
}

fn await_healed(cluster: &mut Cluster, node: usize) {
    cluster.log_where(node, |line| {
        line.contains("resyncing from the others") && line.contains("aside-1")
    });
    cluster.log_where(node, |line| line.contains("this node has everything, and votes"));
    assert_eq!(cluster.ask(node, &["GET", "account"]), bulk(VALUE));
    assert_eq!(local_read(cluster, node, "logged"), Some(bulk(IN_THE_LOG)));
    assert!(
        !files(&cluster.data_directory(node).join("aside-1"), ".log").is_empty(),
        "its files are kept"
    );
    await_some("all are well", || run(cluster, node, &["verify"]).status.success().then_some(()));
}

/// Leaves a directory as a crash does after these files were quarantined.
fn interrupt_quarantine(data: &Path, is_moved: fn(&str) -> bool) {
    let (all, under_way) = (files(data, ""), data.join("aside-under-way"));
    fs::create_dir(&under_way).expect("a new folder");
    for name in all.iter().filter_map(|path| path.file_name()?.to_str()).filter(|it| is_moved(it)) {
        fs::rename(data.join(name), under_way.join(name)).expect("moved");
    }
}

fn assert_nothing_quarantined(cluster: &Cluster) {
    for node in cluster.all() {
        assert!(!cluster.data_directory(node).join("aside-1").exists(), "node {node}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_leader_whose_memory_flips_under_load_heals_and_no_write_is_lost() {
    let mut cluster = filled(3, &[OFTEN]);
    let leader = cluster.leader();
    let size = Size { clients: 2, keys: 4, bytes: 100 };
    let load = Load::start(&cluster, &cluster.others(leader), size);
    flip_in_memory(&mut cluster, leader);
    cluster.log_where(leader, |line| line.contains("a majority holds different data"));
    await_healed(&mut cluster, leader);
    assert!(load.check(&cluster).acknowledged > 0);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_backup_of_flipped_memory_is_taken_again_from_another_node() {
    let mut cluster = filled(3, &[]);
    let [_, wrong, other] = cluster.roles();
    flip_in_memory(&mut cluster, wrong);
    let file = cluster.directory().join("backup");
    let at = [wrong, other].map(|node| cluster.address(node)).join(",");
    let output = raft().arg("backup").arg(&file).args(["--at", &at]).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    // The backup makes the nodes compare their data, so the wrong one may stop before its end.
    let said = String::from_utf8_lossy(&output.stderr);
    let retries = ["differs from the data of other", "restarting the backup"];
    assert!(retries.iter().any(|retry| said.contains(retry)), "{said}");
    assert!(String::from_utf8_lossy(&fs::read(file).expect("a backup")).contains(VALUE));
}

#[test]
#[ignore = "slow"]
fn a_leader_whose_log_rots_heals() {
    let mut cluster = filled(3, &[OFTEN]);
    let leader = cluster.leader();
    cluster.ask(leader, &["SET", "a later page", &"x".repeat(8192)]);
    flip_on_disk(&cluster, leader, ".log", IN_THE_LOG);
    cluster.log_where(leader, |line| line.contains(".log is damaged at byte"));
    await_healed(&mut cluster, leader);
}

#[test]
#[ignore = "slow"]
fn deleted_files_are_noticed_long_before_the_next_scrub() {
    let mut cluster = filled(3, &[]);
    let node = cluster.others(cluster.leader())[0];
    assert!(run(&cluster, node, &["snapshot"]).status.success());
    let data = cluster.data_directory(node);
    let delete = |ending| files(&data, ending).iter().try_for_each(fs::remove_file).expect("ours");
    delete(".snap");
    await_some("a new snapshot", || files(&data, ".snap").pop());
    assert_nothing_quarantined(&cluster);
    delete(".log");
    cluster.log_where(node, |line| line.contains(".log is damaged"));
    cluster.log_where(node, |line| line.contains("this node has everything, and votes"));
}

#[test]
#[ignore = "slow"]
fn a_snapshot_that_rots_is_replaced_from_memory() {
    let mut cluster = filled(3, &[OFTEN]);
    let leader = cluster.leader();
    assert!(run(&cluster, leader, &["snapshot"]).status.success());
    flip_on_disk(&cluster, leader, ".snap", VALUE);
    cluster.log_where(leader, |line| line.contains("replacing it with a new snapshot"));
    let has = |text: &str| {
        let mut snapshots =
            files(&cluster.data_directory(leader), ".snap").into_iter().flat_map(fs::read);
        snapshots.any(|bytes| memchr::memmem::find(&bytes, text.as_bytes()).is_some())
    };
    let is_replaced = || has(VALUE) && !has(&VALUE.replace("100", "109"));
    await_some("only whole snapshots", || is_replaced().then_some(()));
    assert_nothing_quarantined(&cluster);
}

#[test]
fn a_backup_is_whole_though_the_snapshot_has_just_rotted() {
    let cluster = filled(1, &[]);
    assert!(run(&cluster, 1, &["snapshot"]).status.success());
    flip_on_disk(&cluster, 1, ".snap", VALUE);
    let backup = cluster.directory().join("backup");
    let output = run(&cluster, 1, &["backup", &backup.to_string_lossy()]);
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_node_that_starts_on_a_damaged_log_heals_also_if_a_crash_interrupts_that() {
    let mut cluster = filled(5, &[]);
    cluster.kill_at_once(&[1, 2]);
    flip_on_disk(&cluster, 1, ".log", IN_THE_LOG);
    cluster.start_node(1).expect("it starts");
    cluster.log_where(1, |line| line.contains("this node cannot start"));
    interrupt_quarantine(&cluster.data_directory(2), |name| name == "superblock");
    cluster.start_node(2).expect("it starts");
    cluster.log_where(2, |line| line.contains("resyncing from the others"));
    cluster.log_where(2, |line| line.contains("this node has everything, and votes"));
    await_healed(&mut cluster, 1);

    // Once the last file has moved, the directory no longer looks damaged, but empty.
    cluster.kill(3);
    interrupt_quarantine(&cluster.data_directory(3), servers::storage::is_ours);
    cluster.start_node(3).expect("it starts");
    await_healed(&mut cluster, 3);
}

#[test]
#[ignore = "slow"]
fn with_two_of_three_damaged_nothing_is_erased() {
    let mut cluster = filled(3, &[]);
    cluster.ask(1, &["SET", "a later page", &"x".repeat(8192)]);
    // With node 3, the first to find its damage could heal before the other has found its own.
    cluster.kill(3);
    cluster.caught_up();
    for node in [1, 2] {
        flip_on_disk(&cluster, node, ".log", IN_THE_LOG);
    }
    run(&cluster, 1, &["verify"]);
    for node in [1, 2] {
        cluster.log_where(node, |line| line.contains("only 0 besides it are healthy"));
    }
    cluster.start(3);
    cluster.caught_up();
    let verified = run(&cluster, 3, &["verify"]);
    assert_eq!(verified.status.code(), Some(1));
    assert_eq!(String::from_utf8_lossy(&verified.stdout).matches("its log is damaged").count(), 2);
    for node in [1, 2] {
        cluster.log_where(node, |line| line.contains("of 3 voters, only 1 besides it are healthy"));
        assert_eq!(cluster.ask(node, &["GET", "account"]), bulk(VALUE), "it serves from memory");
    }
    cluster.kill_at_once(&[1, 2]);
    for node in [1, 2] {
        cluster.start_node(node).expect("it starts");
        cluster.log_where(node, |line| line.contains("keeps its files for now"));
    }
    assert_nothing_quarantined(&cluster);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_wrong_node_that_may_not_heal_serves_nobody_but_votes_also_after_a_start() {
    let mut cluster = filled(3, &[("RAFT_CLUSTER_READMIT", "false")]);
    let wrong = cluster.leader();
    flip_in_memory(&mut cluster, wrong);
    assert!(run(&cluster, wrong, &["snapshot"]).status.success());
    let verified = run(&cluster, wrong, &["verify"]);
    assert_eq!(verified.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&verified.stdout).contains("hold different data"),
        "{verified:?}"
    );
    cluster
        .log_where(wrong, |line| line.contains("keeps its files for now: cluster.readmit is off"));
    let leader = await_some("another leads", || Some(cluster.leader()).filter(|it| *it != wrong));
    cluster.kill(wrong);
    cluster.start(wrong);
    cluster.kill(leader);
    let other = 6 - leader - wrong;
    assert_eq!(cluster.ask(other, &["SET", "with its vote", "1"]), ok());
    assert_eq!(cluster.leader(), other);
    let reply = local_read(&cluster, wrong, "account");
    assert!(
        matches!(&reply, Some(Reply::Error(text)) if text.contains("data differs")),
        "{reply:?}"
    );
    let backup = cluster.directory().join("backup");
    assert!(!run(&cluster, wrong, &["backup", &backup.to_string_lossy()]).status.success());
    assert_nothing_quarantined(&cluster);
}

also_embedded![
    #[cfg(target_os = "linux")]
    a_leader_whose_memory_flips_under_load_heals_and_no_write_is_lost,
    a_leader_whose_log_rots_heals,
    deleted_files_are_noticed_long_before_the_next_scrub,
    a_snapshot_that_rots_is_replaced_from_memory,
    a_backup_is_whole_though_the_snapshot_has_just_rotted,
    a_node_that_starts_on_a_damaged_log_heals_also_if_a_crash_interrupts_that,
    with_two_of_three_damaged_nothing_is_erased,
    #[cfg(target_os = "linux")]
    a_backup_of_flipped_memory_is_taken_again_from_another_node,
];
