//! Transactions typed at `raft cli`: the commands from `MULTI` to `EXEC` are sent unchanged, and
//! the outcome is reported even if the connection is lost.

use std::io::Write;
use std::process::Stdio;

use testbed::fake::FakeServer;

use crate::common::raft;

/// Runs `raft cli` with these lines as its input. Returns its stdout and stderr.
fn typed(at: &str, lines: &str) -> (String, String) {
    let mut command = raft();
    command.args(["cli", "--at", at]).stdin(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    child.stdin.take().expect("a pipe").write_all(lines.as_bytes()).expect("written");
    let output = child.wait_with_output().expect("it ends");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("text");
    (text(output.stdout), text(output.stderr))
}

/// Starts a server that replies as a node does to a transaction. It closes the connection on
/// commands that begin with `dies_at`.
fn queues(dies_at: &'static str) -> FakeServer {
    FakeServer::start(move |words| {
        Some(match words[0].as_str() {
            word if word == dies_at => return None,
            "RAFT.SESSION" => b":1024\r\n".to_vec(),
            "RAFT.DO" | "multi" | "DISCARD" => b"+OK\r\n".to_vec(),
            "exec" => b"*2\r\n+OK\r\n:2\r\n".to_vec(),
            _ => b"+QUEUED\r\n".to_vec(),
        })
    })
}

#[test]
fn what_is_typed_between_multi_and_exec_is_queued_as_it_is() {
    let node = queues("nothing");
    let lines = "set a 0\nmulti\nset a 1\nincr a\nexec\nset b 2\nmulti\nset c 3\n";
    let (printed, complaints) = typed(&node.address, lines);
    assert_eq!((printed.matches("QUEUED").count(), &*complaints), (3, ""));
    let asked = [
        "RAFT.SESSION OPEN",
        "RAFT.DO 1024 1 set a 0",
        "multi",
        "set a 1",
        "incr a",
        "exec",
        "RAFT.DO 1024 2 set b 2",
        "multi",
        "set c 3",
        "DISCARD",
        "RAFT.SESSION CLOSE 1024",
    ];
    assert_eq!(node.received_commands(), asked);
}

/// Only a lost reply to `EXEC` leaves it open whether the transaction was applied.
#[test]
fn what_became_of_a_transaction_whose_connection_was_lost_is_said() {
    let lines = "multi\nset a 1\nincr a\nexec\nset b 2\n";
    let gone = "EXECABORT the connection was lost during the transaction; not applied\n";
    for (dies_at, refused) in [("set", 3), ("incr", 2), ("exec", 0)] {
        let (dying, other) = (queues(dies_at), queues("nothing"));
        let (printed, complaints) = typed(&format!("{},{}", dying.address, other.address), lines);
        assert_eq!(printed.matches(gone).count(), refused, "{dies_at}: {printed}");
        let text = "the server closed the connection; it may or may not have been applied";
        let unsure = format!("raft: {}: {text}\n", dying.address);
        assert_eq!(complaints, if refused == 0 { unsure } else { String::new() }, "{dies_at}");
        let mut asked = [dying.received_commands(), other.received_commands()].concat();
        asked.retain(|command| command != "RAFT.STATUS"); // the check of each address's cluster
        let (once, next) = asked.split_at(asked.len() - 3);
        assert_eq!(once, &["multi", "set a 1", "incr a", "exec"][..once.len()], "{dies_at}");
        let expected = ["RAFT.SESSION OPEN", "RAFT.DO 1024 1 set b 2", "RAFT.SESSION CLOSE 1024"];
        assert_eq!(next, expected, "{dies_at}");
    }
}
