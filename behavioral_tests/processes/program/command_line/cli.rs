//! `raft cli`, against fake nodes.

use std::io::Write;
use std::process::{Output, Stdio};

use testbed::fake::FakeServer;

use super::{NOBODY, code, failed, raft, run, stderr, stdout, succeeded};

/// `--no-raw` prints types and quotes for people; the default for a pipe is the plain values.
#[test]
fn cli_prints_replies_as_redis_cli_does() {
    let node = FakeServer::start(|words| {
        Some(match words[0].as_str() {
            "status" => b"+OK\r\n".to_vec(),
            "integer" => b":-7\r\n".to_vec(),
            "bulk" => b"$5\r\na\"\n\x1b\xff\r\n".to_vec(),
            "nil" => b"$-1\r\n".to_vec(),
            "nilarray" => b"*-1\r\n".to_vec(),
            "empty" => b"*0\r\n".to_vec(),
            "nested" => b"*2\r\n:1\r\n*2\r\n$1\r\na\r\n$-1\r\n".to_vec(),
            "error" => b"-ERR bad\r\n".to_vec(),
            "ten" => [b"*10\r\n".to_vec(), b":5\r\n".repeat(10)].concat(),
            _ => b"+?\r\n".to_vec(),
        })
    });
    let cases = [
        ("status", "OK\n", &b"OK\n"[..]),
        ("integer", "(integer) -7\n", b"-7\n"),
        ("bulk", "\"a\\\"\\n\\x1b\\xff\"\n", b"a\"\n\x1b\xff\n"),
        ("nil", "(nil)\n", b"\n"),
        ("nilarray", "(nil)\n", b"\n"),
        ("empty", "(empty array)\n", b"\n"),
        ("nested", "1) (integer) 1\n2) 1) \"a\"\n   2) (nil)\n", b"1\na\n\n"),
        ("error", "(error) ERR bad\n", b"ERR bad\n\n"),
    ];
    for (command, for_people, raw) in cases {
        let formatted = run(&["cli", "--at", &node.address, "--no-raw", command]);
        assert_eq!((stdout(&formatted), stderr(&formatted)), (for_people, ""));
        for arguments in [&["--raw"][..], &[], &["--no-raw", "--raw"]] {
            let words = [&["cli", "--at", &node.address], arguments, &[command]].concat();
            let piped = run(&words);
            assert_eq!((&piped.stdout[..], stderr(&piped)), (raw, ""), "{command} {arguments:?}");
        }
    }
    let ten = run(&["cli", "--at", &node.address, "--no-raw", "ten"]);
    assert!(stdout(&ten).starts_with(" 1) (integer) 5\n 2) "), "{}", stdout(&ten));
    assert!(stdout(&ten).ends_with("10) (integer) 5\n"), "{}", stdout(&ten));
}

#[test]
fn cli_passes_arguments_on_as_they_are() {
    let node = FakeServer::start(|words| Some(opens(words).unwrap_or(b"+OK\r\n".to_vec())));
    succeeded(&run(&["cli", "--at", &node.address, "set", "a b", "-1", "--at", ""]), "OK\n");
    let write = "RAFT.DO 1024 1 set a b -1 --at ";
    let asked = ["RAFT.SESSION OPEN", write, "RAFT.SESSION CLOSE 1024"];
    assert_eq!(node.received_commands(), asked, "a write is a session's");
    let node = FakeServer::start(|_| Some(b"+OK\r\n".to_vec()));
    succeeded(&run(&["cli", "--at", &node.address, "config", "a b", "-1", "--at", ""]), "OK\n");
    assert_eq!(node.received_commands(), ["config a b -1 --at "]);
}

#[test]
fn cli_tells_a_refusal_by_its_exit_code() {
    let node = FakeServer::start(|words| {
        Some(match words[0].as_str() {
            "down" => b"-CLUSTERDOWN no leader for 2.0 s\r\n".to_vec(),
            _ => b"-ERR unknown\x1b command\r\n".to_vec(),
        })
    });
    let down = run(&["cli", "--at", &node.address, "down"]);
    assert_eq!(stdout(&down), "CLUSTERDOWN no leader for 2.0 s\n\n");
    assert_eq!((code(&down), stderr(&down)), (69, ""));
    let wrong = run(&["cli", "--at", &node.address, "wrong"]);
    assert_eq!(stdout(&wrong), "ERR unknown\x1b command\n\n");
    assert_eq!((code(&wrong), stderr(&wrong)), (1, ""));
}

fn run_lines(at: &str, lines: &str) -> Output {
    let mut child = raft()
        .args(["cli", "--at", at])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    child.stdin.take().expect("a pipe").write_all(lines.as_bytes()).expect("written");
    child.wait_with_output().expect("it ends")
}

/// The first line opens the session, and the next writes form a pipeline, whose node dies after `b`.
#[test]
fn cli_repeats_no_line_of_a_lost_pipeline_after_a_later_write() {
    let dying = FakeServer::start(|words| match words.last().map(String::as_str) {
        Some("a" | "b") => Some(b":1\r\n".to_vec()),
        _ => opens(words),
    });
    let other = FakeServer::start(|words| {
        Some(match (words[0].as_str(), words.get(2).map(String::as_str)) {
            ("RAFT.OUTCOME", Some("4")) => "*2\r\n+applied\r\n:4\r\n",
            ("RAFT.OUTCOME", _) => "*1\r\n+not-applied\r\n",
            _ => ":7\r\n",
        })
    });
    let lines = "incr a\nincr b\nincr c\nincr d\nincr e\nget e\n";
    let output = run_lines(&format!("{},{}", dying.address, other.address), lines);
    let printed = Vec::from_iter(stdout(&output).lines().filter_map(|it| it.split(' ').next()));
    assert_eq!(printed, ["1", "1", "CLUSTERDOWN", "", "4", "7", "7"]);
    assert_eq!(code(&output), 1);
    let outcomes = [5, 4, 3].map(|number| format!("RAFT.OUTCOME 1024 {number}"));
    assert_eq!(other.received_commands()[1..4], outcomes);
    assert_eq!(other.received_commands()[4..6], ["RAFT.DO 1024 6 incr e", "get e"]);
}

#[test]
fn cli_opens_another_session_once_the_cluster_has_forgotten_one() {
    let node = FakeServer::start(|words| match &*words[0] {
        "RAFT.DO" if words[4] == "a" => Some(b"-UNCERTAIN the session is unknown\r\n".to_vec()),
        "RAFT.OUTCOME" => Some(b"*1\r\n+unknown\r\n".to_vec()),
        _ => Some(b":1024\r\n".to_vec()),
    });
    run_lines(&node.address.to_string(), "incr a\nincr b\n");
    let received = node.received_commands();
    assert!(received.contains(&"RAFT.DO 1024 1 incr b".to_owned()), "{received:?}");
}

#[test]
fn cli_runs_the_lines_of_its_input() {
    let node = FakeServer::start(|words| {
        Some(match words[0].as_str() {
            "bad" => b"-ERR bad\r\n".to_vec(),
            _ => format!("${}\r\n{}\r\n", words[1].len(), words[1]).into_bytes(),
        })
    });
    let lines = "echo 'a b'\n\nbad\necho \"x\\x41\"\necho \"open\nquit\necho never\n";
    let output = run_lines(&node.address, lines);
    assert_eq!(stdout(&output), "a b\nERR bad\n\nxA\n");
    assert_eq!(stderr(&output), "raft: a closing quote is missing\n");
    assert_eq!(code(&output), 1, "a line failed");
    assert_eq!(node.received_commands(), ["echo a b", "bad", "echo xA"]);
}

#[test]
fn cli_tries_the_next_address_and_exits_69_when_none_answers() {
    let node = FakeServer::start(|_| Some(b":1\r\n".to_vec()));
    let at = format!("{NOBODY},{}", node.address);
    succeeded(&run(&["cli", "--at", &at, "incr", "hits"]), "1\n");

    let variable = raft().args(["cli", "incr", "hits"]).env("RAFT_AT", &node.address).output();
    succeeded(&variable.expect("it runs"), "1\n");

    let line = format!(
        "no node answers at {NOBODY} (connection refused); start one, or give another address with --at"
    );
    failed(&run(&["cli", "--at", NOBODY, "incr", "hits"]), 69, &line);
    failed(&run(&["status", "--at", NOBODY]), 69, &line);
    failed(
        &run(&["cli", "--at", "7001", "incr", "hits"]),
        2,
        "--at: '7001': expected HOST:PORT, such as \"127.0.0.1:7001\": the host is missing",
    );
}

/// Returns the replies to `RAFT.SESSION` and to the check of the cluster, and `None` for other commands,
/// which closes the connection.
fn opens(words: &[String]) -> Option<Vec<u8>> {
    ["RAFT.SESSION", "RAFT.STATUS"].contains(&&*words[0]).then(|| b":1024\r\n".to_vec())
}

#[test]
fn cli_sends_a_write_again_with_its_number() {
    let dying = FakeServer::start(opens);
    let other = FakeServer::start(|_| Some(b":1\r\n".to_vec()));
    let at = format!("{},{}", dying.address, other.address);
    succeeded(&run(&["cli", "--at", &at, "incr", "hits"]), "1\n");
    assert_eq!(
        dying.received_commands(),
        ["RAFT.STATUS", "RAFT.SESSION OPEN", "RAFT.DO 1024 1 incr hits"]
    );
    assert_eq!(
        other.received_commands(),
        ["RAFT.STATUS", "RAFT.DO 1024 1 incr hits", "RAFT.SESSION CLOSE 1024"]
    );
}

/// A write without a reply may have been applied, even if another node refuses its repetition. Only
/// `RAFT.OUTCOME` can tell.
#[test]
fn cli_asks_for_the_outcome_of_a_write_that_was_lost() {
    for (outcome, printed) in [
        ("*2\r\n+applied\r\n:7\r\n", "7\n"),
        ("*1\r\n+applied\r\n", "APPLIED as number 1 of session 1024, once\n\n"),
        ("*1\r\n+not-applied\r\n", "CLUSTERDOWN not applied, safe to repeat\n\n"),
        (
            "*1\r\n+unknown\r\n",
            "UNCERTAIN number 1 of session 1024 may or may not be applied; ask RAFT.OUTCOME 1024 1\n\n",
        ),
    ] {
        let dying = FakeServer::start(opens);
        let other = FakeServer::start(move |words| {
            Some(match words[0].as_str() {
                "RAFT.DO" => b"-CLUSTERDOWN no leader for 2.5 s; not applied\r\n".to_vec(),
                _ => outcome.as_bytes().to_vec(),
            })
        });
        let at = format!("{},{}", dying.address, other.address);
        let output = run(&["cli", "--at", &at, "incr", "hits"]);
        assert_eq!((stdout(&output), stderr(&output)), (printed, ""));
        let mut asked = other.received_commands();
        if !printed.contains("UNCERTAIN") {
            let last = asked.pop().expect("asked");
            assert_eq!(last, "RAFT.SESSION CLOSE 1024", "the session is closed");
        }
        assert_eq!(asked.last().expect("asked"), "RAFT.OUTCOME 1024 1");
    }
}

#[test]
fn cli_writes_without_a_session_where_there_are_none() {
    let redis = FakeServer::start(|words| {
        Some(match words[0].as_str() {
            "RAFT.SESSION" => b"-ERR unknown command 'RAFT.SESSION'\r\n".to_vec(),
            _ => b":1\r\n".to_vec(),
        })
    });
    succeeded(&run(&["cli", "--at", &redis.address, "incr", "hits"]), "1\n");
    assert_eq!(redis.received_commands(), ["RAFT.SESSION OPEN", "incr hits"]);
}

#[test]
fn cli_never_sends_a_command_again_whose_outcome_is_unknown() {
    let dying = FakeServer::start(opens);
    let other = FakeServer::start(|_| Some(b":1\r\n".to_vec()));
    let at = format!("{},{}", dying.address, other.address);
    let line = format!(
        "{}: the server closed the connection; it may or may not have been applied",
        dying.address
    );
    failed(&run(&["cli", "--at", &at, "raft.do", "1024", "1", "incr", "hits"]), 1, &line);
    assert_eq!(dying.received_commands(), ["RAFT.STATUS", "raft.do 1024 1 incr hits"]);
    assert_eq!(other.received_commands(), [""; 0]);
}

#[test]
fn cli_survives_what_is_no_redis_server() {
    for garbage in
        [&b"HTTP/1.1 400 Bad Request\r\n\r\n"[..], b"$9999999999\r\n", b"*-5\r\n", b"\r\n"]
    {
        let node = FakeServer::start(move |_| Some(garbage.to_vec()));
        let output = run(&["cli", "--at", &node.address, "ping"]);
        assert_eq!((code(&output), stdout(&output)), (1, ""), "{garbage:?}");
        assert!(stderr(&output).contains("the server sent "), "{}", stderr(&output));
    }
    let deep = FakeServer::start(|_| Some(b"*1\r\n".repeat(100_000)));
    assert_eq!(code(&run(&["cli", "--at", &deep.address, "ping"])), 1);
}
