//! A full disk under running nodes: each keeps its data on a file system of 64 MiB, which a ballast
//! file fills until it is removed. To mount it, each test runs itself again in a namespace of its
//! own, and fails if the user may not create one. The test with btrfs also needs root and loop
//! devices; it prints a note if it was skipped.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use client::{Client, Reply};
use servers::storage::{DirectoryDisk, Disk};

use crate::common::cluster::{Cluster, ask, await_some, ok};
use crate::common::{Process, namespace, raft, raft_at};

/// Size of each node's file system, in bytes.
const SIZE: u64 = 64 << 20;
/// Space beside the ballast, in bytes: enough for the existing segments of the log and one or two
/// more.
const LEFT: u64 = 12 << 20;
const VALUE: usize = 60_000;
/// Environment variable with the directory where a btrfs is mounted.
const BTRFS: &str = "TEST_BTRFS";

/// Creates a cluster and moves each node's data to a file system of its own. Logs stay outside: a
/// full disk must not hide what a node reports.
fn bootstrap(nodes: usize, mount: impl Fn(&Path) -> Command) -> Cluster {
    let settings = [("RAFT_STORAGE_SEGMENT", "4MiB")];
    let cluster = Cluster::bootstrap(nodes, &settings);
    for node in cluster.all() {
        let data = cluster.data_directory(node);
        let created = fs::read_dir(&data).expect("a folder").map(|file| file.expect("a file"));
        let created: Vec<(PathBuf, Vec<u8>)> =
            created.map(|file| (file.path(), fs::read(file.path()).expect("readable"))).collect();
        assert!(mount(&data).status().expect("mount runs").success(), "mounted");
        for (path, bytes) in created {
            fs::write(path, bytes).expect("room");
        }
    }
    cluster
}

/// Returns the command that mounts a small file system in memory.
fn in_memory(data: &Path) -> Command {
    let mut mount = Command::new("mount");
    mount.args(["-t", "tmpfs", "-o", &format!("size={SIZE}"), "tmpfs"]).arg(data);
    mount
}

/// Fills a node's disk up to [`LEFT`]. Returns the ballast file.
fn fill(cluster: &Cluster, node: usize) -> PathBuf {
    let data = cluster.data_directory(node);
    let files = fs::read_dir(&data).expect("a folder").map(|file| file.expect("a file"));
    let used: u64 = files.map(|file| file.metadata().expect("a file").len()).sum();
    let ballast = data.join("ballast");
    fs::write(&ballast, vec![1; (SIZE - LEFT - used) as usize]).expect("room");
    ballast
}

fn key(number: usize) -> String {
    format!("key:{number}")
}

fn value(number: usize) -> String {
    format!("{number:0width$}", width = VALUE)
}

fn set(client: &mut Client, number: usize) -> Reply {
    ask(client, &["SET", &key(number), &value(number)])
}

fn check(client: &mut Client, number: usize) {
    let Reply::Bulk(value) = ask(client, &["GET", &key(number)]) else { panic!("it was kept") };
    assert_eq!(String::from_utf8(value).unwrap().parse(), Ok(number));
}

fn is_oom(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("OOM "))
}

/// Writes are refused with `OOM` while reads are served. The node recovers by itself when there is
/// space again, and no acknowledged write is lost.
#[test]
#[ignore = "needs the right to mount"]
fn a_cluster_of_one_refuses_writes_while_its_disk_is_full() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(1, in_memory);
    cluster.start_all();
    let ballast = fill(&cluster, 1);
    let mut client = cluster.client(1);
    let acknowledged = (0..).find(|number| set(&mut client, *number) != ok()).expect("an end");
    assert!(is_oom(&set(&mut client, acknowledged)), "refused, and not uncertain");
    assert!((20..LEFT as usize / VALUE + 64).contains(&acknowledged), "{acknowledged} values");
    assert_eq!(cluster.info(1).number("raft_disk_full"), 1);
    check(&mut client, 0);
    check(&mut client, acknowledged - 1);
    assert_eq!(ask(&mut client, &["EXISTS", &key(acknowledged)]), Reply::Integer(0));

    cluster.kill(1);
    cluster.start(1);
    let mut client = cluster.client(1);
    (0..acknowledged).for_each(|number| check(&mut client, number));
    await_some("it has found its disk full", || {
        is_oom(&set(&mut client, acknowledged)).then_some(())
    });

    fs::remove_file(ballast).expect("it is there");
    await_some("writes are served", || (set(&mut client, acknowledged) == ok()).then_some(()));
    (0..=acknowledged).for_each(|number| check(&mut client, number));
    assert_eq!(cluster.info(1).number("raft_disk_full"), 0);
}

/// The witness lowers its budget, so that its own entries do not fill its disk while a data node is
/// down. If another program then does, it can only make room by a snapshot, for which it needs room.
#[test]
#[ignore = "needs the right to mount"]
fn a_witness_frees_its_full_disk_when_the_data_node_returns() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(3, in_memory);
    cluster.set(3, "RAFT_WITNESS", "true");
    cluster.set(3, "RAFT_STORAGE_SNAPSHOT", "1MiB");
    cluster.start_all();
    cluster.kill(2);
    fill(&cluster, 3);
    await_some("a smaller budget", || {
        let status = cluster.status(3);
        let mut limits = status["limits"].as_array()?.iter();
        let budget = limits.find(|limit| limit["key"] == "witness.log")?;
        (budget["limit"].as_u64()? < LEFT).then_some(())
    });
    await_some("a leader", || (set(&mut cluster.client(1), 0) == ok()).then_some(()));
    let mut client = cluster.client(1);
    let mut acknowledged = 0;
    while cluster.info(3).number("raft_disk_full") == 0 {
        match client.call(&["SET", &key(acknowledged), &value(acknowledged)]).expect("a reply") {
            Reply::Error(text) if text.contains("budget") => break,
            reply => acknowledged += usize::from(reply == ok()),
        }
    }
    assert_eq!(cluster.info(3).number("raft_disk_full"), 0);
    fs::write(cluster.data_directory(3).join("rest"), vec![1; LEFT as usize]).expect_err("no room");

    cluster.start(2);
    await_some("room", || (cluster.info(1).text("raft_survives") == "1").then_some(()));
    assert_eq!(set(&mut client, acknowledged), ok());
    cluster.kill(1);
    await_some("a leader", || (set(&mut cluster.client(2), 0) == ok()).then_some(()));
    (0..=acknowledged).for_each(|number| check(&mut cluster.client(2), number));
}

#[test]
#[ignore = "needs the right to mount"]
fn a_lack_of_inodes_is_announced_and_named() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(1, |data| {
        let mut mount = in_memory(data);
        mount.args(["-o", "nr_inodes=100"]);
        mount
    });
    cluster.start_all();
    let ballast = cluster.data_directory(1).join("ballast");
    fs::create_dir(&ballast).expect("an inode");
    let fill = || (0..100).for_each(|name| drop(File::create(ballast.join(name.to_string()))));
    fill();
    cluster.log_where(1, |line| line.contains("low on disk space") && line.contains("100 inodes"));
    let mut client = cluster.client(1);
    await_some("a full disk", || {
        fill(); // the node frees some with each snapshot
        set(&mut client, 0);
        let mut log = cluster.log(1).into_iter();
        log.find(|line| line.contains("has been full") && line.contains("100 inodes"))
    });
}

/// Returns a node with 6 MB of data, and segments that it keeps for reuse. Its disk is full.
fn full_with_spare_segments(verify: &str) -> Cluster {
    let mut cluster = bootstrap(1, in_memory);
    cluster.set(1, "RAFT_STORAGE_SEGMENT", "2MiB");
    cluster.set(1, "RAFT_STORAGE_SNAPSHOT", "1GiB");
    cluster.set(1, "RAFT_STORAGE_RETENTION", "0");
    cluster.set(1, "RAFT_STORAGE_VERIFY", verify);
    cluster.start_all();
    let mut client = cluster.client(1);
    for _ in 0..2 {
        (0..200).for_each(|number| assert_eq!(set(&mut client, number % 100), ok()));
        ask(&mut client, &["RAFT.SNAPSHOT"]);
    }
    await_some("spare segments", || (spare_segments(&cluster) >= 5).then_some(()));
    assert_eq!(set(&mut client, 0), ok());
    leave(&cluster, 1, 0);
    cluster
}

fn spare_segments(cluster: &Cluster) -> usize {
    let files = fs::read_dir(cluster.data_directory(1)).expect("a folder").flatten();
    files.filter(|file| file.file_name().to_string_lossy().starts_with("gone-")).count()
}

#[test]
#[ignore = "needs the right to mount"]
fn spare_segments_make_way_for_a_snapshot() {
    if namespace::is_inside(&[]) {
        let reply = full_with_spare_segments("0s").ask(1, &["RAFT.SNAPSHOT"]);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    }
}

#[test]
#[ignore = "needs the right to mount"]
fn spare_segments_make_way_for_other_users_of_the_disk() {
    if namespace::is_inside(&[]) {
        let cluster = full_with_spare_segments("600s");
        await_some("free space", || (spare_segments(&cluster) <= 1).then_some(()));
    }
}

/// Takes all free space but `left` bytes at once. Returns the ballast file.
fn leave(cluster: &Cluster, node: usize, left: u64) -> PathBuf {
    let system = rustix::fs::statvfs(cluster.data_directory(node)).expect("a file system");
    let ballast = cluster.data_directory(node).join("ballast");
    let bytes = vec![1; (system.f_bavail * system.f_frsize - left) as usize];
    drop(fs::write(&ballast, bytes)); // the node may have taken some
    ballast
}

fn await_warnings(cluster: &Cluster, kinds: &[&str]) {
    await_some(&format!("the warnings {kinds:?}"), || {
        let status = cluster.status(1);
        status["troubles"]
            .as_array()?
            .iter()
            .map(|it| &it["kind"])
            .eq(kinds.iter().copied())
            .then_some(())
    });
}

#[test]
#[ignore = "needs the right to mount"]
fn history_takes_a_tenth_of_the_volume_and_yields_to_writes_and_snapshots() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(1, in_memory);
    cluster.set(1, "RAFT_STORAGE_SEGMENT", "1MiB");
    cluster.start_all();
    let mut client = cluster.client(1);
    let mut write = |count| {
        (0..count).for_each(|number| assert_eq!(set(&mut client, number % 10), ok()));
        let reply = ask(&mut client, &["RAFT.SNAPSHOT"]);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    };
    let retained = || {
        let files = fs::read_dir(cluster.data_directory(1)).expect("a folder").flatten();
        let files = files.filter(|it| it.path().extension() == Some("retained".as_ref()));
        files.flat_map(|it| it.metadata()).map(|it| it.len()).sum::<u64>()
    };
    (0..20).for_each(|_| write(10));
    await_some("a full budget", || (5 << 20..=SIZE / 10).contains(&retained()).then_some(()));
    leave(&cluster, 1, 0);
    write(1);
    write(50);
    await_some("no history", || (retained() == 0).then_some(()));
}

/// No node runs here, since its regular survey might free the space first.
#[test]
#[ignore = "needs the right to mount"]
fn a_write_to_a_suddenly_full_disk_erases_only_the_history_that_it_must() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let (cluster, bytes) = (bootstrap(1, in_memory), vec![1; 1 << 20]);
    let path =
        |number| cluster.data_directory(1).join(format!("{number:010}-{:016}.log.retained", 0));
    (1..=5).for_each(|number| fs::write(path(number), &bytes).expect("room"));
    let mut disk = DirectoryDisk::open(&cluster.data_directory(1)).expect("it is not in use");
    leave(&cluster, 1, 0);
    let oldest = || (1..=5).find(|number| path(*number).exists());
    disk.create("draft", 0).expect("room");
    assert_eq!(oldest(), Some(2));
    disk.write_at("draft", 0, &bytes.repeat(2)).expect("room");
    assert_eq!(oldest(), Some(3));
    assert!(disk.prepare(1 << 20));
    assert_eq!(oldest(), Some(5));
}

#[test]
#[ignore = "needs the right to mount"]
fn a_disk_that_fills_up_is_reported_before_a_snapshot_fails() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(1, in_memory);
    cluster.start_all();
    let ballast = leave(&cluster, 1, 10 << 20);
    cluster.ask(1, &["SETRANGE", "short-in-the-log", "12000000", "x"]);
    await_warnings(&cluster, &["disk-low"]);
    assert!(is_oom(&cluster.ask(1, &["RAFT.SNAPSHOT"])));
    await_warnings(&cluster, &["disk-low", "snapshot-failed"]);
    let Reply::Bulk(info) = cluster.ask(1, &["INFO", "persistence"]) else { panic!("a text") };
    assert!(String::from_utf8_lossy(&info).contains("rdb_last_bgsave_status:err"));
    fs::remove_file(ballast).expect("it is there");
    await_warnings(&cluster, &[]);
}

#[test]
#[ignore = "needs the right to mount, and redis-cli"]
fn backups_work_while_all_disks_are_full() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(3, in_memory);
    cluster.start_all();
    let mut client = cluster.client(cluster.leader());
    (0..20).for_each(|number| assert_eq!(set(&mut client, number), ok()));
    let behind = cluster.others(cluster.leader())[0];
    leave(&cluster, behind, 0);
    (0..150).for_each(|_| assert_eq!(set(&mut client, 0), ok()));
    cluster.others(behind).into_iter().for_each(|node| drop(leave(&cluster, node, 0)));
    (20..1_000).find(|number| is_oom(&set(&mut client, *number))).expect("a refusal");
    let run = |command: &mut Command| {
        let output = command.current_dir(cluster.directory()).output().expect("it runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    await_some("a true status", || {
        let status = run(raft().args(["status", "--at", &cluster.address(1)]));
        status.contains("; full disks: writes are refused").then_some(())
    });
    let Reply::Integer(keys) = ask(&mut client, &["DBSIZE"]) else { panic!("a number") };
    let told = run(raft().args(["backup", "all.raft", "--at", &cluster.address(behind)]));
    assert!(told.contains(&format!(" {keys} keys")), "{told}");
    let url = format!("redis://{}", cluster.address(cluster.leader()));
    let told = run(raft_at("redis-cli").args(["-u", &url, "--rdb", "all.rdb"]));
    let file = fs::read(cluster.directory().join("all.rdb")).expect(&told);
    assert!(String::from_utf8_lossy(&file).contains(&key(keys as usize - 1)), "{told}");
}

/// A leader without space gives up its leadership, and the two other nodes go on. When there is
/// space again, the former leader catches up.
#[test]
#[ignore = "needs the right to mount"]
fn a_leader_whose_disk_is_full_lets_another_lead_and_catches_up() {
    if !namespace::is_inside(&[]) {
        return;
    }
    let mut cluster = bootstrap(3, in_memory);
    cluster.start_all();
    let (full, term) = cluster.leader_after(0);
    let ballast = fill(&cluster, full);
    let mut client = cluster.client(cluster.others(full)[0]);
    let mut numbers = 0..;
    let mut acknowledged = BTreeSet::new();
    let mut refused = 0;
    while cluster.info(full).leader() == Some(full) {
        let number = numbers.next().expect("endless");
        assert!(number < 1_000, "it goes on leading without room");
        match set(&mut client, number) {
            reply if reply == ok() => drop(acknowledged.insert(number)),
            reply => refused += usize::from(is_oom(&reply)),
        }
    }
    let (next, _) = cluster.leader_after(term);
    assert_ne!(next, full);
    for number in numbers.take(60) {
        assert_eq!(set(&mut client, number), ok(), "a majority has room");
        acknowledged.insert(number);
    }
    let behind = cluster.info(full).number("raft_last_index");
    assert!(behind < cluster.info(next).number("raft_last_index"), "it does not append");
    println!("{} writes acknowledged, {refused} refused", acknowledged.len());

    fs::remove_file(ballast).expect("it is there");
    cluster.caught_up();
    acknowledged.iter().for_each(|number| check(&mut client, *number));
    let logs = cluster.converged_logs();
    for log in &logs {
        let shared = log.len().min(logs[0].len());
        assert_eq!(log[log.len() - shared..], logs[0][logs[0].len() - shared..]);
    }
}

/// Returns the directory where a btrfs is mounted for this process. If there is none, runs this
/// test again with one, checks that it succeeds, and returns `None`. Prints a note if btrfs cannot
/// be mounted.
fn btrfs() -> Option<PathBuf> {
    if let Some(mounted) = std::env::var_os(BTRFS) {
        return Some(mounted.into());
    }
    let directory = tempfile::tempdir().expect("a folder");
    let (image, mounted) = (directory.path().join("image"), directory.path().join("mounted"));
    File::create(&image).and_then(|file| file.set_len(512 << 20)).expect("room");
    fs::create_dir(&mounted).expect("a folder");
    let within = |then: &[&str]| {
        let script =
            r#"mkfs.btrfs -q -f "$0" >/dev/null && mount -o loop "$0" "$1" && shift && "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "--kill-child", "--fork", "--", "sh", "-c", script]);
        command.arg(&image).arg(&mounted).args(then);
        command.env(BTRFS, &mounted).status().is_ok_and(|end| end.success())
    };
    if !within(&["true"]) {
        // Written directly to stderr: cargo hides the output of println! when a test passes.
        let text = b"not tried: btrfs (it needs mkfs.btrfs, root and loop devices)\n";
        std::io::stderr().write_all(text).expect("somebody reads");
        return None;
    }
    let test = namespace::this_test();
    let program = std::env::current_exe().expect("a test");
    let program = program.to_str().expect("text");
    assert!(within(&[program, "--exact", &test, "--include-ignored", "--nocapture"]), "{test}");
    None
}

fn sync_file_system(directory: &Path) -> bool {
    Command::new("sync").arg("--file-system").arg(directory).status().expect("sync runs").success()
}

/// Fills the file system of a directory completely. Returns the ballast file.
fn fill_up(directory: &Path) -> PathBuf {
    let path = directory.join("ballast");
    let mut ballast = File::create(&path).expect("a file");
    let mut is_full = false;
    while !is_full {
        // btrfs allocates only now. It may then find more space, and that of removed files.
        sync_file_system(directory);
        is_full = true;
        for piece in [1 << 20, 4096] {
            while ballast.write_all(&vec![1; piece]).is_ok() {
                is_full = false;
            }
        }
    }
    path
}

/// Replaces all files by copies, as restoring a backup does.
fn put_back(data: &Path) {
    for file in fs::read_dir(data).expect("a folder") {
        let path = file.expect("a file").path();
        let bytes = fs::read(&path).expect("readable");
        fs::remove_file(&path).expect("a file");
        fs::write(&path, bytes).expect("room");
    }
}

/// btrfs copies on write, so that even overwriting needs free space, unless this is turned off for
/// a file. Copies of the file lose that attribute.
#[test]
#[ignore = "needs btrfs, root and loop devices"]
fn on_btrfs_a_full_disk_is_no_failure_either() {
    let Some(btrfs) = btrfs() else { return };
    let directory = btrfs.join("data");
    fs::create_dir(&directory).expect("a folder");
    let mut cluster = bootstrap(1, |data| {
        let mut mount = Command::new("mount");
        mount.arg("--bind").args([&directory, data]);
        mount
    });
    let mut numbers = 0..;
    for is_restored in [false, true] {
        if is_restored {
            put_back(&cluster.data_directory(1));
        }
        cluster.start(1);
        let mut client = cluster.client(1);
        let first = numbers.next().expect("endless");
        await_some("a leader", || (set(&mut client, first) == ok()).then_some(()));
        let ballast = fill_up(&btrfs);
        let refused = numbers.find(|number| set(&mut client, *number) != ok()).expect("an end");
        assert!(is_oom(&set(&mut client, refused)), "refused, and not uncertain");
        check(&mut client, first);
        check(&mut client, refused - 1);
        cluster.kill(1);
        cluster.start(1); // a start overwrites parts of files, too
        fs::remove_file(ballast).expect("it is there");
        // Without this btrfs reports the free space only half a minute later.
        assert!(sync_file_system(&btrfs));
        let mut client = cluster.client(1);
        await_some("writes are served", || (set(&mut client, refused) == ok()).then_some(()));
        cluster.kill(1);
    }
    // Without free space the node cannot replace the restored files by ones that are overwritten in
    // place. It then warns that a full disk may stop it. But btrfs may find space at any later
    // moment.
    await_some("a start without space for copies", || {
        put_back(&cluster.data_directory(1));
        let ballast = fill_up(&btrfs);
        let mut serve = raft();
        serve.arg("serve").arg("--config").arg(cluster.data_directory(1).with_extension("toml"));
        let warning = " is on btrfs, which needs free space ";
        let line = Process::start(&mut serve)
            .log_where(|line| line.contains(warning) || line.contains(" ready: "));
        fs::remove_file(ballast).expect("it is there");
        assert!(sync_file_system(&btrfs));
        line.contains(warning).then_some(())
    });
}
