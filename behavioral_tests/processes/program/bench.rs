//! `raft bench` as a user runs it: against a cluster of its own, and against servers that
//! misbehave. The tests never assert measured values, except lower bounds that hold on any machine.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::thread;
use std::time::Duration;

use benchmark::Load;
use benchmark::generator::{Generator, run_until};
use serde_json::Value;

use crate::common::{is_debug_build, raft};

/// Options for a short load from few clients.
const SHORT: [&str; 8] = ["--time", "0.5", "--warm-up", "0.1", "--clients", "3", "--keys", "10"];

fn bench(arguments: &[&str]) -> Command {
    let mut command = raft();
    command.env_remove("RAFT_AT").arg("bench").args(arguments);
    command
}

fn run(arguments: &[&str]) -> Output {
    bench(arguments).output().expect("the program runs")
}

fn stdout(output: &Output) -> &str {
    std::str::from_utf8(&output.stdout).expect("text")
}

/// Returns stderr without the warning that must follow the figures of a debug build.
fn stderr(output: &Output) -> &str {
    let text = std::str::from_utf8(&output.stderr).expect("text");
    let flagged = text.split_once("raft: warning: this is a debug build");
    assert_eq!(flagged.is_some(), is_debug_build() && output.status.success(), "{text}");
    flagged.map_or(text, |(before, _)| before)
}

#[track_caller]
fn json(output: &Output) -> Value {
    serde_json::from_str(stdout(output)).unwrap_or_else(|error| panic!("{error}\n{output:?}"))
}

#[track_caller]
fn ended(output: &Output, code: i32, line: &str) {
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(stderr(output).contains(line), "{output:?}");
    assert_eq!(stderr(output).lines().count(), 1, "{output:?}");
}

/// Starts a server on a free port, and returns its address. Each connection is passed to `serve` on
/// a thread of its own.
fn server(serve: impl Fn(&mut TcpStream) + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else { return };
            let serve = serve.clone();
            thread::spawn(move || serve(&mut stream));
        }
    });
    address
}

/// Reads requests and replies to each with what `answer` returns for its number, counted from 0.
/// `None` ends the connection.
fn answering(stream: &mut TcpStream, answer: impl Fn(usize) -> Option<&'static str>) {
    let mut reader = BufReader::new(stream.try_clone().expect("a descriptor"));
    for number in 0.. {
        let Some(()) = read_request(&mut reader) else { return };
        let Some(reply) = answer(number) else { return };
        if stream.write_all(reply.as_bytes()).is_err() {
            return;
        }
    }
}

fn read_request(reader: &mut impl BufRead) -> Option<()> {
    let words = number_after(reader, '*')?;
    for _ in 0..words {
        let length = number_after(reader, '$')?;
        reader.read_exact(&mut vec![0; length + 2]).ok()?;
    }
    Some(())
}

fn number_after(reader: &mut impl BufRead, kind: char) -> Option<usize> {
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    line.trim_end().strip_prefix(kind)?.parse().ok()
}

#[test]
#[ignore = "slow"]
fn a_cluster_of_its_own_is_loaded_and_leaves_nothing_behind() {
    let directory = tempfile::tempdir().expect("a folder");
    let made = directory.path().join("made");
    let data = made.to_str().expect("text");
    for operation in ["set", "incr", "get", "do"] {
        let mut arguments = vec!["--cluster", "3", "--data", data, "--op", operation, "-o", "json"];
        arguments.extend(SHORT);
        let output = run(&arguments);
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), ""), "{output:?}");
        let told = json(&output);
        assert!(told["operations"].as_u64().expect("a number") > 0, "{told}");
        assert_eq!((&told["nothing"], &told["unanswered"]), (&0.into(), &0.into()), "{told}");
        assert!(told["servers"]["memory_bytes"].as_u64().expect("a number") > 0, "{told}");
        assert!(told["cluster"].as_str().expect("text").contains("3 nodes over zeromq"), "{told}");
        assert_eq!(told["errors"], serde_json::json!({}), "{told}");
        let latency = &told["latency_us"];
        let figures = ["p50", "p99", "p999", "max"].map(|name| latency[name].as_f64().expect(name));
        assert!(figures[0] > 0.0 && figures.is_sorted(), "{told}");
        assert!(!made.exists(), "{operation} leaves something behind");
    }
    assert_eq!(std::fs::read_dir(directory.path()).expect("readable").count(), 0);
}

#[test]
fn a_load_is_told_in_words_and_the_open_loop_sends_what_is_due() {
    let mut arguments = vec!["--cluster", "1", "--spread", "--rate", "200"];
    arguments.extend(SHORT);
    let output = run(&arguments);
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), ""), "{output:?}");
    for text in
        ["SET, values of 64 bytes", "target rate 200/s", "p99.9", "errors      none", "logs on"]
    {
        assert!(stdout(&output).contains(text), "{text}: {}", stdout(&output));
    }
    arguments.extend(["-o", "json"]);
    let told = json(&run(&arguments));
    assert_eq!(told["rate"], 200.0, "{told}");
    assert!(told["operations"].as_u64().expect("a number") > 0, "{told}");
}

#[test]
#[ignore = "slow"]
fn a_leader_is_killed_paused_and_stopped_and_no_client_of_the_others_gets_an_error() {
    for fault in ["kill", "pause", "stop"] {
        let output = run(&["failover", "--times", "2", "--fault", fault, "-o", "json"]);
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), ""), "{output:?}");
        let told = json(&output);
        assert_eq!((&told["fault"], &told["times"]), (&fault.into(), &2.into()));
        let figures =
            ["median_ms", "p90_ms", "worst_ms"].map(|name| told[name].as_f64().expect(name));
        assert!(figures[0] > 0.0 && figures.is_sorted(), "{told}");
        assert_eq!(told["all_ms"].as_array().expect("a list").len(), 2);
        assert!(told["longest_wait_ms"]["worst"].as_f64() > Some(0.0), "{told}");
        assert_eq!(told["errors"], serde_json::json!({}), "{fault}");
    }
    let output = run(&["failover", "--cluster", "2"]);
    ended(&output, 2, "fewer than 3 nodes, there is no majority without the leader");
}

#[test]
#[ignore = "slow"]
fn without_redis_our_column_is_printed_and_how_to_install_it() {
    let empty = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft"));
    command.args(["bench", "compare", "--quick", "--rounds", "1"]).env("PATH", empty.path());
    let output = command.output().expect("it runs");
    ended(&output, 69, "apt-get install redis-server");
    for row in ["SET 1 ", "SET 256 × 16", "GET 50 × 16", "CPU µs"] {
        assert!(stdout(&output).contains(row), "{row}: {}", stdout(&output));
    }
}

#[test]
#[ignore = "needs redis-server"]
fn beside_redis_every_row_has_a_ratio_or_is_noisy() {
    let output = run(&["compare", "--quick", "--rounds", "1", "-o", "json"]);
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), ""), "{output:?}");
    let rows = json(&output);
    let rows = rows.as_array().expect("a list");
    assert_eq!(rows.len(), 8);
    for row in rows {
        let verdict = &row["verdict"];
        assert_ne!(verdict["noisy"] == true, verdict["ratio"].is_object(), "{row}");
        for server in ["ours", "theirs"] {
            for figure in ["rate", "p50", "p99", "cpu"] {
                assert!(verdict[server][figure].as_f64().expect(figure) > 0.0, "{row}");
            }
        }
    }
}

#[test]
fn a_server_that_cannot_be_reached_is_named() {
    ended(&run(&["--at", "127.0.0.1:1"]), 69, "127.0.0.1:1: connection refused");
    ended(&run(&["--at", "no.such.host.invalid:1"]), 69, "no.such.host.invalid:1: ");
}

#[test]
#[ignore = "slow"]
fn wrong_usage_exits_2_and_says_what_was_expected() {
    let none = u32::MAX.to_string();
    for (arguments, line) in [
        (&["--op", "del"][..], "'del': expected set, incr, get or do"),
        (&["--op", "do", "--pipeline", "65"], "a session allows at most 64 commands in flight"),
        (&["--clients", "0"], "expected a number from 1 to 1000000"),
        (&["--time", "0"], "expected a time such as 10, 2.5 or 1m"),
        (&["--rate", "nan"], "expected a number of requests per second"),
        (&["--keys", "0"], "expected a number from 1 to 1000000000000"),
        (&["--at", "7001"], "--at: '7001': expected HOST:PORT"),
        (&["--at", "127.0.0.1:1", "--pid", &none], "there is no such process"),
        (&["--cluster", "10"], "expected a number of nodes from 1 to 9"),
        (&["--cluster", "3", "--at", "127.0.0.1:1"], "--at"),
        (&["--cluster", "3", "--transport", "pigeon"], "pigeon"),
        (&["--transport", "zeromq"], "--transport and --data need --cluster"),
        (&["--clients", "3", "compare"], "compare"),
        (&["failover", "--fault", "fire"], "'fire': expected kill, pause or stop"),
    ] {
        let output = run(arguments);
        ended(&output, 2, line);
        assert_eq!(stdout(&output), "", "{arguments:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/shm")]
fn a_directory_in_memory_is_refused() {
    for mode in ["--cluster=3", "failover"] {
        let output = run(&[mode, "--data", "/dev/shm"]);
        ended(&output, 2, "/dev/shm is on tmpfs, in memory");
        assert_eq!(stdout(&output), "", "{mode}");
    }
}

#[test]
fn more_clients_than_descriptors_are_refused_before_one_connects() {
    let program = env!("CARGO_BIN_EXE_raft");
    let limited = |clients: &str| {
        let script = format!(
            "ulimit -Sn 20 && ulimit -Hn 200 && exec {program} bench --at 127.0.0.1:1 --clients {clients}"
        );
        Command::new("sh").args(["-c", &script]).output().expect("it runs")
    };
    ended(&limited("100000"), 2, "needs 100064 open files, but the limit of this process is 200");
    // The soft limit is raised, so the bench gets as far as connecting, where no server listens.
    ended(&limited("100"), 69, "connection refused");
}

#[test]
fn a_server_that_answers_errors_is_told_with_its_words() {
    let address = server(|stream| answering(stream, |_| Some("-NOAUTH who are you?\r\n")));
    let mut arguments = vec!["-o", "json", "--at"];
    let address = address.to_string();
    arguments.push(&address);
    arguments.extend(SHORT);
    let output = run(&arguments);
    ended(&output, 69, "every reply was an error: NOAUTH who are you?");
    let told = json(&output);
    assert!(told["errors"]["NOAUTH"].as_u64().expect("counted") > 0, "{told}");
    assert_eq!((&told["operations"], &told["lost"]), (&0.into(), &serde_json::json!({})));
}

#[test]
fn errors_among_answers_are_counted_and_no_failure() {
    let address = server(|stream| {
        answering(stream, |number| {
            Some(if number % 2 == 0 { "+OK\r\n" } else { "-TRYAGAIN later\r\n" })
        });
    });
    let address = address.to_string();
    let output = run(&[&["--pipeline", "4", "--at", &address][..], &SHORT].concat());
    assert_eq!((output.status.code(), stderr(&output)), (Some(0), ""));
    assert!(stdout(&output).contains("TRYAGAIN "), "{}", stdout(&output));
    assert!(stdout(&output).contains("; the first: TRYAGAIN later"), "{}", stdout(&output));
}

#[test]
fn what_was_measured_is_printed_when_a_server_closes() {
    let address = server(|stream| answering(stream, |number| (number < 50).then_some("+OK\r\n")));
    let address = address.to_string();
    let output = run(&["-o", "json", "--at", &address, "--clients", "3", "--warm-up", "0"]);
    ended(&output, 69, "3 connections were lost: closed by the server");
    let told = json(&output);
    assert_eq!(told["operations"], 150, "{told}");
    assert_eq!(told["lost"]["closed by the server"], 3, "{told}");
}

#[test]
fn what_is_no_redis_is_told_so() {
    let address = server(|stream| {
        let _ = stream.read(&mut [0; 1_024]);
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    });
    let address = address.to_string();
    let output = run(&[&["--at", &address][..], &SHORT].concat());
    ended(&output, 69, "3 connections were lost: it sent a reply that is not valid RESP");
}

#[test]
#[ignore = "slow"]
fn a_server_that_stalls_shows_in_what_was_due_meanwhile() {
    const STALL: Duration = Duration::from_millis(300);
    let address = server(|stream| {
        answering(stream, |number| {
            if number == 20 {
                thread::sleep(STALL);
            }
            Some("+OK\r\n")
        });
    });
    let address = address.to_string();
    let output = run(&[
        "--at",
        &address,
        "--rate",
        "200",
        "--clients",
        "1",
        "--time",
        "1",
        "--warm-up",
        "0",
        "-o",
        "json",
    ]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    // 60 of the 200 requests were due during the stall of 300 ms. Latency counts from when a
    // request was due, so the 99th percentile is close to the whole stall.
    let latency = &json(&output)["latency_us"];
    let [p99, max] = ["p99", "max"].map(|name| latency[name].as_f64().expect(name));
    assert!(max >= 295e3, "{latency}");
    assert!(p99 >= 250e3, "{latency}");
}

#[test]
#[ignore = "slow"]
fn a_server_that_never_answers_is_given_up() {
    let address = server(|stream| {
        let _ = stream.read_to_end(&mut Vec::new());
    });
    let address = address.to_string();
    let output = run(&[&["--at", &address, "-o", "json"][..], &SHORT].concat());
    ended(&output, 69, "3 requests had no answer in time");
    let told = json(&output);
    assert_eq!((&told["operations"], &told["unanswered"]), (&0.into(), &3.into()), "{told}");
}

#[test]
fn nothing_of_a_killed_bench_is_left() {
    let directory = tempfile::tempdir().expect("a folder");
    let data = directory.path().to_str().expect("text");
    let mut command = bench(&["--cluster", "3", "--time", "60", "--data", data]);
    let mut process = crate::common::Process::start(&mut command);
    let nodes = nodes_within(directory.path());
    process.kill();
    for node in nodes {
        assert!(node.ends_within(crate::common::TIMEOUT), "a node outlives it");
    }
    let start = std::time::Instant::now();
    while std::fs::read_dir(directory.path()).expect("readable").count() > 0 {
        assert!(start.elapsed() < crate::common::TIMEOUT, "the folder is left");
        thread::sleep(Duration::from_millis(5));
    }
}

/// Waits until three nodes run with their data in this directory, and returns their processes.
fn nodes_within(directory: &Path) -> Vec<testbed::os::ProcessHandle> {
    let start = std::time::Instant::now();
    let prefix = directory.to_str().expect("text");
    loop {
        let mut nodes = testbed::os::ps(None, &["pid", "args"]).expect("ps runs");
        nodes
            .retain(|row| row.iter().any(|word| word == "serve") && row.join(" ").contains(prefix));
        if nodes.len() == 3 {
            return nodes
                .iter()
                .map(|row| crate::common::handle(row[0].parse().unwrap()))
                .collect();
        }
        assert!(start.elapsed() < crate::common::TIMEOUT, "three nodes never run");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_load_that_is_stopped_at_once_still_measures_a_reply() {
    let address = server(|stream| answering(stream, |_| Some("+OK\r\n")));
    let load = Load { addresses: vec![address], clients: 1, ..Load::default() };
    assert!(run_until(&load, &true.into()).expect("a connection").operations > 0);
}

#[test]
fn an_error_does_not_end_the_wait_for_a_leader() {
    let always = |reply| server(move |stream| answering(stream, |_| Some(reply)));
    let acknowledged = |address, timeout| {
        let load = Load { addresses: vec![address], clients: 1, ..Load::default() };
        Generator::new(&load)
            .expect("a connection")
            .measure_outage(|| Ok(()), timeout)
            .expect("a wait")
            .0
    };
    assert_eq!(
        acknowledged(always("-CLUSTERDOWN no leader\r\n"), Duration::from_millis(200)),
        None
    );
    assert!(acknowledged(always("+OK\r\n"), Duration::from_secs(30)).is_some());
}
