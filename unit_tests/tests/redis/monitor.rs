//! `MONITOR`.

use crate::resp_server::{open, pipeline, request};
use crate::waiting::next;

#[test]
fn it_shows_each_request_in_its_order_and_no_password() {
    let server = open(|_| {});
    let [mut monitor, mut client] = [(); 2].map(|()| server.connect());
    assert_eq!(monitor.text("monitor"), "+OK\r\n");
    client.send(&request(&[&b"set"[..], b"a b", b"\"\r\n\xff"]));
    client.send(&pipeline(
        "auth secret \n hello 3 auth default secret \n acl setuser ann >secret \n atuh secret
         config get save \n select 2 \n multi \n incr n \n exec \n blpop q 0",
    ));
    let address = client.stream.local_addr().expect("connected");
    for (database, words) in [
        (0, r#""set" "a b" "\"\r\n\xff""#),
        (0, r#""auth" "(redacted)""#),
        (0, r#""hello" "(redacted)" "(redacted)" "(redacted)" "(redacted)""#),
        (2, r#""select" "2""#),
        (2, r#""multi""#),
        (2, r#""incr" "n""#),
        (2, r#""exec""#),
        (2, r#""blpop" "q" "0""#),
    ] {
        let line = next(&mut monitor);
        let (time, rest) = line.split_once(' ').expect("a time");
        assert!(time[1..].parse::<f64>().is_ok_and(|time| time > 1e9), "{line}");
        assert_eq!(rest, format!("[{database} {address}] {words}"));
    }
    monitor.send(&pipeline("reset"));
    while next(&mut monitor) != "+RESET" {}
    monitor.send(&pipeline("ping"));
    assert_eq!(
        std::iter::repeat_with(|| next(&mut monitor))
            .find(|line| !line.ends_with("\"reset\""))
            .unwrap(),
        "+PONG"
    );
}

#[test]
fn a_monitor_that_never_reads_is_closed() {
    let server = open(|_| {});
    let [mut deaf, mut client] = [(); 2].map(|()| server.connect());
    deaf.call("monitor");
    assert!(client.text("client list").contains(" flags=O "));
    for _ in 0..60 {
        client.send(&request(&["echo", &"x".repeat(1_000_000)]));
        client.reply();
    }
    assert!(!client.text("client list").contains(" flags=O "));
}

#[test]
fn it_shows_the_calls_of_scripts_and_the_end_of_an_aborted_transaction() {
    let server = open(|_| {});
    let [mut monitor, mut client] = [(); 2].map(|()| server.connect());
    monitor.call("monitor");
    client.send(&pipeline(
        "eval redis.call('select',3);return(redis.call('incr','n')) 0 \n ping
         eval_ro return(redis.call('strlen','n')) 0 \n multi \n nonsense \n exec",
    ));
    assert_eq!([(); 3].map(|()| next(&mut client)), [":1", "+PONG", ":0"]);
    let lines = r#"] "eval"|lua] "select"|[3 lua] "incr" "n"|"ping"|"eval_ro"|[0 lua] "strlen"|"multi"|"exec""#;
    for part in lines.split('|') {
        assert!(next(&mut monitor).contains(part), "{part}");
    }
}
