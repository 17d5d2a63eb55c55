//! Requests that the store defers are submitted again, and no others.

use std::time::Duration;

use servers::group::api::Outcome;

use crate::resp_server::{open, pipeline, request};
use crate::waiting::{await_sleepers, next};

const SPENT: &str = "ERR the requests before it in this pipeline have replies of more than 17 MiB; \
    not applied, safe to repeat";
const BEHIND: &str =
    "OOM command not allowed until more keys are evicted; not applied, safe to repeat";

#[test]
fn a_script_runs_once_whatever_error_it_returns() {
    let script = "redis.call('incr', 'runs') return {err = ARGV[1]}";
    let library = "#!lua name=l\nredis.register_function('f', function(_, words) \
        redis.call('incr', 'runs') return {err = words[1]} end)";
    let errors = [
        SPENT.to_owned(),
        BEHIND.to_owned(),
        format!("EXECABORT Transaction discarded because of: {BEHIND}"),
        format!("{SPENT}\r\n\x01"),
        format!("{BEHIND}\r\n\x02"),
    ];
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&request(&["function", "load", library]));
    client.reply();
    let session = client.text("raft.session open");
    for (number, error) in (1..).zip(&errors) {
        let (eval, number) = (["eval", script, "0", error], format!("{number}"));
        let returned = format!("-{}\r\n", error.replace("\r\n", "  "));
        let in_session = [&["raft.do", session[1..].trim_end(), &number], &eval[..]].concat();
        let requests = [
            (request(&eval), 1),
            (request(&["fcall", "f", "0", error]), 1),
            ([pipeline("set a 1"), request(&eval)].concat(), 2),
            ([pipeline("multi"), request(&eval), pipeline("exec")].concat(), 3),
            (request(&in_session), 1),
        ];
        for (bytes, count) in requests {
            client.send(&bytes);
            let last = (0..count).map(|_| client.reply()).last().expect("a reply");
            assert!(last.ends_with(returned.as_bytes()), "{}", last.escape_ascii());
            assert_eq!(client.text("getdel runs"), "$1\r\n1\r\n", "{error}");
        }
    }
}

#[test]
fn an_error_that_quotes_a_deferral_is_final() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&request(&["hexpire", "h", "1", BEHIND, "fields", "1", "a"]));
    assert_eq!(next(&mut client), format!("-ERR unknown argument: {BEHIND}"));
}

/// Sends requests behind reads that use up a batch's limit of replies. Returns their replies.
fn behind_large_replies(lines: &str) -> Vec<String> {
    let server = open(|_| {});
    let mut client = server.connect();
    assert_eq!(client.text("config set maxmemory 32mb"), "+OK\r\n");
    client.call("setrange large 9000000 x");
    let id = client.text("raft.session open");
    let is_in_session = lines.starts_with("raft.do");
    let large = |number| match is_in_session {
        true => format!("raft.do ID {number} getex large\n"),
        false => "getex large\n".to_owned(),
    };
    client.send(&pipeline(&(large(1) + &large(2) + lines).replace("ID", id[1..].trim_end())));
    assert!(client.reply().len() > 9_000_000 && client.reply().len() > 9_000_000);
    let replies = lines.lines().map(|_| next(&mut client)).collect();
    assert_eq!(client.text("ping"), "+PONG\r\n");
    replies
}

#[test]
fn deferred_requests_are_applied_once_and_in_order() {
    let lines =
        "incr n \n eval return(redis.call('incr','n')) 0 \n multi \n incr n \n exec \n get n";
    assert_eq!(behind_large_replies(lines), [":1", ":2", "+OK", "+QUEUED", "*1 :3", "$1 3"]);
}

#[test]
fn a_deferred_script_is_submitted_again() {
    assert_eq!(behind_large_replies("eval return(7) 0"), [":7"]);
}

#[test]
fn a_session_keeps_a_deferral_as_the_outcome() {
    let replies = behind_large_replies("raft.do ID 3 incr n \n raft.outcome ID 3 \n get n");
    assert_eq!(replies, [format!("-{SPENT}"), format!("*2 +applied -{SPENT}"), "$-1".to_owned()]);
}

#[test]
fn a_write_that_is_deferred_as_a_whole_is_submitted_again() {
    let errors = [("\x01", SPENT), ("\x02", BEHIND)];
    let server = open(|_| {});
    let mut client = server.connect();
    for (count, (mark, error)) in (1..).zip(errors) {
        let replies = vec![format!("-{error}\r\n{mark}").into()];
        server.script.outcomes.lock().unwrap().push_back(Outcome::Done { replies, position: None });
        assert_eq!(client.text("incr n"), format!(":{count}\r\n"));
    }
}

#[test]
fn a_blocking_command_waits_also_behind_reads_that_a_write_has_overtaken() {
    let server = open(|_| {});
    let mut client = server.connect();
    let replies = [format!("-{SPENT}\r\n\x01"), "+OK\r\n".to_owned(), "*-1\r\n".to_owned()];
    let replies = replies.map(Into::into).to_vec();
    server.script.outcomes.lock().unwrap().push_back(Outcome::Done { replies, position: None });
    client.send(&pipeline("get large \n set a 1 \n blpop q 0"));
    assert_eq!([(); 2].map(|()| next(&mut client)), [format!("-{SPENT}"), "+OK".to_owned()]);
    await_sleepers(&server, 1);
    server.connect().call("rpush q job");
    assert_eq!(next(&mut client), "*2 $1 q $3 job");
}

#[test]
fn a_write_behind_too_much_work_is_submitted_again_within_its_first_timeout() {
    let deferred =
        || Outcome::Done { replies: vec![b"-TRYAGAIN\r\n\x03"[..].into()], position: None };
    let server = open(|_| {});
    server.script.outcomes.lock().unwrap().extend([deferred(), deferred()]);
    assert_eq!(server.connect().text("incr n"), ":1\r\n");
    let arrivals = Vec::from_iter(server.batches().iter().map(|batch| batch.arrived));
    assert_eq!(arrivals, [arrivals[0]; 3]);

    let server = open(|settings| settings.client_timeout = Duration::ZERO);
    server.script.outcomes.lock().unwrap().push_back(deferred());
    assert!(server.connect().text("incr n").starts_with("-TRYAGAIN too many writes wait"));
    assert_eq!(server.batches().len(), 1);
}
