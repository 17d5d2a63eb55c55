//! Several databases, as clients see them.

use messages::Level;

use crate::resp_server::{Open, open, open_at, pipeline};

/// Sends requests at once over a new connection. Returns all lines of the replies, with spaces
/// between.
fn replies(server: &Open, requests: &str) -> String {
    let mut client = server.connect();
    client.send(&pipeline(&requests.replace(';', "\n")));
    let replies: Vec<u8> = requests.split(';').flat_map(|_| client.reply()).collect();
    String::from_utf8(replies).unwrap().trim_end().replace("\r\n", " ")
}

#[test]
fn each_database_has_keys_of_its_own() {
    let server = open(|_| {});
    let sent = "incr a; select 15; incr a; incr a; select 1; setex a 999 1; reset; incr a";
    assert_eq!(replies(&server, sent), ":1 +OK :1 :2 +OK +OK +RESET :2");
    assert_eq!(replies(&server, "select 15; flushdb; dbsize"), "+OK +OK :0");
    let info = replies(&server, "info keyspace");
    assert!(
        info.ends_with("db0:keys=1,expires=0,avg_ttl=0 db1:keys=1,expires=1,avg_ttl=0"),
        "{info}"
    );
    assert!(replies(&server, "flushall; info keyspace").ends_with("# Keyspace"));
}

#[test]
fn a_session_writes_to_the_selected_database() {
    let server = open(|_| {});
    let id = &replies(&server, "raft.session open")[1..];
    let sent = format!("select 2; raft.do {id} 1 incr a; exists a; select 0; exists a");
    assert_eq!(replies(&server, &sent), "+OK :1 :1 +OK :0");
}

#[test]
fn a_key_is_watched_in_its_database() {
    let server = open(|_| {});
    for (change, executed) in [
        ("set a 2", true),
        ("select 1; set a 2", false),
        ("select 1; move a 2", false),
        ("swapdb 0 1", false),
        ("swapdb 0 1; swapdb 0 1", false),
    ] {
        replies(&server, "flushall; multi; set a 1; select 1; set a 1; exec");
        let sent = format!("select 1; watch a; select 0; {change}; select 3; multi; exec");
        assert!(replies(&server, &sent).ends_with(if executed { "*0" } else { "*-1" }), "{change}");
    }
}

#[test]
fn a_transaction_selects_only_if_it_is_executed() {
    let server = open(|_| {});
    assert!(replies(&server, "set a 1; multi; select 1; exec; exists a").ends_with("+OK :0"));
    let sent = "watch a; set a 1; multi; select 1; exec; exists a";
    assert!(replies(&server, sent).ends_with("*-1 :1"));
}

#[test]
fn a_transaction_with_a_command_of_a_higher_level_has_no_effect() {
    let server = open_at(Level::TWELFTH, |_| {});
    let replied = replies(&server, "multi; set a 1; increx n; exec; exists a");
    assert!(replied.ends_with("not applied: run `raft upgrade` :0"), "{replied}");
}

#[test]
fn only_a_change_of_a_collection_fails_a_transaction_that_watches_it() {
    let server = open(|_| {});
    for (change, end) in
        [("sadd s 1", "*0"), ("srem s 3", "*0"), ("sadd s 2", "*-1"), ("spop s 2", "*-1")]
    {
        assert!(
            replies(&server, &format!("sadd s 1; watch s; {change}; multi; exec")).ends_with(end),
            "{change}"
        );
    }
}
