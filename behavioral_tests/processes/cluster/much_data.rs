//! Data that are large beside a node's memory: no log, snapshot or backup holds them a second time.

use std::fs;
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::process::Command;

use client::Reply;

use crate::common::cluster::{Cluster, ask, await_some, bulk, ok};
use crate::common::socket::Socket;
use crate::common::{Ports, peak_of, raft};
use crate::program::encryption::outcome;

const MIB: u64 = 1 << 20;

/// Makes or replaces so many MiB of strings, with hardly any log.
fn fill(cluster: &Cluster, node: usize, mebibytes: u64) {
    let script = "for i = 1, 32 do redis.call('set', ARGV[1] .. ':' .. i, ('x'):rep(32768)) end";
    let mut client = cluster.client(node);
    for number in 0..mebibytes {
        assert_eq!(ask(&mut client, &["EVAL", script, "0", &number.to_string()]), Reply::Nil);
    }
}

/// Adds so many MiB to the log, and hardly any data.
fn lengthen_log(cluster: &Cluster, node: usize, mebibytes: u64) {
    let (mut client, value) = (cluster.client(node), "y".repeat(128 << 10));
    (0..8 * mebibytes).for_each(|_| assert_eq!(ask(&mut client, &["SET", "a", &value]), ok()));
    assert_eq!(ask(&mut client, &["SET", "a", "last"]), ok());
}

fn damage_second_segment(cluster: &Cluster, node: usize) {
    let files = cluster.data_directory(node).read_dir().unwrap().map(|file| file.unwrap().path());
    let mut segments = Vec::from_iter(files.filter(|it| it.extension() == Some("log".as_ref())));
    segments.sort();
    let file = fs::File::options().write(true).open(&segments[1]).unwrap();
    file.write_all_at(b"rot", 200_000).and_then(|()| file.sync_all()).unwrap();
}

/// Runs a command. Returns its output, and the most memory that it had.
fn measure(command: &mut Command) -> (String, u64) {
    let output = tempfile::NamedTempFile::new().unwrap();
    let (mut child, mut most) = (command.stdout(output.reopen().unwrap()).spawn().unwrap(), 0);
    await_some("its end", || {
        most = peak_of(child.id()).unwrap_or(most);
        child.try_wait().unwrap()
    });
    assert!(child.wait().unwrap().success(), "{command:?}");
    (fs::read_to_string(output).unwrap(), most)
}

/// Returns a cluster with 64 MiB in its snapshots, its leader, and a node that has missed 3 MiB.
fn with_a_node_away() -> (Cluster, usize, usize) {
    let settings = [("RAFT_STORAGE_SNAPSHOT", "256KiB"), ("RAFT_STORAGE_SEGMENT", "1MiB")];
    let mut cluster = Cluster::start_new(3, &settings);
    let leader = cluster.leader();
    let away = cluster.others(leader)[0];
    fill(&cluster, leader, 64);
    cluster.caught_up();
    [leader, away].into_iter().for_each(|node| drop(cluster.ask(node, &["RAFT.SNAPSHOT"])));
    cluster.kill(away);
    lengthen_log(&cluster, leader, 3);
    (cluster, leader, away)
}

/// Starts a node and waits until it has all. Returns whether that took a snapshot.
fn returns(cluster: &mut Cluster, node: usize) -> bool {
    cluster.start(node);
    cluster.caught_up();
    let mut client = cluster.client(node);
    ask(&mut client, &["READONLY"]);
    assert_eq!(ask(&mut client, &["GET", "a"]), bulk("last"));
    assert_eq!(ask(&mut client, &["DBSIZE"]), Reply::Integer(64 * 32 + 1));
    cluster.log(node).iter().any(|line| line.contains("restored a snapshot"))
}

#[test]
#[ignore = "slow"]
fn a_node_gets_what_it_has_missed_from_the_leaders_disk() {
    let (mut cluster, leader, away) = with_a_node_away();
    assert!(cluster.info(leader).number("raft_log_bytes") < MIB);
    assert!(!returns(&mut cluster, away));
}

#[test]
#[ignore = "slow"]
fn a_node_gets_all_even_if_that_log_is_damaged() {
    let (mut cluster, leader, away) = with_a_node_away();
    damage_second_segment(&cluster, leader);
    cluster.start(away);
    cluster.log_where(leader, |line| line.contains("a batch is corrupt"));
    let mut client = cluster.client(away);
    ask(&mut client, &["READONLY"]);
    await_some("the last write", || {
        (ask(&mut client, &["GET", "a"]) == bulk("last")).then_some(())
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_node_drops_its_old_data_before_it_loads_the_leaders() {
    let (mut cluster, leader, away) = with_a_node_away();
    cluster.ask(leader, &["RAFT.SNAPSHOT"]);
    let snapshot = cluster.info(leader).number("raft_snapshot_index");
    await_some("a short log", || {
        (cluster.info(leader).number("raft_log_first_index") + 4 > snapshot).then_some(())
    });
    assert!(returns(&mut cluster, away));
    let peak = cluster.node(away).pid().and_then(peak_of).unwrap() / MIB;
    assert!(peak < 2 * 64, "{peak} MiB");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_backup_is_made_and_restored_in_less_memory_than_its_data() {
    let (cluster, directory) = (Cluster::start_new(1, &[]), tempfile::tempdir().unwrap());
    fill(&cluster, 1, 128);
    let script = "for db = 0, 2 do redis.call('select', db) for i = 1, 200 do
        redis.call('hset', 'large', i, ('x'):rep(1000)) redis.call('xadd', 'stream', '*', i, ('x'):rep(1000))
        redis.call('sadd', i, i) end redis.call('expire', 'large', 1000) end";
    assert_eq!(cluster.ask(1, &["EVAL", script, "0"]), Reply::Nil);
    // Returns what it says of the keys, and the most memory that it had.
    let run = |line: &str| {
        let mut command = raft();
        command.args(line.split(' ')).env("RAFT_AT", cluster.address(1)).current_dir(&directory);
        let (said, most) = measure(&mut command);
        assert!(said.contains(" 4702 keys "), "{line}: {said}");
        (said.split_once("digest ").expect("a digest").1[..16].to_owned(), most)
    };
    let ports = Ports::claim(1).unwrap();
    let members = format!("--members {}", ports.address(0));
    let made = [run("backup file"), run(&format!("restore file new {members}"))];
    let (digest, most) = run(&format!("restore file loaded --keys * {members}"));
    assert!(most > 128 * MIB, "this one holds all keys");
    assert!(made.iter().all(|it| it.0 == digest && it.1 < 96 * MIB), "{made:?}, not {digest}");
    let files =
        directory.path().join("new/n1").read_dir().unwrap().map(|file| file.unwrap().path());
    let snapshot = files.filter(|file| file.extension() == Some("snap".as_ref()));
    assert!(outcome(raft().arg("inspect").args(snapshot)).1.contains(&digest));
}

#[test]
#[ignore = "slow"]
fn a_copy_for_a_replica_that_reads_nothing_ends_before_the_memory_does() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_MEMORY", "192MiB")]);
    assert_eq!(cluster.ask(1, &["CONFIG", "SET", "maxmemory", "128mb"]), ok());
    fill(&cluster, 1, 96);
    let mut stream = Socket::connect(&cluster.address(1));
    stream.write_all(b"REPLCONF rdb-only 1\r\nSYNC\r\n").unwrap();
    cluster.log_where(1, |line| line.contains("sending a full copy"));
    fill(&cluster, 1, 96);
    cluster.log_where(1, |line| line.contains("too little memory for the copy"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_log_that_is_larger_than_the_memory_is_replayed_inspected_and_recovered() {
    let settings = [("RAFT_STORAGE_SNAPSHOT", "1GiB"), ("RAFT_STORAGE_SEGMENT", "4MiB")];
    let mut cluster = Cluster::start_new(1, &settings);
    for _ in 0..192 {
        lengthen_log(&cluster, 1, 1);
        cluster.ask(1, &["INCR", "count"]);
    }
    assert_eq!(cluster.info(1).number("raft_snapshot_index"), 0);
    cluster.kill(1);

    let (listed, inspecting) = measure(raft().arg("inspect").arg(cluster.data_directory(1)));
    let counts = Vec::from_iter(listed.lines().filter(|line| line.ends_with("INCR count")));
    assert_eq!(counts.len(), 192);
    let (until, _) = counts[140].split_once(' ').unwrap();
    let (directory, mut recover) = (tempfile::tempdir().unwrap(), raft());
    recover
        .arg("recover")
        .arg(directory.path().join("new"))
        .arg("--from")
        .arg(cluster.data_directory(1));
    let (said, recovering) =
        measure(recover.args(["--members", &cluster.address(1), "--until", until]));
    assert!(said.contains(&format!(": 2 keys up to {until},")), "{said}");

    cluster.set(1, "RAFT_STORAGE_SNAPSHOT", "2MiB");
    cluster.set(1, "RAFT_MEMORY", "128MiB");
    cluster.start(1);
    cluster.caught_up();
    assert_eq!(cluster.ask(1, &["INCR", "count"]), Reply::Integer(193));
    let starting = cluster.node(1).pid().and_then(peak_of).unwrap();
    let peaks = [inspecting, recovering, starting].map(|peak| peak / MIB);
    assert!(peaks.iter().all(|peak| *peak < 128), "{peaks:?} MiB");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_full_node_writes_each_byte_about_twice() {
    // Segments are reused only once the history has filled its budget, which the warm-up does.
    let history = ("RAFT_STORAGE_RETENTION_SIZE", "64MiB");
    let settings = [("RAFT_MEMORY", "256MiB"), ("RAFT_STORAGE_SEGMENT", "4MiB"), history];
    let mut cluster = Cluster::start_new(1, &settings);
    let io = format!("/proc/{}/io", cluster.node(1).pid().unwrap());
    let written_after = |mebibytes| {
        lengthen_log(&cluster, 1, mebibytes);
        let io = fs::read_to_string(&io).unwrap();
        io.lines().find_map(|line| line.strip_prefix("wchar: ")?.parse::<u64>().ok()).unwrap()
    };
    fill(&cluster, 1, 44); // the limit is 48 MiB
    let (warm, end) = (written_after(6 * 44), written_after(5 * 44));
    let factor = (end - warm) as f64 / (5 * 44 * MIB) as f64;
    assert!((1.5..2.5).contains(&factor), "{factor}");
}

#[test]
#[ignore = "slow"]
fn a_node_exits_if_its_log_is_damaged_before_it_is_replayed() {
    let mut cluster = Cluster::start_new(2, &[]);
    lengthen_log(&cluster, cluster.leader(), 3);
    cluster.kill_all();
    cluster.set(1, "RAFT_STORAGE_SNAPSHOT", "256KiB");
    cluster.start(1);
    cluster.info(1); // it runs, but cannot know what is committed
    damage_second_segment(&cluster, 1);
    cluster.start(2);
    assert_eq!(cluster.exit_code(1), Some(74));
}

#[test]
fn check_config_advises_against_the_former_rate() {
    let cluster = Cluster::bootstrap(1, &[]);
    let mut check = raft();
    check.arg("check-config").arg(cluster.data_directory(1).with_extension("toml"));
    assert!(!outcome(&mut check).1.contains("former default"));
    let (code, said) = outcome(check.env("RAFT_STORAGE_SNAPSHOT_RATE", "12MiB"));
    assert!(code == Some(0) && said.contains("former default"), "{said}");
}
