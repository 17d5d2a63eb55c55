//! `raft run` as people use it: three terminals, one shared counter, and a leader that is killed.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Signal;

use crate::common::{Ports, Process, of_a_terminal, raft};

/// A printed line about the counter.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    node: u16,
    role: String,
    value: i64,
}

fn told(line: &str) -> Option<Told> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [node, "term", _, role, "counter", "=", value] = words[..] else { return None };
    let (node, value) = (node.parse().ok()?, value.parse().ok()?);
    Some(Told { node, role: role.to_owned(), value })
}

/// An interval that is short for a test, but long enough that every value is printed before the
/// next.
const FAST: [&str; 2] = ["--every", "50ms"];

fn run(directory: &Path, port: u16, peers: &[u16], more: &[&str]) -> Command {
    let mut command = raft();
    command.arg("run").arg(port.to_string()).args(peers.iter().map(u16::to_string));
    command.args(more).current_dir(directory);
    command
}

fn next_told(process: &mut Process) -> Told {
    told(&process.line_where(|line| told(line).is_some())).expect("just seen")
}

/// Reads lines until the counter has reached `value`, and returns that line.
fn reach(process: &mut Process, value: i64) -> Told {
    loop {
        let told = next_told(process);
        if told.value >= value {
            return told;
        }
    }
}

/// Checks that the printed values have no gap and no repetition.
fn check_sequence(process: &Process) {
    let values: Vec<i64> =
        process.lines_read().iter().filter_map(|line| told(line)).map(|told| told.value).collect();
    let expected: Vec<i64> = (values[0]..).take(values.len()).collect();
    assert_eq!(values, expected, "{:#?}", process.lines_read());
}

#[test]
fn a_counter_in_three_terminals() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let all = [ports.port(0), ports.port(1), ports.port(2)];
    let others = |at: usize| [all[(at + 1) % 3], all[(at + 2) % 3]];
    let start = |at: usize| Process::start(&mut run(directory.path(), all[at], &others(at), &FAST));
    let mut nodes: Vec<Process> = (0..3).map(start).collect();

    let first = nodes[0].line().expect("a first line");
    assert_eq!(
        first,
        "demonstration: adds 1 to 'counter' every 50 ms; for a service use raft serve"
    );
    let second = nodes[0].line().expect("a second line");
    assert!(second.contains(&format!("kill -9 {}", nodes[0].pid())), "{second}");

    let reached: Vec<Told> = nodes.iter_mut().map(|node| reach(node, 5)).collect();
    for (told, port) in reached.iter().zip(all) {
        assert_eq!(told.node, port);
    }
    let leaders: Vec<usize> = (0..3).filter(|at| reached[*at].role == "leader").collect();
    let [leader] = leaders[..] else { panic!("one leader: {reached:?}") };

    nodes[leader].kill();
    while nodes[leader].line().is_some() {}
    let last = nodes[leader].lines_read().iter().rev().find_map(|line| told(line));
    let last = last.expect("it told").value;
    let survivors = [(leader + 1) % 3, (leader + 2) % 3];
    for at in survivors {
        reach(&mut nodes[at], last + 5);
    }
    let goes_on = next_told(&mut nodes[survivors[0]]).value;

    check_sequence(&nodes[leader]);
    nodes[leader] = start(leader);
    let again = next_told(&mut nodes[leader]);
    assert!(again.value >= last, "what it told was kept: {again:?}, {last}");
    reach(&mut nodes[leader], goes_on + 5);
    for at in survivors {
        reach(&mut nodes[at], goes_on + 5);
    }

    for node in &mut nodes {
        node.signal(Signal::INT);
        assert_eq!(node.exit_code(), Some(0));
        while node.line().is_some() {}
        check_sequence(node);
    }
}

#[test]
#[ignore = "slow"]
fn the_first_terminal_says_what_it_waits_for() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let [own, second, third] = [ports.port(0), ports.port(1), ports.port(2)];
    let mut node = Process::start(&mut run(directory.path(), own, &[second, third], &FAST));
    node.line_where(|line| line.starts_with("waiting for the other nodes"));
    let commands = [node.line(), node.line()].map(|line| line.expect("a command"));
    let expected = [(second, third), (third, second)];
    let expected = expected.map(|(one, other)| format!("  raft run {one} {own} {other}"));
    assert_eq!(commands, expected);
}

#[test]
fn every_value_is_told_when_many_come_at_once() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let (own, never) = (ports.port(0), ["--every", "0"]);
    let mut node = Process::start(&mut run(directory.path(), own, &[], &never));
    assert_eq!(next_told(&mut node).value, 0);
    let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, own)).expect("it listens");
    client.write_all("INCR counter\r\n".repeat(50).as_bytes()).expect("it reads");
    reach(&mut node, 50);
    check_sequence(&node);
}

#[test]
fn a_cluster_of_one_goes_on_where_it_was() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let mut node = Process::start(&mut run(directory.path(), ports.port(0), &[], &FAST));
    let reached = reach(&mut node, 3).value;
    node.kill();
    let mut node = Process::start(&mut run(
        directory.path(),
        ports.port(0),
        &[],
        &["--by", "10", "--every", "50ms"],
    ));
    let told = next_told(&mut node);
    assert!(told.value >= reached, "{told:?}");
    assert_eq!(next_told(&mut node).value, told.value + 10);
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code(), Some(0));

    let data = directory.path().join("raft-data").join(ports.port(0).to_string());
    fs::write(data.join("notes"), "not of raft").expect("a file");
    let mut node = Process::start(&mut run(
        directory.path(),
        ports.port(0),
        &[],
        &["--fresh", "--every", "0"],
    ));
    node.line_where(|line| line.starts_with("--fresh: discards the old data"));
    assert_eq!(next_told(&mut node).value, 0);
    assert!(data.join("notes").exists(), "it removes nothing but its own");
}

#[test]
fn a_directory_of_other_ports_is_refused() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let (own, peer) = (ports.port(0), ports.port(1));
    let mut node = Process::start(&mut run(directory.path(), own, &[], &FAST));
    next_told(&mut node);
    node.kill();
    let mut refused = Process::start(&mut run(directory.path(), own, &[peer], &FAST));
    assert_eq!(refused.exit_code(), Some(65));
    let error = refused.errors().join("\n");
    assert_eq!(error.lines().count(), 1, "{error}");
    for part in [format!("{own}"), format!("{own} {peer}")] {
        assert!(error.contains(&part), "{part}: {error}");
    }
}

/// Without `--fresh` a log is never removed, even if the file with the node's identity is lost.
#[test]
fn a_log_whose_identity_is_lost_is_refused_and_kept() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let mut node = Process::start(&mut run(directory.path(), ports.port(0), &[], &FAST));
    next_told(&mut node);
    node.kill();
    let data = directory.path().join("raft-data").join(ports.port(0).to_string());
    fs::remove_file(data.join("superblock")).expect("the node's identity");
    let log = || {
        let entries = fs::read_dir(&data).expect("the folder").map(|entry| entry.expect("a file"));
        let files = entries.map(|entry| entry.path());
        let segments = files.filter(|file| file.extension().is_some_and(|end| end == "log"));
        segments.map(|file| fs::read(file).expect("a segment")).collect::<Vec<_>>()
    };
    let before = log();
    assert!(!before.is_empty());
    let mut refused = Process::start(&mut run(directory.path(), ports.port(0), &[], &FAST));
    assert_eq!(refused.exit_code(), Some(73), "{:?}", refused.errors());
    assert!(log() == before, "the log is as it was");
}

#[test]
fn a_directory_of_a_service_is_never_emptied() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let members = format!("127.0.0.1:{}", ports.port(0));
    let mut init = raft();
    init.args(["init", "cluster", "--members", &members]).current_dir(directory.path());
    assert!(init.output().expect("the program starts").status.success());
    let more = ["--fresh", "--data", "cluster/n1"];
    let mut refused = Process::start(&mut run(directory.path(), ports.port(1), &[], &more));
    assert_eq!(refused.exit_code(), Some(65));
    let mut inspect = raft();
    inspect.args(["inspect", "cluster/n1"]).current_dir(directory.path());
    assert!(inspect.output().expect("the program starts").status.success());
}

#[test]
fn a_terminal_that_is_held_back_holds_nothing_else() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let (_unread, stdout) = crate::common::full_pipe();
    let mut command = run(directory.path(), ports.port(0), &[], &FAST);
    let mut node = command.stdout(stdout).spawn().expect("it starts");
    let mut client = crate::common::cluster::await_some("it listens", || {
        TcpStream::connect((Ipv4Addr::LOCALHOST, ports.port(0))).ok()
    });
    client.write_all(b"PING\r\n").expect("it reads");
    client.read_exact(&mut [0; 7]).expect("+PONG");
    rustix::process::kill_process(rustix::process::Pid::from_child(&node), Signal::TERM)
        .expect("it runs");
    assert_eq!(node.wait().expect("a child").code(), Some(0));
}

#[test]
#[ignore = "slow"]
fn a_closed_terminal_ends_it_unless_it_was_started_to_outlive_that() {
    let ports = Ports::claim(10).expect("free ports");
    let directory = tempfile::tempdir().expect("a folder");
    let alone = run(directory.path(), ports.port(0), &[], &FAST);
    let mut nohup = Command::new("nohup");
    nohup.arg(alone.get_program()).args(alone.get_args()).current_dir(directory.path());
    nohup.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut stays = Process::start(&mut nohup);
    let told = next_told(&mut stays).value;
    stays.signal(Signal::HUP);
    reach(&mut stays, told + 20);
    stays.signal(Signal::TERM);
    assert_eq!(stays.exit_code(), Some(0));

    let in_terminal = run(directory.path(), ports.port(0), &[], &FAST);
    let mut goes = Process::start(&mut of_a_terminal(&in_terminal));
    next_told(&mut goes);
    goes.signal(Signal::HUP);
    assert_eq!(goes.exit_code(), Some(0));
}
