//! A client that resends a refused pipeline never applies a write twice.

use std::io::{BufRead, BufReader, Write};

use config::Unavailable;
use servers::group::api::Outcome;

use crate::resp_server::{Open, open, pipeline};

const NO_LEADER: Outcome = Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 };

/// Decides from the codes of a pipeline's replies whether to send it again. All do so if the
/// connection ends early.
type Library = fn(&[String]) -> bool;

const REDIS_PY: Library = |codes| codes.iter().any(|code| code == "-LOADING");
const GO_REDIS: Library = |codes| ["-LOADING", "-CLUSTERDOWN", "-TRYAGAIN"].contains(&&*codes[0]);

/// Returns the first words of the replies, or `None` if the connection ends before the last.
fn send(server: &Open, lines: &str) -> Option<Vec<String>> {
    let mut stream = server.connect().stream;
    stream.write_all(&pipeline(lines)).unwrap();
    let replies = BufReader::new(stream).lines().map_while(Result::ok).take(lines.lines().count());
    let codes = Vec::from_iter(replies.map(|it| it.split(' ').next().unwrap().to_owned()));
    (codes.len() == lines.lines().count()).then_some(codes)
}

/// Runs a pipeline whose batch with this number is refused. Returns the last codes, and the counter.
fn run(
    lines: &str,
    (batch, refusal): (usize, Outcome),
    unavailable: Unavailable,
    resends: Library,
) -> (Vec<String>, String) {
    let server = open(|settings| settings.unavailable = unavailable);
    server.script.passes_before_outcomes.store(batch, std::sync::atomic::Ordering::SeqCst);
    server.script.outcomes.lock().unwrap().push_back(refusal);
    let codes = loop {
        if let Some(codes) = send(&server, lines).filter(|codes| !resends(codes)) {
            break codes;
        }
    };
    (codes, server.connect().text("incrby n 0").trim_end().to_owned())
}

#[test]
fn each_write_of_a_pipeline_takes_effect_as_often_as_its_last_reply_says() {
    // `WATCH` ends a batch, so there are three, each of which fits into one read of the socket.
    let batch = "incr n\nwatch a\nunwatch\n";
    let batches = |first: &str| format!("{first} n\nwatch a\nunwatch\n{batch}incr n");
    for lines in [batches("incr"), batches("exists")] {
        for refusal in [NO_LEADER, Outcome::Busy, Outcome::Stopped] {
            for unavailable in [Unavailable::Loading, Unavailable::ClusterDown] {
                for (number, library) in (0..3).flat_map(|it| [(it, REDIS_PY), (it, GO_REDIS)]) {
                    let (codes, count) =
                        run(&lines, (number, refusal.clone()), unavailable, library);
                    let replies = lines.lines().zip(&codes);
                    let applied =
                        replies.filter(|(line, code)| *line == "incr n" && code.starts_with(':'));
                    let case = format!("{refusal:?} for batch {number}, {unavailable}: {codes:?}");
                    assert_eq!(count, format!(":{}", applied.count()), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_pipeline_that_is_refused_as_a_whole_keeps_its_code_and_its_connection() {
    let server = open(|settings| settings.unavailable = Unavailable::Loading);
    let mut client = server.connect();
    assert_eq!(client.text("incr n"), ":1\r\n");
    server.script.outcomes.lock().unwrap().push_back(NO_LEADER);
    client.send(&pipeline("incr n\nincr n"));
    assert!(client.reply().starts_with(b"-LOADING ") && client.reply().starts_with(b"-LOADING "));
    assert_eq!(client.text("incr n"), ":2\r\n");
}

#[test]
fn a_read_beside_an_uncertain_write_invites_no_resend() {
    let uncertain = (0, Outcome::Uncertain { position: None });
    let (codes, _) = run("exists n\nincr n", uncertain, Unavailable::Loading, GO_REDIS);
    assert_eq!(codes, ["-ERR", "-UNCERTAIN"]);
}

#[test]
fn the_error_of_a_script_is_no_refusal() {
    let lines = "eval return({err='LOADING\\32x'}) 0\nwatch a\nincr n";
    assert_eq!(send(&open(|_| {}), lines).unwrap(), ["-LOADING", "+OK", ":1"]);
}

#[test]
fn the_refusal_of_a_part_never_closes_the_connection() {
    // After a pause, the node cannot know that these requests continue a pipeline with a write.
    let (codes, count) =
        run("incr n\nwatch a\nincr n", (0, NO_LEADER), Unavailable::Loading, |_| false);
    assert_eq!((&*codes.join(" "), &*count), ("-ERR -TRYAGAIN :1", ":1"));
}

#[test]
fn an_uncertain_pop_closes_the_connection_unless_a_resend_would_repeat_another_write() {
    let run = |lines, failing| {
        let server = open(|_| {});
        server.connect().text("rpush q 1");
        server.script.passes_before_outcomes.store(failing, std::sync::atomic::Ordering::SeqCst);
        server.script.outcomes.lock().unwrap().push_back(Outcome::Uncertain { position: None });
        let codes = send(&server, lines).map(|it| it.join(" "));
        (codes, server.script.batches.lock().unwrap().len())
    };
    for (lines, expected) in [
        ("blpop q 0", None),
        ("incr n\nblpop q 0", Some("-UNCERTAIN -UNCERTAIN")),
        ("incr n\nwatch a\nblpop q 0", Some(":1 +OK -UNCERTAIN")),
    ] {
        let (_, batches) = run(lines, usize::MAX);
        assert_eq!(run(lines, batches - 1).0.as_deref(), expected, "{lines}");
    }
}
