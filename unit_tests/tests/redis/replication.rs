//! The handshake of a Redis that wants to be a replica. `behavioral_tests/processes/moving` has the
//! links of real ones.

use crate::resp_server::{open, pipeline};

#[test]
fn the_copy_is_in_the_format_that_the_replica_or_the_operator_names() {
    for (handshake, magic) in [
        ("replconf capa eof capa psync2", "REDIS0010"),
        ("replconf capa eof capa rdb-channel-repl", "REDIS0012"),
        ("config set replica-target redis-6.2.14", "REDIS0009"),
        ("config set replica-target redis-8\nreplconf version 8.1.3", "REDIS0010"),
        ("replconf version 9.0.0", "VALKEY080"),
    ] {
        let server = open(|_| {});
        let mut client = server.connect();
        client.send(&pipeline(&format!("{handshake}\nreplconf rdb-only 1\nreplconf ack 0\nsync")));
        let expected = format!("{}$18\r\n{magic}", "+OK\r\n".repeat(handshake.lines().count() + 1));
        let all = client.rest();
        assert_eq!(String::from_utf8_lossy(&all[..all.len() - 9]), expected);
    }
}

#[test]
fn a_wrong_handshake_is_refused() {
    let server = open(|_| {});
    let mut client = server.connect();
    for (request, error) in [
        ("replconf listening-port 70000", "not an integer"),
        ("replconf ip-address a,port=1", "is not a host"),
        ("replconf rdb-filter-only functions", "Unrecognized REPLCONF option"),
        ("config set replica-target memcached-1", "expected redis-6.2 or later"),
        ("config set replica-drop-unsupported 1", "'yes' or 'no'"),
    ] {
        let reply = client.text(request);
        assert!(reply.starts_with("-ERR") && reply.contains(error), "{request}: {reply}");
    }
}
