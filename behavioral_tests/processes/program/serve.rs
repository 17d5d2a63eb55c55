//! `raft serve` from outside: its replies and log, how it stops, and when it refuses to start.

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use client::{Client, Reply};
use rustix::process::Signal;

use crate::common::cluster::{self, Info, ask, bulk};
use crate::common::{Process, TIMEOUT, of_a_terminal, raft};

/// A cluster whose nodes the tests start themselves, as processes of their own.
struct Cluster(cluster::Cluster);

impl Cluster {
    fn bootstrap(nodes: usize) -> Cluster {
        Cluster(cluster::Cluster::bootstrap(nodes, &[]))
    }

    /// Returns node 1's port for clients.
    fn port(&self) -> u16 {
        let address: SocketAddr = self.address(1).parse().expect("an address");
        address.port()
    }

    fn file(&self, node: usize) -> PathBuf {
        self.data_directory(node).with_extension("toml")
    }

    /// Returns the command that starts a node. The election timeout is short for a single node, and
    /// longer in a larger cluster, where a busy machine could cause elections.
    fn serve(&self, node: usize) -> Command {
        let mut command = raft();
        let alone = !self.file(2).exists();
        let (heartbeat, election) = if alone { ("20ms", "100ms") } else { ("100ms", "1s") };
        command.env("RAFT_HEARTBEAT", heartbeat).env("RAFT_ELECTION", election);
        command.arg("serve").arg("--config").arg(self.file(node));
        command
    }

    fn start(&self, node: usize) -> Process {
        let mut process = Process::start(&mut self.serve(node));
        process.log_where(|line| line.contains(" ready: "));
        process
    }

    /// Starts a node that must refuse to run. Returns its exit code and last line on stderr.
    fn refused(&self, node: usize, more: &[&str]) -> (Option<i32>, String) {
        let mut process = Process::start(self.serve(node).args(more));
        let code = process.exit_code();
        assert_eq!(process.line(), None, "nothing on stdout");
        (code, process.rest_of_log().pop().unwrap_or_default())
    }
}

impl Deref for Cluster {
    type Target = cluster::Cluster;

    fn deref(&self) -> &cluster::Cluster {
        &self.0
    }
}

/// Returns the exit code and the last line on stderr.
fn ending(output: &Output) -> (Option<i32>, String) {
    let text = String::from_utf8_lossy(&output.stderr);
    (output.status.code(), text.lines().last().unwrap_or_default().to_owned())
}

#[test]
fn a_signal_ends_it_with_0_and_what_was_answered_is_there_again() {
    let cluster = Cluster::bootstrap(1);
    for (number, signal) in [(1, Signal::TERM), (2, Signal::INT)] {
        let mut node = cluster.start(1);
        assert_eq!(ask(&mut cluster.client(1), &["INCR", "starts"]), Reply::Integer(number));
        let idle = cluster.client(1);
        let asked = Instant::now();
        node.signal(signal);
        assert_eq!(node.exit_code(), Some(0));
        assert!(asked.elapsed() < Duration::from_secs(5), "{:?}", asked.elapsed());
        assert_eq!(node.line(), None, "nothing on stdout");
        drop(idle);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn an_idle_node_gives_back_the_memory_of_its_former_log() {
    let cluster = Cluster::bootstrap(1);
    let mut command = cluster.serve(1);
    command.env("MIMALLOC_PURGE_DELAY", "3600000"); // so that the allocator does nothing by itself
    let mut node = Process::start(&mut command);
    node.log_where(|line| line.contains(" ready: "));
    let resident = || {
        let status = fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<usize>().unwrap() << 10
    };
    let (mut client, value) = (cluster.client(1), "v".repeat(64 << 10));
    for _ in 0..240 {
        ask(&mut client, &["SET", "key", &value]);
    }
    let full = resident();
    ask(&mut client, &["RAFT.SNAPSHOT"]);
    let asked = Instant::now();
    while resident() > full - (6 << 20) {
        assert!(asked.elapsed() < TIMEOUT, "{} of {full} bytes stay", resident());
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn sigkill_loses_nothing_that_was_answered() {
    let cluster = Cluster::bootstrap(1);
    let mut answered = 0;
    for _ in 0..3 {
        let mut node = cluster.start(1);
        let mut client = cluster.client(1);
        for _ in 0..20 {
            answered += 1;
            assert_eq!(ask(&mut client, &["INCR", "hits"]), Reply::Integer(answered));
        }
        node.kill();
    }
    let _node = cluster.start(1);
    let expected = bulk(&answered.to_string());
    assert_eq!(ask(&mut cluster.client(1), &["GET", "hits"]), expected);
}

/// Returns the term that the message of a new leader names.
fn term_in(line: &str) -> u64 {
    let (_, rest) = line.split_once("leader in term ").expect("a new leader");
    rest.split(|c: char| !c.is_ascii_digit()).next().and_then(|it| it.parse().ok()).expect("a term")
}

#[test]
fn a_log_line_has_utc_milliseconds_node_term_and_role() {
    let cluster = Cluster::bootstrap(1);
    let mut node = Process::start(&mut cluster.serve(1));
    let line = node.log_where(|line| line.contains(" leader in term "));
    let words: Vec<&str> = line.split_whitespace().collect();
    let form: String = words[0].chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
    assert_eq!(form, "0000-00-00T00:00:00.000Z");
    let term = format!("term={}", term_in(&line));
    assert_eq!(words[1..5], ["INFO", "node=1", &term, "role=leader"], "{line}");
}

#[test]
fn log_lines_as_json_are_objects_with_the_same_facts() {
    let cluster = Cluster::bootstrap(1);
    let mut node = Process::start(cluster.serve(1).args(["--log-format", "json"]));
    let line = node.log_where(|line| line.contains("leader in term "));
    let json: serde_json::Value = serde_json::from_str(&line).expect("JSON");
    assert_eq!(json["level"], "info");
    assert_eq!(json["node"], "1");
    assert_eq!(json["term"], term_in(&line));
    assert_eq!(json["role"], "leader");
    assert!(json["time"].as_str().expect("a time").ends_with('Z'));
}

#[test]
fn a_second_process_on_a_data_directory_exits_73() {
    let cluster = Cluster::bootstrap(1);
    let _node = cluster.start(1);
    let directory = cluster.data_directory(1);
    let expected = format!(
        "raft: {} is in use by another process. Stop that process first",
        directory.display()
    );
    let is_refused = || {
        assert_eq!(cluster.refused(1, &[]), (Some(73), expected.clone()));
        let output = raft().arg("inspect").arg(&directory).output().expect("it runs");
        assert_eq!(output.status.code(), Some(73));
    };
    is_refused();
    fs::remove_file(directory.join("lock")).expect("a lock file");
    is_refused();
    assert_eq!(ask(&mut cluster.client(1), &["SET", "a", "1"]), cluster::ok());
}

/// An older version, or another host on a network file system, creates a new lock file.
#[test]
fn a_node_whose_lock_file_was_replaced_acknowledges_no_write_and_exits() {
    let cluster = Cluster::bootstrap(1);
    let mut node = cluster.start(1);
    let mut client = cluster.client(1);
    assert_eq!(ask(&mut client, &["SET", "a", "1"]), cluster::ok());
    let lock = cluster.data_directory(1).join("lock");
    fs::remove_file(&lock).and_then(|()| fs::write(&lock, "")).expect("a lock file");
    assert_ne!(client.call(&["SET", "a", "2"]).ok(), Some(cluster::ok()));
    node.log_where(|line| line.contains("lock was replaced, so another process may be using"));
    assert_eq!(node.exit_code(), Some(74));
    let _node = cluster.start(1);
    assert_eq!(ask(&mut cluster.client(1), &["GET", "a"]), bulk("1"));
}

#[test]
#[cfg(target_os = "linux")]
fn readiness_is_reported_at_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{self, UnixDatagram};

    let cluster = Cluster::bootstrap(1);
    let name = format!("raft-test-{}", cluster.port());
    let address = net::SocketAddr::from_abstract_name(&name).expect("a short name");
    let socket = UnixDatagram::bind_addr(&address).expect("a free name");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let mut serve = cluster.serve(1);
    serve.env("NOTIFY_SOCKET", format!("@{name}")).env_remove(servers::os::PORTABLE_VARIABLE);
    let _node = Process::start(&mut serve);
    let mut message = [0; 256];
    socket.recv(&mut message).expect("a notification");
    assert!(message.starts_with(b"READY=1\nSTATUS=node 1 of cluster"));
}

#[test]
#[ignore = "slow"]
fn a_port_in_use_is_named_and_exits_1() {
    let cluster = Cluster::bootstrap(1);
    let port = cluster.port();
    let clients = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
    let (code, line) = cluster.refused(1, &[]);
    let expected = format!(
        "raft: cannot listen for clients on 127.0.0.1:{port}: port {port} is in use; stop the \
         process that is using it, or change client.listen"
    );
    assert_eq!((code, line), (Some(1), expected));
    drop(clients);

    let port = port + 10_000;
    let _peers = TcpListener::bind(("127.0.0.1", port)).expect("a free port");
    let (code, line) = cluster.refused(1, &[]);
    assert_eq!(code, Some(1));
    assert!(line.contains(&format!("127.0.0.1:{port}: the port is in use")), "{line}");
}

#[test]
fn an_emptied_directory_makes_a_stranger_and_exits_65() {
    let cluster = Cluster::bootstrap(1);
    fs::remove_dir_all(cluster.data_directory(1)).expect("a folder");
    fs::create_dir(cluster.data_directory(1)).expect("a folder");
    let (code, line) = cluster.refused(1, &[]);
    assert_eq!(code, Some(65), "{line}");
    assert!(line.contains("never held a node, or was emptied"), "{line}");
    assert!(!cluster.data_directory(1).join("superblock").exists(), "nothing was created");
}

#[test]
fn a_directory_of_another_node_or_cluster_exits_65() {
    let (cluster, other) = (Cluster::bootstrap(3), Cluster::bootstrap(3));
    let data = |cluster: &Cluster, node| cluster.data_directory(node).display().to_string();
    for directory in [data(&cluster, 2), data(&other, 1)] {
        let (code, line) = cluster.refused(1, &["--data", &directory]);
        assert_eq!(code, Some(65), "{line}");
        assert!(line.contains(&format!("{directory}/superblock belongs to node ")), "{line}");
    }
}

#[test]
fn other_members_than_at_creation_exit_65() {
    let cluster = Cluster::bootstrap(1);
    let text = fs::read_to_string(cluster.file(1)).expect("the file");
    let more =
        "[[cluster.members]]\nname = \"2\"\nclient = \"127.0.0.1:7\"\npeer = \"127.0.0.1:8\"\n";
    fs::write(cluster.file(1), format!("{text}{more}")).expect("the file");
    let (code, line) = cluster.refused(1, &[]);
    let expected = format!(
        "raft: {} was created with the members 1, but the configuration names 1, 2; expected the same",
        cluster.data_directory(1).display()
    );
    assert_eq!((code, line), (Some(65), expected));
}

/// Returns the log's file. A new log has only one.
fn log_file(data: &Path) -> PathBuf {
    let paths = fs::read_dir(data).expect("a folder").map(|entry| entry.expect("an entry").path());
    let mut logs = paths.filter(|path| path.extension().is_some_and(|name| name == "log"));
    logs.next().expect("a log")
}

#[test]
fn a_stopped_nodes_log_can_be_read_and_damage_in_it_exits_65() {
    let cluster = Cluster::bootstrap(1);
    let mut node = cluster.start(1);
    let mut client = cluster.client(1);
    let lines = [("a b", "\"a b\""), ("2", "2"), ("3", "3")].map(|(value, shown)| {
        assert_eq!(ask(&mut client, &["SET", "key", value]), Reply::Status("OK".into()));
        let Reply::Bulk(position) = ask(&mut client, &["RAFT.POSITION"]) else { panic!("no text") };
        format!("{}  SET key {shown}", String::from_utf8_lossy(&position))
    });
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), Some(0));

    let inspect =
        || raft().arg("inspect").arg(cluster.data_directory(1)).output().expect("it runs");
    let output = inspect();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}");
    for line in lines {
        assert!(text.lines().any(|shown| shown == line), "{line} in {text}");
    }

    let file = log_file(&cluster.data_directory(1));
    let mut bytes = fs::read(&file).expect("the log");
    let at = bytes.windows(3).position(|part| part == b"a b").expect("the first command");
    bytes[at] ^= 1;
    let mut opened = fs::File::create(&file).expect("the log");
    opened.write_all(&bytes).expect("written");
    let damage = format!("raft: {} is damaged at byte ", file.display());
    let output = inspect();
    assert_eq!(output.status.code(), Some(65));
    let (code, line) = ending(&output);
    assert_eq!(code, Some(65));
    assert!(line.starts_with(&damage), "{line}");
    let (code, line) = cluster.refused(1, &[]);
    assert_eq!(code, Some(65));
    assert!(line.starts_with(&damage), "{line}");
    assert_eq!(fs::read(&file).expect("the log"), bytes, "damage is left as it is");
}

#[test]
fn listening_beyond_this_machine_is_warned_of_once() {
    let cluster = Cluster::bootstrap(1);
    let everywhere = format!("0.0.0.0:{}", cluster.port());
    let mut serve = cluster.serve(1);
    serve.args(["--client-listen", &everywhere]);
    Process::start(&mut serve).log_where(|line| line.contains("protected mode refuses"));
    let mut node = Process::start(serve.env("RAFT_CLIENT_PROTECTED", "false"));
    let line = node.log_where(|line| line.contains(" WARN "));
    let expected = format!(
        "reachable from other hosts: clients at {everywhere} need no password; set \
         client.password, or restrict access to this port"
    );
    assert!(line.ends_with(&expected), "{line}");
    let loopback = Cluster::bootstrap(1);
    let mut quiet = Process::start(&mut loopback.serve(1));
    let lines =
        quiet.log_where(|line| line.contains(" WARN ") || line.contains(" leader in term "));
    assert!(!lines.contains(" WARN "), "{lines}");
}

fn status(cluster: &Cluster, node: usize) -> serde_json::Value {
    let at = cluster.address(node);
    let output = raft().args(["status", "-o", "json", "--at", &at]).output().expect("it runs");
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[test]
fn any_node_answers_and_status_shows_who_leads_and_what_may_fail() {
    let cluster = Cluster::bootstrap(3);
    let mut nodes: Vec<Process> = (1..=3).map(|node| cluster.start(node)).collect();
    for (node, hits) in (1..=3).zip(1..) {
        assert_eq!(ask(&mut cluster.client(node), &["INCR", "hits"]), Reply::Integer(hits));
    }
    let start = Instant::now();
    let whole = loop {
        let status = status(&cluster, 1);
        let matched = |row: &serde_json::Value| row["match"] == row["last"];
        let rows = status["members"].as_array().cloned().unwrap_or_default();
        if status["survives"] == 1 && rows.len() == 3 && rows.iter().all(matched) {
            break status;
        }
        assert!(start.elapsed() < TIMEOUT, "never whole: {status}");
    };
    let leader = whole["leader"].as_str().expect("a leader");
    let leading: Vec<&str> = whole["members"]
        .as_array()
        .expect("members")
        .iter()
        .filter(|row| row["role"] == "leader")
        .filter_map(|row| row["name"].as_str())
        .collect();
    assert_eq!(leading, [leader]);

    let follower: u16 = (1..=3).find(|node| node.to_string() != leader).expect("a follower");
    let other: usize = (1..=3).rfind(|node| node.to_string() != leader).expect("another");
    nodes[usize::from(follower) - 1].kill();
    let start = Instant::now();
    loop {
        let status = status(&cluster, other);
        if status["survives"] == 0 {
            let row = &status["members"][usize::from(follower) - 1];
            assert_eq!(row["role"], "silent", "{status}");
            break;
        }
        assert!(start.elapsed() < TIMEOUT, "never noticed: {status}");
    }
    assert_eq!(ask(&mut cluster.client(other), &["INCR", "hits"]), Reply::Integer(4));
}

#[test]
fn a_second_signal_ends_it_at_once_and_an_echo_of_the_first_is_none() {
    let cluster = Cluster::bootstrap(1);
    let mut node = cluster.start(1);
    let mut slow = cluster.client(1);
    assert_eq!(ask(&mut slow, &["SET", "a", &"x".repeat(900_000)]), Reply::Status("OK".into()));
    for _ in 0..50 {
        slow.send(&["GET", "a"]).expect("sent"); // replies that are never read delay a stop
    }
    let start = Instant::now();
    while Info::ask(&mut cluster.client(1)).number("raft_reply_bytes") == 0 {
        assert!(start.elapsed() < TIMEOUT, "no reply waits");
    }
    node.signal(Signal::TERM);
    node.log_where(|line| line.contains("SIGTERM: stopping"));
    node.signal(Signal::TERM); // `timeout` sends the signal to the process and to its group
    std::thread::sleep(Duration::from_millis(500));
    let ended = |line: &String| line.contains("exiting immediately");
    assert!(!node.log_so_far().iter().any(ended), "by the echo");
    node.signal(Signal::TERM);
    let code = node.exit_code();
    let log = node.rest_of_log();
    assert_eq!(code, Some(1), "{log:?}");
    assert!(log.iter().any(ended), "{log:?}");
}

/// Log rotation and closed terminals send such signals, which must not stop a service.
#[test]
fn signals_that_ask_for_nothing_end_no_service() {
    let cluster = Cluster::bootstrap(1);
    let mut node = Process::start(&mut of_a_terminal(&cluster.serve(1)));
    node.log_where(|line| line.contains(" ready: "));
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2, Signal::PIPE] {
        node.signal(signal);
    }
    node.log_where(|line| line.contains("SIGHUP: ignored, nothing to reload"));
    assert_eq!(ask(&mut cluster.client(1), &["SET", "a", "1"]), Reply::Status("OK".into()));
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), Some(0));
}

#[test]
fn a_log_that_nobody_reads_stops_nothing() {
    let cluster = Cluster::bootstrap(1);
    let (_unread, stderr) = crate::common::full_pipe();
    let mut node = cluster.serve(1).stderr(stderr).spawn().expect("it starts");
    let mut client = crate::common::cluster::await_some("it listens", || {
        Client::connect(&cluster.address(1), TIMEOUT).ok()
    });
    assert_eq!(ask(&mut client, &["SET", "a", "1"]), Reply::Status("OK".into()));
    let asked = Instant::now();
    let pid = rustix::process::Pid::from_child(&node);
    rustix::process::kill_process(pid, Signal::TERM).expect("it runs");
    assert_eq!(node.wait().expect("a child").code(), Some(0));
    assert!(asked.elapsed() < Duration::from_secs(5), "{:?}", asked.elapsed());
}
