//! `raft demo`: its replies to scripts, and that it leaves no process and no file behind.

use std::fs;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use testbed::os::{ProcessHandle, ps};

use crate::common::{Process, TIMEOUT, handle, of_a_terminal, raft};

/// Result of a demonstration.
#[derive(Debug)]
struct Played {
    code: Option<i32>,
    lines: Vec<String>,
    errors: Vec<String>,
}

/// Runs a demonstration with a script as its standard input.
fn play(script: &str, arguments: &[&str]) -> Played {
    let mut process = Process::start(&mut demo(arguments));
    process.input().write_all(script.as_bytes()).expect("the demonstration reads");
    process.end_input();
    // The search of `verify` is limited in steps, whose time depends on the machine's load.
    while process.line_within(10 * TIMEOUT).is_some() {}
    let code = process.exit_code();
    Played { code, lines: process.lines_read().to_vec(), errors: process.errors() }
}

fn demo(arguments: &[&str]) -> Command {
    let mut command = raft();
    command.arg("demo").args(arguments).stdin(Stdio::piped());
    command
}

/// Returns the lines after the banner.
fn answers(played: &Played) -> Vec<String> {
    let banner = played.lines.iter().position(|line| line.starts_with("try: "));
    played.lines[banner.unwrap_or_else(|| panic!("no banner: {played:?}")) + 1..].to_vec()
}

/// The processes and the directory that belong to a running demonstration.
struct Parts {
    guard: ProcessHandle,
    nodes: Vec<ProcessHandle>,
    directory: PathBuf,
}

impl Parts {
    /// Finds the parts of a demonstration with three running nodes.
    fn of(demo: &Process) -> Parts {
        let (nodes, others): (Vec<u32>, Vec<u32>) =
            children(demo).into_iter().partition(|pid| config_of(*pid).is_some());
        assert_eq!(nodes.len(), 3);
        let [guard] = others[..] else { panic!("one guard: {others:?}") };
        let config = config_of(nodes[0]).expect("just seen");
        let directory = config.parent().expect("a file lies in a folder").to_owned();
        assert!(directory.exists());
        let nodes = nodes.into_iter().map(handle).collect();
        Parts { guard: handle(guard), nodes, directory }
    }

    fn must_go(&self) {
        for process in self.nodes.iter().chain([&self.guard]) {
            assert!(process.ends_within(TIMEOUT), "a process stays");
        }
        assert!(!self.directory.exists(), "{} stays", self.directory.display());
    }
}

fn children(parent: &Process) -> Vec<u32> {
    let all = ps(None, &["ppid", "pid"]).expect("ps runs");
    let own = all.iter().filter(|row| row[0] == parent.pid().to_string());
    own.map(|row| row[1].parse().expect("a number")).collect()
}

fn config_of(pid: u32) -> Option<PathBuf> {
    let line = ps(Some(pid), &["args"]).expect("ps runs").pop()?.join(" ");
    Some(line.split_once(" --config ")?.1.split(" --").next()?.into())
}

fn start_and_wait(arguments: &[&str]) -> Process {
    let mut process = Process::start(&mut demo(arguments));
    process.line_where(|line| line.starts_with("try: "));
    process
}

#[test]
fn the_script_of_the_issue() {
    let script = "incr hits\nkill leader\nincr hits\nget hits\n\
                  restart 1\nrestart 2\nrestart 3\nstatus\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    let place = |text: &str| {
        let place = answers.iter().position(|line| line == text);
        place.unwrap_or_else(|| panic!("no line {text}: {answers:#?}"))
    };
    assert!(place("(integer) 1") < place("(integer) 2"));
    assert!(place("(integer) 2") < place("\"2\""));
    assert!(answers.iter().any(|line| line.starts_with("no leader for ")), "{answers:#?}");

    let rows = table(&answers);
    assert_eq!(rows.len(), 3, "{answers:#?}");
    let column = |number: usize| rows.iter().map(move |row| row[number]).collect::<Vec<_>>();
    assert_eq!(column(0), ["1", "2", "3"]);
    assert_eq!(column(1).iter().filter(|role| **role == "leader").count(), 1, "{rows:?}");
    assert!(column(2).iter().all(|term| *term == rows[0][2]), "{rows:?}");
    // The rows need not be equal: a leader appends entries of its own, also while they are read.
    let said = answers.iter().rev().find_map(|line| line.split_once(" have applied entry "));
    let caught_up: u64 = said.expect("a restart says so").1.parse().expect("an index");
    assert!(caught_up >= 4, "two terms and two counts: {answers:#?}");
    let has_applied = |index: &&str| index.parse::<u64>().expect("an index") >= caught_up;
    assert!(column(4).iter().all(has_applied), "{answers:#?}");
}

#[test]
fn a_failed_line_makes_the_exit_code_1_and_the_rest_runs() {
    let played = play("set a\nset a 1\nwhy not\nget a\n", &["--nodes", "1"]);
    assert_eq!(played.code, Some(1), "{played:?}");
    let answers = answers(&played);
    assert_eq!(answers[0], "(error) ERR wrong number of arguments for 'set' command");
    assert_eq!(answers[1], "OK");
    assert_eq!(answers.last().map(String::as_str), Some("\"1\""));
    assert!(played.errors[0].contains("unexpected argument"), "{played:?}");
}

#[test]
#[ignore = "slow"]
fn a_subscriber_and_a_waiter_outlive_the_leader_while_the_prompt_goes_on() {
    let mut process = start_and_wait(&[]);
    for (lines, shown) in [
        (
            "subscribe news\nblpop jobs 0\nkill leader\npublish news hello\n",
            r#": "message" "news" "hello""#,
        ),
        ("rpush jobs one\n", r#": "jobs" "one""#),
        ("unsubscribe\n", ": the connection was closed"),
    ] {
        process.input().write_all(lines.as_bytes()).expect("the demonstration reads");
        process.line_where(|line| line.contains(" at node ") && line.ends_with(shown));
    }
    process.end_input();
    assert_eq!(process.exit_code(), Some(0));
}

#[test]
fn why_tells_of_the_election() {
    let played = play("why\n", &[]);
    assert_eq!(played.code, Some(0), "{played:?}");
    assert!(answers(&played).join(" ").contains("term"), "{played:?}");
}

#[test]
fn a_refusal_under_at_is_an_answer() {
    let played = play("at 1 set a\nat 1 get a\n", &["--nodes", "1"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let expected = ["(error) ERR wrong number of arguments for 'set' command", "(nil)"];
    assert_eq!(answers(&played), expected);
}

#[test]
#[ignore = "slow"]
fn lines_from_arguments_and_from_a_file() {
    let played = play("", &["--nodes", "1", "-e", "incr a", "-e", "quit", "-e", "incr a"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    assert_eq!(answers(&played)[0], "(integer) 1");
    assert!(!answers(&played).contains(&"(integer) 2".to_owned()));

    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("lines");
    fs::write(&file, "# a remark\n\nset b 2\nget b").expect("a file");
    let played = play("", &["--nodes", "1", file.to_str().expect("text")]);
    assert_eq!(played.code, Some(0), "{played:?}");
    assert_eq!(answers(&played).last().map(String::as_str), Some("\"2\""));
}

#[test]
#[ignore = "slow"]
fn without_a_majority_nothing_is_counted_and_restarts_heal() {
    let script = "incr hits\nkill leader\nkill leader\nincr hits\n\
                  restart 1\nrestart 2\nrestart 3\nget hits\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(1), "{played:?}");
    let answers = answers(&played);
    assert!(answers.iter().any(|line| line.starts_with("no leader is possible: 1 of 3")));
    let failed = |word| answers.iter().any(|line| line.starts_with(&format!("(error) {word} ")));
    // Uncertain if the remaining follower forwarded the command to the leader that was just killed.
    assert!(failed("LOADING") || failed("UNCERTAIN"), "{answers:#?}");
    assert_eq!(answers.last().map(String::as_str), Some("\"1\""), "{answers:#?}");
}

#[test]
fn a_line_about_the_leader_waits_for_an_election_that_can_be_won() {
    // No line before the last one waits for a leader, and the delay makes the election last.
    let script = "kill 1\nkill 2\nkill 3\nrestart 1\nkill leader\n\
                  slow 1 20ms\npause 1\nrestart 2\nresume 1\nkill leader\n";
    let played = play(script, &[]);
    let [refusal] = &played.errors[..] else { panic!("only one line fails: {played:?}") };
    assert!(refusal.contains("there is no leader now; no leader is possible: 1 of 3"), "{refusal}");
    let mut resumed = answers(&played).into_iter().skip_while(|line| line != "node 1 resumed");
    assert!(resumed.any(|line| line.contains(" (leader, process ")), "{played:?}");
}

#[test]
fn what_is_so_already_is_said_and_no_failure() {
    let script = "restart 1\nkill 1\nkill 1\nrestart 1\nresume 1\npause 1\npause 1\nresume 1\n";
    let played = play(script, &["--nodes", "1"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    for said in [
        "node 1 is already running (process ",
        "node 1 is not running; ",
        "node 1 is running again (process ",
        "node 1 is not paused",
        "node 1 is already paused",
        "node 1 resumed",
    ] {
        assert!(answers.iter().any(|line| line.starts_with(said)), "{said}: {answers:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_paused_leader_is_replaced_and_follows_when_it_goes_on() {
    let script = "incr hits\npause leader\nincr hits\nstatus\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    assert!(answers.contains(&"(integer) 2".to_owned()), "{answers:#?}");
    assert!(answers.iter().any(|line| line.contains("  paused")), "{answers:#?}");
}

/// Returns the rows of the last table, split into words.
fn table(answers: &[String]) -> Vec<Vec<&str>> {
    let header = answers.iter().rposition(|line| line.starts_with("node  ")).expect("a table");
    let rows = answers[header + 1..].iter();
    let rows = rows.take_while(|line| line.starts_with(|c: char| c.is_ascii_digit()));
    rows.map(|row| row.split_whitespace().collect()).collect()
}

#[test]
#[ignore = "slow"]
fn of_a_partition_the_majority_serves_and_healing_brings_all_together() {
    let script = "incr hits\npartition 1 | 2,3\nincr hits\nstatus\nat 1 incr hits\nheal\n\
                  at 1 get hits\nat 2 get hits\nat 3 get hits\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    assert!(answers.contains(&"partitioned 1 | 2,3".to_owned()), "{answers:#?}");
    assert!(answers.contains(&"(integer) 2".to_owned()), "{answers:#?}");
    let rows = table(&answers);
    assert!(rows[0].ends_with(&["cut", "off"]), "{rows:?}");
    assert!(rows[1].ends_with(&["cut", "from", "1"]), "{rows:?}");
    let refused = ["(error) LOADING ", "(error) UNCERTAIN "];
    assert!(
        answers.iter().any(|line| refused.iter().any(|word| line.starts_with(word))),
        "the minority has answered: {answers:#?}"
    );
    let healed =
        answers.iter().position(|line| line.starts_with("healed all links; all running nodes"));
    let reads = &answers[healed.unwrap_or_else(|| panic!("never healed: {answers:#?}")) + 1..];
    assert!(reads.len() == 3 && reads.iter().all(|read| *read == reads[0]), "{answers:#?}");
    assert!(["\"2\"", "\"3\""].contains(&reads[0].as_str()), "{answers:#?}");
}

#[test]
#[ignore = "slow"]
fn an_isolated_leader_is_replaced_and_follows_when_it_is_healed() {
    let script = "incr hits\nisolate leader\nincr hits\nheal\nincr hits\nstatus\n";
    let played = play(script, &["--nodes", "5"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    assert!(answers.iter().any(|line| line.starts_with("isolated node ")), "{answers:#?}");
    assert!(answers.iter().any(|line| line.starts_with("no leader for ")), "{answers:#?}");
    assert!(answers.contains(&"(integer) 3".to_owned()), "{answers:#?}");
    let rows = table(&answers);
    assert_eq!(rows.iter().filter(|row| row[1] == "leader").count(), 1, "{rows:?}");
    assert!(rows.iter().all(|row| row.len() == 7), "no fault is left to show: {rows:?}");
}

#[test]
#[ignore = "slow"]
fn where_no_group_has_a_majority_nobody_serves() {
    let script = "partition 1\nincr hits\nstatus\nheal\nincr hits\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(1), "{played:?}");
    let answers = answers(&played);
    assert!(answers.contains(&"partitioned 1 | 2 | 3".to_owned()), "{answers:#?}");
    let none = "no leader is possible: nowhere do 2 of 3 nodes hear each other";
    assert!(answers.contains(&none.to_owned()), "{answers:#?}");
    assert!(table(&answers).iter().all(|row| row.ends_with(&["cut", "off"])), "{answers:#?}");
    let count = answers.iter().rfind(|line| line.starts_with("(integer) "));
    assert!(count.is_some_and(|line| ["(integer) 1", "(integer) 2"].contains(&line.as_str())));
}

#[test]
#[ignore = "slow"]
fn a_slow_leader_takes_its_time_until_it_is_healed() {
    // With `--slow` the election timeouts are so long that the delay causes no election.
    let script = "slow leader 300ms\nincr hits\nstatus\nheal\nstatus\n";
    let played = play(script, &["--slow"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    let said = "is delayed by 300 ms";
    assert!(answers[0].ends_with(said), "{answers:#?}");
    // The delay counts twice: the followers' links to the leader are slow, too.
    let took = answers[2].rsplit_once(", ").expect("position and time").1;
    let millis = match took.rsplit_once(' ') {
        Some((number, "ms")) => number.parse::<f64>().expect("a number"),
        Some((number, "s")) => number.parse::<f64>().expect("a number") * 1e3,
        _ => panic!("{took}"),
    };
    assert!(millis >= 600.0, "{answers:#?}");
    assert_eq!(answers.iter().filter(|line| line.contains("300 ms later")).count(), 3);
    assert!(answers.iter().any(|line| line.ends_with("is delayed by 300 ms")), "{answers:#?}");
    assert!(table(&answers).iter().all(|row| row.len() == 7), "{answers:#?}");
}

#[test]
#[ignore = "slow"]
fn chaos_under_load_is_survived_and_checked() {
    let script =
        "incr hits\nkill 2\nload on\nchaos 8s\nload off\nincr hits\nstatus\nlog\nhelp\nverify\n";
    let played = play(script, &[]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    let line = |begin: &str| {
        let found = answers.iter().find(|line| line.starts_with(begin));
        found.unwrap_or_else(|| panic!("no line {begin}: {answers:#?}"))
    };
    let widest = answers.iter().max_by_key(|line| line.chars().count()).expect("lines");
    assert!(widest.chars().count() <= 80, "it fits a terminal: {widest}");
    line("faults: ");
    assert!(line("operations: ").contains("ok "));
    line("longest time without an acknowledged write: ");
    line("healed; all nodes run and have applied entry ");
    assert!(answers.iter().any(|line| line.contains(" increments in ")), "{answers:#?}");
    assert!(answers.contains(&"(integer) 2".to_owned()), "{answers:#?}");
    assert!(table(&answers).iter().all(|row| row.len() == 7 && row[6] != "-"), "{answers:#?}");
    let verdict: Vec<&str> = line("linearizable: ").split(' ').collect();
    assert!(verdict[1].parse::<u64>().expect("operations") > 100, "{verdict:?}");
    assert_eq!(verdict[2..4], ["operations", "over"]);
}

#[test]
fn nothing_is_linearizable_that_was_not_checked() {
    // Commands that only read do not exclude a key from the check.
    let script = "verify\nping\nverify\nset a 1\nttl a\ntype a\npexpiretime a\nget a\nverify\n";
    let played = play(script, &["--nodes", "1"]);
    assert_eq!(played.code, Some(1), "{played:?}");
    let answers = answers(&played);
    let verdicts: Vec<&String> = answers.iter().filter(|line| line.contains("operation")).collect();
    assert!(verdicts[0].starts_with("nothing to check"), "{answers:#?}");
    assert!(verdicts[1].starts_with("nothing to check"), "{answers:#?}");
    assert!(verdicts[2].starts_with("linearizable: 2 operations over 1 key,"), "{answers:#?}");
}

#[test]
fn every_log_shows_positions() {
    let played = play("incr hits\nraft.position\nlog 100\n", &["--nodes", "1"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let answers = answers(&played);
    let written = answers.iter().find_map(|line| line.strip_prefix('"')?.strip_suffix('"'));
    let committed = format!("{}*", written.expect("the position of the command"));
    let log = answers.iter().find_map(|line| line.strip_prefix("node 1  ")).expect("a log");
    assert!(log.split(' ').any(|entry| entry == committed), "{played:?}");
}

#[test]
fn nothing_outlives_the_end_of_the_input() {
    let mut process = start_and_wait(&[]);
    let parts = Parts::of(&process);
    process.input().write_all(b"quit\n").expect("it reads");
    assert_eq!(process.exit_code(), Some(0));
    parts.must_go();
}

#[test]
#[ignore = "slow"]
fn nothing_outlives_a_killed_demonstration_not_even_a_paused_node() {
    let mut process = start_and_wait(&[]);
    let parts = Parts::of(&process);
    process.input().write_all(b"pause 2\n").expect("it reads");
    process.line_where(|line| line.starts_with("paused node 2"));
    process.kill();
    parts.must_go();
}

#[test]
fn no_node_outlives_the_demonstration_even_if_the_guard_is_gone() {
    let mut process = start_and_wait(&[]);
    let parts = Parts::of(&process);
    parts.guard.signal(Signal::KILL).expect("it runs");
    assert!(parts.guard.ends_within(TIMEOUT));
    process.kill();
    for node in &parts.nodes {
        assert!(node.ends_within(TIMEOUT), "a node stays");
    }
    fs::remove_dir_all(&parts.directory).expect("nobody else removed it");
}

#[test]
#[ignore = "slow"]
fn nothing_outlives_a_demonstration_that_is_killed_amid_chaos() {
    let mut process = start_and_wait(&[]);
    let parts = Parts::of(&process);
    process.input().write_all(b"isolate 1\nload on\nchaos 1m\n").expect("it reads");
    process.line_where(|line| line.starts_with("incrementing "));
    process.kill();
    parts.must_go();
}

#[test]
fn nothing_outlives_ctrl_c() {
    let process = start_and_wait(&[]);
    let parts = Parts::of(&process);
    process.signal(Signal::INT);
    parts.must_go();
}

/// Closing a terminal session sends SIGHUP, and stopping a service SIGTERM, to all of its
/// processes, the guard included.
#[test]
#[ignore = "slow"]
fn nothing_outlives_a_session_that_is_closed() {
    for signal in [Signal::HUP, Signal::TERM] {
        let mut process = Process::start(of_a_terminal(&demo(&[])).stdin(Stdio::piped()));
        process.line_where(|line| line.starts_with("try: "));
        let parts = Parts::of(&process);
        parts.guard.signal(signal).expect("it runs");
        process.signal(signal);
        parts.must_go();
    }
}

#[test]
fn a_directory_for_temporary_files_that_takes_none_is_named() {
    let directory = tempfile::tempdir().expect("a folder");
    let file = directory.path().join("file");
    fs::write(&file, b"").expect("a file");
    let missing = directory.path().join("missing");
    let demo = ["demo", "--nodes", "1", "-e", "quit"];
    let cases = [
        (&demo[..], &missing, "No such file"),
        (&demo[..], &file, "Not a directory"),
        (&["bench", "--cluster", "1"], &file, "File exists"),
    ];
    for (words, within, cause) in cases {
        let output = raft().args(words).env("TMPDIR", within).output().expect("it runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(73), "{words:?}: {said}");
        assert!(said.contains(&*within.to_string_lossy()), "{words:?}: {said}");
        assert!(said.contains(cause), "{words:?}: {said}");
    }
}

#[test]
fn kept_data_stays() {
    let directory = tempfile::tempdir().expect("a folder");
    let kept = directory.path().join("kept");
    let arguments = ["--nodes", "1", "--keep", kept.to_str().expect("text"), "-e", "incr hits"];
    let played = play("", &arguments);
    assert_eq!(played.code, Some(0), "{played:?}");
    assert!(kept.join("n1.toml").exists());
    assert!(kept.join("n1").is_dir());
    // The kept configuration must work without the demonstration, so it names the peers' own ports
    // and not those of the proxies.
    let config = fs::read_to_string(kept.join("n1.toml")).expect("a configuration");
    let port = |key: &str| {
        let line = config.lines().find(|line| line.starts_with(key)).expect("a member");
        line.trim_end_matches('"').rsplit(':').next().and_then(|port| port.parse::<u16>().ok())
    };
    assert_eq!(port("peer = "), port("client = ").map(|port| port + 10_000));
}

#[test]
#[ignore = "slow"]
fn a_transaction_is_one_command_and_one_that_is_lost_lets_nothing_through() {
    let script = "multi\nincr hits\nincr hits\nexec\nget hits\nset a 1\nget a\nverify\n\
                  multi\nincr hits\nkill leader\nincr hits\nexec\nget hits\n";
    let played = play(script, &[]);
    let answers = answers(&played).join("\n");
    let (before, after) = answers.split_once("linearizable").expect("a verdict");
    assert!(before.starts_with("OK\n  ") || before.starts_with("OK\nQUEUED\n"), "{before}");
    assert!(before.contains("QUEUED\nQUEUED\n1) (integer) 1\n2) (integer) 2\n"), "{before}");
    assert!(before.contains("\n\"2\"\n"), "{before}");
    let lost = "(error) EXECABORT the connection was lost during the transaction; not applied";
    assert_eq!(after.matches(lost).count(), 2, "{after}");
    assert!(after.trim_end().ends_with("\"2\""), "{after}");
    assert_eq!(played.code, Some(1));
}

#[test]
#[ignore = "slow"]
fn a_demonstration_with_a_witness_survives_its_leader() {
    let played = play("incr hits\nkill leader\nincr hits\nstatus\n", &["--witness"]);
    assert_eq!(played.code, Some(0), "{played:?}");
    let shows = |text| answers(&played).iter().any(|line| line.contains(text));
    assert!(shows("(integer) 2") && shows("witness"), "{played:?}");
}
