//! `RAFT.CHANGES`, on one node.

use std::net::TcpStream;

use redis_server::replies::{bulk_content, split_array};

use crate::resp_server::{Client, Open, open, pipeline};
use crate::waiting::{await_sleepers, next};

fn text(reply: &[u8]) -> String {
    let content =
        if reply.starts_with(b":") { &reply[1..] } else { bulk_content(reply).unwrap_or_default() };
    String::from_utf8_lossy(content).trim_end().to_owned()
}

/// Returns the cursor of a reply, and its changes as database, event and key.
fn read(reply: &[u8]) -> (String, String) {
    let both = split_array(reply).unwrap_or_else(|| panic!("{}", reply.escape_ascii()));
    let changes = split_array(both[1]).unwrap().into_iter().map(|change| {
        Vec::from_iter(split_array(change).unwrap()[2..].iter().map(|part| text(part)))
            .join(" ")
            .trim()
            .to_owned()
    });
    (text(both[0]), Vec::from_iter(changes).join(", "))
}

fn run(client: &mut Client<TcpStream>, line: &str) {
    client.send(&pipeline(&line.replace(';', "\n")));
    line.split(';').for_each(|_| drop(client.reply()));
}

fn with_feed(size: &str) -> (Open, Client<TcpStream>, String) {
    let server = open(|_| {});
    let mut client = server.connect();
    assert!(client.text("raft.changes $").contains("CONFIG SET changes-max-bytes"));
    assert_eq!(client.text(&format!("config set changes-max-bytes {size}")), "+OK\r\n");
    let (cursor, _) = read(&client.call("raft.changes $"));
    (server, client, cursor)
}

#[test]
fn it_has_every_change_of_all_databases_and_nothing_that_was_rolled_back() {
    let (_server, mut client, cursor) = with_feed("1mb");
    run(
        &mut client,
        "set a 1 ex 100; del none; rpush l 1; lpop l; move a 2; xadd x 1 f 1; xgroup create x g 0",
    );
    run(
        &mut client,
        "xreadgroup group g c streams x >; eval redis.call('del','x')string.rep('x',2^31-1) 0",
    );
    run(&mut client, "swapdb 2 3; flushall");
    let expected = "0 set a, 0 expire a, 0 rpush l, 0 lpop l, 0 del l, 0 move_from a, 2 move_to a, 0 xadd x, \
        0 xgroup-create x, 0 xgroup-createconsumer x, 0 xreadgroup x, 2 swapdb, 3 swapdb, 0 flushdb, 3 flushdb";
    assert_eq!(read(&client.call(&format!("raft.changes {cursor}"))).1, expected);
    assert_eq!(
        read(&client.call("raft.changes 0 match [^alx]")).1,
        "2 swapdb, 3 swapdb, 0 flushdb, 3 flushdb"
    );
}

#[test]
fn a_cursor_cuts_a_command_in_two_and_moves_on_where_nothing_matches() {
    let (_server, mut client, cursor) = with_feed("1kb");
    run(&mut client, "mset a 1 b 2 c 3");
    let (mut cursor, first) = read(&client.call(&format!("raft.changes {cursor} COUNT 2")));
    assert_eq!(
        [first, read(&client.call(&format!("raft.changes {cursor}"))).1],
        ["0 set a, 0 set b", "0 set c"]
    );
    let old = cursor.clone();
    for _ in 0..200 {
        run(&mut client, "incr n");
        cursor = read(&client.call(&format!("raft.changes {cursor} match rare"))).0;
    }
    assert!(client.text(&format!("raft.changes {old}")).starts_with("-COMPACTED "));
    run(&mut client, &format!("mset{}", " key 1".repeat(200)));
    assert!(client.text(&format!("raft.changes {cursor}")).starts_with("-COMPACTED "));
}

#[test]
fn a_cursor_from_before_a_pause_is_refused_and_so_are_wrong_arguments() {
    let (_server, mut client, cursor) = with_feed("1mb");
    run(&mut client, "config set changes-max-bytes 2mb; set a 1");
    assert_eq!(read(&client.call(&format!("raft.changes {cursor}"))).1, "0 set a");
    assert!(client.text(&format!("raft.changes {cursor}9")).starts_with("-TRYAGAIN "));
    run(&mut client, "config set changes-max-bytes 0; set a 2; config set changes-max-bytes 1mb");
    for (request, error) in [
        (&*format!("raft.changes {cursor}"), "-COMPACTED "),
        ("raft.changes 99999999999999-0 block 0", "-COMPACTED "),
        ("raft.changes yesterday", "-ERR invalid cursor"),
        ("raft.changes $ count 0", "-ERR COUNT"),
        ("raft.changes $ match", "-ERR syntax"),
        ("raft.changes $ block -1", "-ERR timeout"),
        ("config set changes-max-bytes 16", "at least 1kb"),
    ] {
        assert!(client.text(request).contains(error), "{request}");
    }
}

#[test]
fn a_reader_sleeps_until_a_change_matches_and_keeps_up_meanwhile() {
    let (server, mut client, cursor) = with_feed("1mb");
    assert_eq!(read(&client.call("raft.changes $ block 1")), (cursor.clone(), String::new()));
    let [mut matched, mut ended, mut refused] = [(); 3].map(|()| server.connect());
    let id = ended.text("client id");
    matched.send(&pipeline("raft.changes $ match k* block 0"));
    ended.send(&pipeline("raft.changes 0 block 0 match none"));
    refused.send(&pipeline("raft.changes $ block 0 match none"));
    await_sleepers(&server, 3);
    run(&mut client, "set other 1");
    run(&mut client, "set key 1");
    let (after, changes) = read(&matched.reply());
    assert_eq!(changes, "0 set key");
    run(&mut client, &format!("client unblock {}", id[1..].trim()));
    assert_eq!(read(&ended.reply()), (after, String::new()));
    run(&mut client, "config set changes-max-bytes 0");
    assert!(next(&mut refused).contains("is off"));
}

#[test]
fn keys_that_the_user_may_not_read_are_left_out() {
    let (_server, mut client, cursor) = with_feed("1mb");
    run(&mut client, "acl setuser ann on nopass +@read %R~own*; mset secret 1 own 1; auth ann x");
    assert_eq!(read(&client.call(&format!("raft.changes {cursor}"))).1, "0 set own");
}
