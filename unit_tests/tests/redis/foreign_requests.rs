//! Input that clients of other protocols or of Redis send out of habit: foreign requests, other
//! databases, passwords.

use std::time::{Duration, Instant};

use config::Unavailable;
use servers::group::api::Outcome;

use crate::resp_server::{open, pipeline, request};

/// The starts of requests that a browser, or a server that connects to addresses given by
/// strangers, can be made to send.
const FOREIGN: [&[u8]; 34] = [
    b"POST / HTTP/1.1\r\n",
    b"post / http/1.1\n",
    b"  POST\r\n",
    b"\r\n\r\nPOST / HTTP/1.1\r\n",
    b"GET / HTTP/1.1\r\n",
    b"GET /?q=\" HTTP/1.1\r\n",
    b"GET /a b HTTP/1.0\r\n",
    b"GET http://localhost/ HTTP/1.1\r\n",
    b"HEAD / HTTP/1.1\r\n",
    b"PUT /a HTTP/1.1\r\n",
    b"PATCH /a HTTP/1.1\r\n",
    b"DELETE /a HTTP/1.1\r\n",
    b"OPTIONS * HTTP/1.1\r\n",
    b"TRACE / HTTP/1.1\r\n",
    b"CONNECT localhost:80 HTTP/1.1\r\n",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    b"SET /kept HTTP/1.1\r\n", // a web page may choose the method
    b"DEL /kept HTTP/1.1\r\n",
    b"Host: localhost\r\n",
    b"hOsT:localhost\r\n",
    b"X-It's: a \"header\r\n",
    b"Sec-WebSocket-Key: x\r\n",
    b"Content-Disposition: form-data; name=\"a\"\r\n",
    b"*1\r\n$4\r\nPost\r\n",
    b"*2\r\n$5\r\nhost:\r\n$1\r\na\r\n",
    b"EHLO localhost\r\n",
    b"USER anonymous\r\n",
    b"set kept 0 900 8\r\n",
    b"set kept 0 900 8 noreply\r\n",
    b"cas kept 0 900 8 1\r\n",
    b"ms kept 8\r\n",
    b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\n", // TLS
    b"\x00\x03\x00\x00\x21\x12\xa4\x42\n",             // STUN
    b"\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\n",     // ZMTP
];

#[test]
fn who_speaks_another_protocol_is_closed_before_anything_behind_it_is_executed() {
    let server = open(|_| {});
    for (number, begin) in FOREIGN.into_iter().enumerate() {
        let shown = begin.escape_ascii();
        let mut client = server.connect();
        client.call("set kept v");
        let behind = [begin, b"SET kept lost\r\nFLUSHALL\r\n", &pipeline("flushall")].concat();
        client.send(&behind);
        assert_eq!(client.rest(), b"", "{shown}");

        let mut client = server.connect();
        client.send(&[&b"APPEND kept w\r\n"[..], &pipeline("append kept x"), &behind].concat());
        assert_eq!(client.rest(), b":2\r\n:3\r\n", "what was whole before: {shown}");

        let mut client = server.connect();
        for byte in behind {
            if client.stream_is_closed_by(&[byte]) {
                break;
            }
        }
        assert_eq!(client.rest_or_reset(), b"", "byte by byte: {shown}");

        let mut client = server.connect();
        assert_eq!(client.text("get kept"), "$3\r\nvwx\r\n", "{shown}");
        let refused = format!("raft_refused_requests:{}\r\n", 3 * (number + 1));
        assert!(client.text("info raft").contains(&refused), "{shown}");
    }
}

#[test]
fn what_people_type_into_a_plain_connection_is_answered() {
    let server = open(|_| {});
    let mut client = server.connect();
    for (line, reply) in [
        ("set a HTTP/1.1", "+OK\r\n"),
        ("get a", "$8\r\nHTTP/1.1\r\n"),
        ("set /a \"HTTP/1.1\"", "+OK\r\n"),
        ("set post host:", "+OK\r\n"),
        ("get post", "$5\r\nhost:\r\n"),
        ("set user:1 post", "+OK\r\n"),
        ("mset a 1 b 2", "+OK\r\n"),
        ("set a 1 ex 900", "+OK\r\n"),
        ("set a 1 900", "-ERR syntax error\r\n"),
        ("delete a", "-ERR unknown command 'delete', with args beginning with: 'a' \r\n"),
        ("\u{444}", "-ERR unknown command '\u{444}', with args beginning with: \r\n"),
        ("\x1b[A", "-ERR unknown command '\x1b[A', with args beginning with: \r\n"),
    ] {
        client.send(format!("{line}\r\n").as_bytes());
        assert_eq!(String::from_utf8(client.reply()).expect("text"), reply, "{line:?}");
    }
    client.send(&request(&["set", "/a", "HTTP/1.1"]));
    assert_eq!(client.reply(), b"+OK\r\n", "a client of Redis may store what it likes");
}

const ELSEWHERE: &str = "-ERR DB index is out of range\r\n";

#[test]
fn what_is_meant_for_a_missing_database_is_refused_until_another_is_selected() {
    let server = open(|_| {});
    for refused in ["select 16", "select -1", "select x", "SELECT 4294967296"] {
        for back in ["select 0", "reset"] {
            let mut client = server.connect();
            client.call("set a 1");
            assert!(client.text(refused).starts_with("-ERR "), "{refused}");
            let behind = "set a 2\nget a\nping\nmulti\nflushall\nexec\nhello 3\nnosuch\nwatch a\n\
                          raft.session open\nraft.do 1 1 flushall\nreadonly\nauth default x";
            client.send(&pipeline(behind));
            for line in behind.lines() {
                assert_eq!(String::from_utf8_lossy(&client.reply()), ELSEWHERE, "{line}");
            }
            assert!(client.text(back).starts_with('+'), "{back}");
            assert_eq!(client.text("get a"), "$1\r\n1\r\n");
        }
    }
    let mut client = server.connect();
    client.send(&pipeline("select 16\nflushall\nquit\nflushall"));
    assert_eq!(String::from_utf8_lossy(&client.rest()), format!("{ELSEWHERE}{ELSEWHERE}+OK\r\n"));
    assert_eq!(server.connect().text("get a"), "$1\r\n1\r\n");
}

#[test]
fn a_missing_database_may_be_asked_for_within_a_transaction() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline("multi\nset a 1\nselect 16\nset a 2\nselect 0\nappend a 3\nexec\nget a"));
    let replies: Vec<_> = (0..8).map(|_| client.reply()).collect();
    let executed = format!("*5\r\n+OK\r\n{ELSEWHERE}{ELSEWHERE}+OK\r\n:2\r\n");
    assert_eq!(String::from_utf8_lossy(&replies[6]), executed);
    assert_eq!(replies[7], b"$2\r\n13\r\n");

    client
        .send(&pipeline("multi\nselect 16\ndiscard\nget a\nmulti\nselect 16\nget a\nexec\nget a"));
    let replies: Vec<_> = (0..9).map(|_| client.reply()).collect();
    assert_eq!(replies[3], b"$2\r\n13\r\n", "nothing was selected");
    let executed = format!("*2\r\n{ELSEWHERE}{ELSEWHERE}");
    assert_eq!(String::from_utf8_lossy(&replies[7]), executed);
    assert_eq!(String::from_utf8_lossy(&replies[8]), ELSEWHERE);
}

#[test]
fn the_word_for_no_leader_is_chosen() {
    let server = open(|settings| settings.unavailable = Unavailable::Loading);
    let mut client = server.connect();
    for (outcome, told) in [
        (Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 }, "no leader for 2.5 s"),
        (Outcome::Stopped, "node is stopping"),
    ] {
        server.script.outcomes.lock().unwrap().push_back(outcome);
        let reply = client.text("get a");
        let promise = "; not applied, safe to repeat";
        assert!(reply.starts_with(&format!("-LOADING {told}{promise}")), "{reply}");
    }
}

/// The first request of a connection waits as long as usual. So does its first request in each
/// later period without a leader.
#[test]
fn who_waited_for_a_leader_in_vain_is_answered_soon_while_there_is_none() {
    let server = open(|_| {});
    let mut client = server.connect();
    let no_leader = || Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 };
    let refused = |reply: String| reply.starts_with("-CLUSTERDOWN no leader for ");
    server.set_led(false);
    server.script.outcomes.lock().unwrap().push_back(no_leader());
    assert!(refused(client.text("incr a")));
    assert_eq!(server.batches().len(), 1);
    let begin = Instant::now();
    assert!(refused(client.text("incr a")));
    assert!(begin.elapsed() < Duration::from_secs(2), "{:?}", begin.elapsed());
    assert_eq!(server.batches().len(), 1, "the server was not asked");
    assert_eq!(server.connect().text("incr a"), ":1\r\n", "another connection's first is");
    server.set_led(true);
    assert_eq!(client.text("incr a"), ":2\r\n");
    server.set_led(false);
    assert_eq!(client.text("incr a"), ":3\r\n", "the first of a new time without one");
}
