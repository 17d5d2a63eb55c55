//! A disk that fails under a running node: the node exits at once and names the file, and no
//! acknowledged write is lost. Also file systems that lack some operations, which nodes do without.
//! The tests inject the errors with strace, so they only run with `--ignored`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use client::Reply;

use crate::common::cluster::{Cluster, ask, bulk, ok};
use crate::common::{Process, TIMEOUT, raft};

/// Makes a system call fail in all threads of a running node, until the returned process ends.
fn fail(cluster: &mut Cluster, node: usize, call: &str, error: &str) -> Process {
    inject(cluster, node, call, &format!("error={error}"))
}

/// Does something to a system call in all threads of a running node, until the returned process
/// ends.
fn inject(cluster: &mut Cluster, node: usize, call: &str, what: &str) -> Process {
    let mut strace = Command::new("strace");
    strace.args(["-f", "-e", &format!("trace={call}"), "-o", "/dev/null"]);
    strace.args(["-e", &format!("inject={call}:{what}")]);
    strace.args(["-p", &cluster.node(node).pid().expect("it runs").to_string()]);
    strace.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut strace = Process::start(&mut strace);
    strace.log_where(|line| line.contains(" attached"));
    strace
}

/// Returns the log's file. A log as short as here has only one.
fn log_file(data: &Path) -> PathBuf {
    let paths = fs::read_dir(data).expect("a folder").map(|entry| entry.expect("an entry").path());
    let mut logs = paths.filter(|path| path.extension().is_some_and(|name| name == "log"));
    logs.next().expect("a log")
}

/// Checks that a node exited with 74, and names the file once in its log and in its last line.
fn check_end(cluster: &mut Cluster, node: usize, doing: &str, error: &str) {
    assert_eq!(cluster.exit_code(node), Some(74));
    let log = cluster.log(node);
    // The periodic update of the superblock may meet the failing disk before the log does.
    let (file, doing) = match log.last().is_some_and(|line| line.contains("/superblock: ")) {
        true => (cluster.data_directory(node).join("superblock"), "write"),
        false => (log_file(&cluster.data_directory(node)), doing),
    };
    let naming: Vec<&String> =
        log.iter().filter(|line| line.contains(&*file.to_string_lossy())).collect();
    let cause = format!("cannot {doing} {}: {error}", file.display());
    let [logged, _] = naming[..] else { panic!("{log:#?}") };
    assert!(logged.ends_with(&format!("this node has stopped: {cause}")), "{log:#?}");
    assert_eq!(log.last(), Some(&format!("raft: {cause}")));
}

fn a_failure_ends_the_node(call: &str, error: &str, doing: &str, text: &str) {
    let mut cluster = Cluster::start_new(1, &[]);
    let mut client = cluster.client(1);
    assert_eq!(ask(&mut client, &["SET", "key", "kept"]), ok());
    let _strace = fail(&mut cluster, 1, call, error);
    if let Ok(reply) = client.call(&["SET", "key", "failed"]) {
        assert!(matches!(reply, Reply::Error(_)), "acknowledged: {reply:?}");
    }
    check_end(&mut cluster, 1, doing, text);

    cluster.start(1);
    let value = cluster.ask(1, &["GET", "key"]);
    assert!(value == bulk("kept") || value == bulk("failed"), "{value:?}");
    assert_eq!(cluster.ask(1, &["SET", "key", "again"]), ok());
}

#[test]
#[ignore = "needs strace"]
fn a_failed_sync_ends_the_node_with_74_and_the_files_name() {
    a_failure_ends_the_node("fdatasync", "EIO", "sync", "Input/output error (os error 5)");
}

#[test]
#[ignore = "needs strace"]
fn a_failed_write_ends_the_node_with_74_and_the_files_name() {
    a_failure_ends_the_node("pwrite64", "EIO", "write", "Input/output error (os error 5)");
}

#[test]
#[ignore = "needs strace"]
fn a_failed_write_of_a_long_value_is_not_acknowledged() {
    let mut cluster = Cluster::start_new(1, &[]);
    let (mut client, value) = (cluster.client(1), "v".repeat(64 << 10));
    assert_eq!(ask(&mut client, &["SET", "key", &value.repeat(2)]), ok()); // the buffer grows
    let _strace = fail(&mut cluster, 1, "pwritev", "EIO");
    if let Ok(reply) = client.call(&["SET", "key", &value]) {
        assert!(matches!(reply, Reply::Error(_)), "acknowledged: {reply:?}");
    }
    check_end(&mut cluster, 1, "write", "Input/output error (os error 5)");
}

#[test]
#[ignore = "needs strace"]
fn a_full_disk_ends_the_node_with_74_and_the_files_name() {
    a_failure_ends_the_node("pwrite64", "ENOSPC", "write", "No space left on device (os error 28)");
}

#[test]
#[ignore = "needs strace"]
fn a_leader_whose_disk_fails_is_replaced_and_what_was_acknowledged_is_kept() {
    let mut cluster = Cluster::start_new(3, &[]);
    let (leader, term) = cluster.leader_after(0);
    for value in 1..=20 {
        assert_eq!(cluster.ask(leader, &["INCR", "hits"]), Reply::Integer(value));
    }
    let mut client = cluster.client(leader);
    let _strace = fail(&mut cluster, leader, "fdatasync", "EIO");
    // This may succeed: the two followers can have the entry on disk before the leader's disk
    // fails.
    let last = client.call(&["INCR", "hits"]);
    check_end(&mut cluster, leader, "sync", "Input/output error (os error 5)");

    let (next, _) = cluster.leader_after(term);
    let Reply::Integer(hits) = cluster.ask(next, &["INCRBY", "hits", "0"]) else {
        panic!("a number")
    };
    let least = if matches!(last, Ok(Reply::Integer(21))) { 21 } else { 20 };
    assert!((least..=21).contains(&hits), "{hits}, {last:?}");
    cluster.start(leader);
    let logs = cluster.converged_logs();
    assert_eq!(logs[leader - 1], logs[next - 1]);
}

#[test]
#[ignore = "needs strace"]
fn a_leader_whose_syncs_crawl_lets_another_lead_once() {
    let mut cluster = Cluster::start_new(3, &[]);
    let (slow, term) = cluster.leader_after(0);
    let mut client = cluster.client(cluster.others(slow)[0]);
    let _strace = inject(&mut cluster, slow, "fdatasync", "delay_enter=500000");
    let mut hits = 0;
    let mut count_until = |is_over: &dyn Fn() -> bool| {
        while !is_over() {
            hits += 1;
            assert_eq!(ask(&mut client, &["INCR", "hits"]), Reply::Integer(hits));
        }
    };
    let begin = Instant::now();
    count_until(&|| {
        assert!(begin.elapsed() < TIMEOUT, "it leads on");
        cluster.info(slow).leader() != Some(slow)
    });
    let (next, led) = cluster.leader_after(term);
    assert_ne!(next, slow);
    let end = Instant::now() + Duration::from_secs(3);
    count_until(&|| Instant::now() > end);
    assert_eq!(cluster.leader_after(0), (next, led), "the leadership stays where it is");
}

/// Returns the same command under strace, which injects an error into a system call. If `paths` is
/// not empty, only calls on these paths fail.
fn refusing(command: &Command, injected: &str, paths: &[&Path]) -> Command {
    let call = injected.split(':').next().expect("a call");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o", "/dev/null", "-e", &format!("trace={call}")]);
    strace.args(["-e", &format!("inject={injected}")]);
    for path in paths {
        strace.arg("-P").arg(path);
    }
    strace.arg(command.get_program()).args(command.get_args());
    strace.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    strace
}

/// Some file systems refuse direct writes although they accepted `O_DIRECT` when the file was
/// opened, or refuse to sync directories.
#[test]
#[ignore = "needs strace"]
fn what_some_file_systems_refuse_is_done_without() {
    let directory = tempfile::tempdir().expect("a folder");
    let (cluster, data) = (directory.path().join("cluster"), directory.path().join("cluster/n1"));
    let directories: [&Path; 2] = [&cluster, &data];
    let cases: [(&str, &[&Path]); 3] = [
        ("pwrite64:error=EINVAL:when=1", &[]),
        ("fsync:error=EINVAL", &directories),
        ("fsync:error=EBADF", &directories),
    ];
    for (refused, paths) in cases {
        let mut init = raft();
        init.arg("init").arg(&cluster).args(["--members", "127.0.0.1:7001"]);
        let output = refusing(&init, refused, paths).output().expect("strace runs");
        assert!(output.status.success(), "{refused}: {output:?}");
        let inspected = raft().arg("inspect").arg(&data).output().expect("it runs");
        assert!(inspected.status.success(), "{refused}: {inspected:?}");
        fs::remove_dir_all(&cluster).expect("created");
    }
    let mut cluster = Cluster::start_new(1, &[]);
    let _strace = fail(&mut cluster, 1, "pwrite64", "EINVAL:when=1");
    for value in ["1", "2"] {
        assert_eq!(cluster.ask(1, &["SET", "key", value]), ok());
    }
}

#[test]
#[ignore = "needs strace"]
fn a_directory_is_read_where_nothing_can_be_locked_and_that_is_said() {
    let mut cluster = Cluster::start_new(1, &[]);
    assert_eq!(cluster.ask(1, &["SET", "key", "kept"]), ok());
    cluster.kill_all();
    let mut inspect = raft();
    inspect.arg("inspect").arg(cluster.data_directory(1));
    for error in ["EBADF", "ENOLCK", "EOPNOTSUPP"] {
        let output = refusing(&inspect, &format!("flock:error={error}"), &[]).output();
        let output = output.expect("strace runs");
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("SET key kept"), "{output:?}");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.starts_with("raft: cannot tell whether a node is using "), "{said}");
    }
}
