//! The Redis server as its clients see it: order, batches, the promises of error messages, limits.

use std::io::{Read, Write};
use std::time::{Duration, Instant};

use messages::LogPosition;
use servers::group::api::{Outcome, Snapshot, SnapshotError};
use states::Time;

use crate::resp_server::{Open, clock, open, pipeline, request};

/// The replies to a pipeline, with `|` for each end of a line.
fn replies(
    client: &mut crate::resp_server::Client<std::net::TcpStream>,
    lines: &str,
) -> Vec<String> {
    let count = lines.lines().filter(|line| !line.trim().is_empty()).count();
    client.send(&pipeline(lines));
    let reply = |_| String::from_utf8(client.reply()).expect("text").replace("\r\n", "|");
    (0..count).map(reply).collect()
}

#[test]
fn a_pipeline_is_answered_in_order_whatever_its_commands_are() {
    let server = open(|_| {});
    let mut client = server.connect();
    let lines = "set a 1
        ping
        get a
        incr a
        echo x
        get a
        nosuch
        get
        mget a b
        readonly
        get a
        hello 3
        get b
        mget a b
        readwrite
        select 0
        del a
        get a";
    let mut got = replies(&mut client, lines);
    assert!(got[11].starts_with("%7|$6|server|$5|redis|"), "{}", got[11]);
    got.remove(11);
    let expected = [
        "+OK|",
        "+PONG|",
        "$1|1|",
        ":2|",
        "$1|x|",
        "$1|2|",
        "-ERR unknown command 'nosuch', with args beginning with: |",
        "-ERR wrong number of arguments for 'get' command|",
        "*2|$1|2|$-1|",
        "+OK|",
        "$1|2|",
        "_|",
        "*2|$1|2|_|",
        "+OK|",
        "+OK|",
        ":1|",
        "_|",
    ];
    assert_eq!(got, expected);
}

#[test]
fn a_pipeline_is_one_batch() {
    let server = open(|_| {});
    let mut client = server.connect();
    let lines = "set k v\nget k\nping\n".repeat(16);
    replies(&mut client, &lines);
    let batches = server.batches();
    assert_eq!(batches.len(), 1, "{batches:?}");
    assert_eq!((batches[0].commands, batches[0].queries), (16, 16));
    replies(&mut client, "ping\nping");
    assert_eq!(server.batches().len(), 1, "what the connection answers itself is no batch");
}

/// Waits until a connection has read ahead, which nothing reports. Each reply to a later connection
/// shows that the earlier ones have had a turn.
fn await_read_ahead(server: &Open) {
    for _ in 0..50 {
        server.connect().call("ping");
    }
}

/// Sends all of `bytes` while the first batch is held back, so that they are all there when it
/// finishes.
fn send_held(server: &Open, bytes: &[u8], count: usize) {
    let mut client = server.connect();
    client.send(&pipeline("get hold"));
    server.await_batches(1);
    client.send(bytes);
    await_read_ahead(server);
    server.script.hold.add_permits(1);
    for _ in 0..=count {
        client.reply();
    }
}

#[test]
fn a_batch_has_at_most_1024_requests() {
    let server = open(|_| {});
    send_held(&server, &pipeline("set k v").repeat(2500), 2500);
    let sizes: Vec<usize> = server.batches().iter().map(|batch| batch.commands).collect();
    assert_eq!(sizes, [0, 1024, 1024, 452]);
}

#[test]
fn a_batch_of_several_has_at_most_256_kib() {
    let server = open(|_| {});
    let large = |size| request(&["set", "k", &"x".repeat(size)]);
    let sizes = [100 << 10, 100 << 10, 100 << 10, 700 << 10, 10];
    let bytes: Vec<u8> = sizes.iter().flat_map(|&size| large(size)).collect();
    send_held(&server, &bytes, sizes.len());
    let seen: Vec<_> = server.batches()[1..].iter().map(|b| (b.commands, b.bytes >> 10)).collect();
    assert_eq!(seen, [(2, 200), (1, 100), (1, 700), (1, 0)]);
}

#[test]
fn stale_reads_need_readonly_and_no_write_beside_them() {
    let server = open(|_| {});
    let mut client = server.connect();
    let lines = "get a
        readonly
        get a
        readwrite
        get a
        readonly";
    replies(&mut client, lines);
    replies(&mut client, "get a\nset a 1");
    replies(&mut client, "get a");
    replies(&mut server.connect(), "get a");
    let stale: Vec<bool> = server.batches().iter().map(|batch| batch.stale).collect();
    assert_eq!(stale, [false, true, false, false, true, false]);
}

#[test]
fn clients_bound_how_old_reads_may_be() {
    let server = open(|_| {});
    let mut client = server.connect();
    assert_eq!(replies(&mut client, "raft.staleness 100\nget a\nreadwrite\nget a")[0], "+OK|");
    for wrong in ["0", "-1", "86400001", "1.5", "soon"] {
        let reply = replies(&mut client, &format!("raft.staleness {wrong}"));
        assert_eq!(reply, ["-ERR staleness is in milliseconds, from 1 to 86400000|"], "{wrong}");
    }
    let stale: Vec<bool> = server.batches().iter().map(|batch| batch.stale).collect();
    assert_eq!(stale, [true, false]);
}

#[test]
fn errors_promise_what_the_outcome_is() {
    let server = open(|_| {});
    let mut client = server.connect();
    let lines = "incr a
        ping
        get a";
    let no_leader = "-CLUSTERDOWN no leader for 2.5 s; not applied, safe to repeat; \
                     nodes heard: 1 of 3|";
    let busy = "-TRYAGAIN too many writes wait; not applied, safe to repeat|";
    let stopped = "-CLUSTERDOWN node is stopping; not applied, safe to repeat|";
    let known = "-UNCERTAIN INCR at 5@3 may or may not be applied; read the key before repeating|";
    let unknown = "-UNCERTAIN INCR may or may not be applied; read the key before repeating|";
    let unread = "-ERR not read, safe to repeat; \
                  the writes sent with it may or may not be applied|";
    let position = Some(LogPosition::new(5, 3));
    for (outcome, write, read) in [
        (Outcome::NoLeader { waited: 2_500_000, heard: 1, members: 3 }, no_leader, no_leader),
        (Outcome::Busy, busy, busy),
        (Outcome::Stopped, stopped, stopped),
        (Outcome::Uncertain { position }, known, unread),
        (Outcome::Uncertain { position: None }, unknown, unread),
        (Outcome::Done { replies: Vec::new(), position }, known, unread),
    ] {
        server.script.outcomes.lock().unwrap().push_back(outcome);
        assert_eq!(replies(&mut client, lines), [write, "+PONG|", read]);
    }
    assert_eq!(replies(&mut client, lines), [":1|", "+PONG|", "$1|1|"], "still open, none applied");
}

#[test]
fn the_time_behind_an_earlier_batch_counts_only_if_that_was_not_served() {
    for refusal in [None, Some(Outcome::Busy)] {
        let (server, is_refused) = (open(|_| {}), refusal.is_some());
        let mut client = server.connect();
        // If the first reply were a refusal, the connection would close.
        client.send(&pipeline("ping\nget hold"));
        server.await_batches(1);
        client.send(&pipeline("get a"));
        let wait = Duration::from_millis(200);
        // The test measures time itself, so it must sleep.
        std::thread::sleep(wait);
        server.script.outcomes.lock().unwrap().extend(refusal);
        let released = clock();
        server.script.hold.add_permits(1);
        (0..3).for_each(|_| drop(client.reply()));
        assert_eq!(server.batches()[1].arrived < released, is_refused);
    }
}

#[test]
fn a_request_arrives_when_it_is_whole() {
    let server = open(|_| {});
    let mut client = server.connect();
    let bytes = pipeline("set a 1");
    client.send(&bytes[..bytes.len() - 3]);
    std::thread::sleep(Duration::from_millis(100));
    let before = crate::resp_server::clock();
    client.send(&bytes[bytes.len() - 3..]);
    client.reply();
    assert!(server.batches()[0].arrived >= before, "a slow sender must not lose its time-out");
}

#[test]
fn the_last_requests_of_a_client_that_sends_no_more_are_answered() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline("get hold"));
    server.await_batches(1);
    client.send(&pipeline("set a 1\nget a"));
    client.stream.shutdown(std::net::Shutdown::Write).expect("shut down");
    await_read_ahead(&server);
    server.script.hold.add_permits(1);
    assert_eq!(client.rest(), b"$-1\r\n+OK\r\n$1\r\n1\r\n");
}

/// 20 MB of requests and 200 MB of replies, more than the kernel's buffers can hold.
#[test]
fn a_pipeline_may_be_sent_to_its_end_before_the_first_reply_is_read() {
    let server = open(|_| {});
    let mut client = server.connect();
    let (key, value) = ("k".repeat(1000), "x".repeat(10_000));
    client.call(&format!("set {key} {value}"));
    client.send(&pipeline(&format!("get {key}")).repeat(20_000));
    for _ in 0..20_000 {
        assert_eq!(client.reply().len(), 10_000 + 10);
    }
}

#[test]
fn a_value_that_looks_like_a_reply_is_left_alone_in_resp3() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&request(&["set", "a", "x\r\n$-1\r\n*-1\r\n"]));
    client.reply();
    client.call("hello 3");
    assert_eq!(
        client.call("mget a b a"),
        b"*3\r\n$13\r\nx\r\n$-1\r\n*-1\r\n\r\n_\r\n$13\r\nx\r\n$-1\r\n*-1\r\n\r\n"
    );
}

#[test]
fn a_client_that_never_reads_is_closed() {
    let server = open(|settings| settings.write_stall_timeout = Duration::from_millis(200));
    let mut client = server.connect();
    client.call(&format!("set a {}", "x".repeat(500_000)));
    client.send(&pipeline("get a").repeat(100));
    let mut other = server.connect();
    let begin = Instant::now();
    while other.text("info clients").contains("connected_clients:2\r\n") {
        assert!(begin.elapsed() < Duration::from_secs(20), "it is still there");
    }
    assert!(begin.elapsed() >= Duration::from_millis(150), "it was given time to read");
}

#[test]
fn an_idle_client_stays() {
    let server = open(|settings| settings.write_stall_timeout = Duration::from_millis(20));
    let mut client = server.connect();
    client.call("ping");
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(client.call("ping"), b"+PONG\r\n");
}

#[test]
fn one_client_too_many_is_told_so() {
    let server = open(|settings| settings.max_clients = 2);
    let mut first = server.connect();
    first.call("ping");
    let mut second = server.connect();
    second.call("ping");
    assert_eq!(server.connect().rest(), b"-ERR max number of clients reached\r\n");
    drop(second);
    let begin = Instant::now();
    loop {
        let mut third = server.connect();
        third.send(&pipeline("quit"));
        if third.rest_or_reset() == b"+OK\r\n" {
            break;
        }
        assert!(begin.elapsed() < Duration::from_secs(20), "the place is not free again");
    }
}

#[test]
fn requests_over_the_limit_are_refused_after_the_replies_before_them() {
    let server = open(|settings| settings.max_request = 1 << 20);
    let [long, big] = ["invalid bulk length", "too big request"]
        .map(|it| format!("{it}: it exceeds the limit of a request (client.max_request): 1.0 MiB"));
    for (bytes, error) in [
        (&b"*2\r\n$3\r\nget\r\n$1048577\r\n"[..], &long[..]),
        (b"*2\r\n$3\r\nget\r\n$4294967296\r\n", "invalid bulk length"),
        (b"*4194305\r\n", "invalid multibulk length"),
        (&b"*1\r\n".repeat(200_000), "expected '$', got '*'"),
        (&vec![b'x'; 1 << 20], "too big inline request"),
        (&[&b"*2\r\n$1000000\r\n"[..], &[b'x'; 1_000_002], b"$1000000\r\n"].concat(), &big),
    ] {
        let mut client = server.connect();
        client.send(&pipeline("set a 1\nping"));
        client.send(bytes);
        let expected = format!("+OK\r\n+PONG\r\n-ERR Protocol error: {error}\r\n");
        assert_eq!(String::from_utf8_lossy(&client.rest()), expected);
    }
    let refused = server.connect().text("info raft");
    assert!(refused.contains("raft_refused_requests:6\r\n"), "{refused}");
}

#[test]
fn an_applications_own_backend_gets_requests_up_to_its_setting() {
    let server = open(|settings| settings.max_request = 18 << 20);
    let mut client = server.connect();
    client.send(&request(&["set", "k", &"x".repeat(17 << 20)]));
    assert_eq!(client.reply(), b"+OK\r\n");
}

#[test]
fn garbage_of_any_kind_is_survived() {
    let server = open(|_| {});
    let mut random = crate::resp_server::Random(5);
    for _ in 0..200 {
        let mut client = server.connect();
        let letters = b"*$0123456789\r\n\r\n\"' abAZ\0\xff-:%~_";
        let length = 1 + random.below(3000);
        let bytes: Vec<u8> = (0..length).map(|_| letters[random.below(letters.len())]).collect();
        // The server may already have closed the connection.
        let _ = client.stream.write_all(&bytes);
        let _ = client.stream.shutdown(std::net::Shutdown::Write);
        let _ = client.stream.read_to_end(&mut Vec::new());
    }
    assert_eq!(server.connect().call("ping"), b"+PONG\r\n");
}

#[test]
fn clients_libraries_find_what_they_look_for() {
    let server = open(|_| {});
    let mut client = server.connect();
    for (words, reply) in [
        ("client setinfo LIB-NAME redis-py", "+OK\r\n"),
        ("client setinfo lib-ver 8.1.0", "+OK\r\n"),
        ("client setinfo lib-os x", "-ERR Unrecognized option 'lib-os'\r\n"),
        (
            "client maint_notifications on",
            "-ERR unknown subcommand 'maint_notifications'. Try CLIENT HELP.\r\n",
        ),
        ("config get appendonly", "*2\r\n$10\r\nappendonly\r\n$3\r\nyes\r\n"),
        ("select 16", "-ERR DB index is out of range\r\n"),
        ("reset", "+RESET\r\n"),
    ] {
        assert_eq!(client.text(words), reply, "{words}");
    }
    assert!(client.text("command count").starts_with(':'));
    assert!(client.text("client id").starts_with(':'));
    let time = client.text("time");
    assert!(time.starts_with("*2\r\n$10\r\n"), "{time}");
}

#[test]
fn a_connection_knows_where_its_last_write_stands() {
    let server = open(|_| {});
    let mut client = server.connect();
    assert_eq!(client.text("raft.position"), "$-1\r\n");
    assert_eq!(client.text("incr hits"), ":1\r\n");
    assert_eq!(client.text("raft.position"), "$3\r\n5@3\r\n");
    assert_eq!(server.connect().text("raft.position"), "$-1\r\n");
}

#[test]
fn the_log_is_shown_within_limits() {
    let server = open(|_| {});
    let mut client = server.connect();
    assert_eq!(client.text("raft.log 2"), "*2\r\n$3\r\n5@3\r\n$3\r\n6@3\r\n");
    assert_eq!(client.text("raft.log 1"), "*1\r\n$3\r\n6@3\r\n");
    let refused = "-ERR value is out of range, must be 1 to 1000\r\n";
    for count in ["0", "1001", "-1", "many"] {
        assert_eq!(client.text(&format!("raft.log {count}")), refused);
    }
}

#[test]
fn info_says_what_is_so() {
    let server = open(|_| {});
    let mut client = server.connect();
    let all = client.text("info");
    let address = format!("raft_leader_address:127.0.0.1:{}", server.port);
    for line in [
        "# Server",
        "redis_version:7.4.7",
        "redis_mode:standalone",
        "arch_bits:64",
        "loading:0",
        "uptime_in_days:0",
        "maxmemory_policy:noeviction",
        "maxmemory_human:0B",
        "total_connections_received:1",
        "role:master",
        "cluster_enabled:0",
        "connected_clients:1",
        "# Raft",
        "raft_node:1",
        "raft_role:leader",
        "raft_term:3",
        "raft_leader:1",
        &address,
        "raft_commit_index:5",
        "raft_applied_index:4",
        "raft_last_index:6",
        "raft_log_bytes:88",
        "raft_log_entries:4",
        "raft_log_since_snapshot:1",
        "raft_sessions:3",
        "raft_session_bytes:30",
        "raft_waiting_bytes:5",
        "raft_uncommitted_bytes:6",
        "raft_in_flight_bytes:7",
        "raft_reply_bytes:0",
        "raft_members:3",
        "raft_waiting_clients:0",
        "raft_refused_frames:4",
        "raft_refused_requests:0",
        "raft_survives:0",
        "raft_troubles:1",
        "raft_trouble0:silent: node 2 has been silent for 3 s",
    ] {
        assert!(all.lines().any(|given| given == line), "no line {line} in {all}");
    }
    assert!(all.contains("raft_version:"));
    assert!(
        client.text("info everything").contains("cmdstat_info:") && !all.contains("Commandstats")
    );
    let one = client.text("info PERSISTENCE");
    assert!(one.contains("# Persistence\r\nloading:0\r\n") && one.matches('#').count() == 1);
    assert_eq!(client.text("info nosuch"), "$0\r\n\r\n");
}

/// An error that certainly had no effect begins with the word that promises this.
#[test]
fn a_snapshot_that_is_wanted_is_told_or_why_there_is_none() {
    let server = open(|_| {});
    let mut client = server.connect();
    let told = "*3\r\n$3\r\n3@2\r\n:4000\r\n$1\r\n1\r\n";
    assert_eq!(client.text("RAFT.SNAPSHOT"), told);
    client.send(&pipeline("multi\nset a 1\nraft.snapshot\nexec"));
    let replies = [client.reply(), client.reply(), client.reply(), client.reply()].concat();
    let transaction = format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n{told}");
    assert_eq!(String::from_utf8(replies).unwrap(), transaction);
    for (why, error) in [
        (SnapshotError::NothingApplied, "-TRYAGAIN no snapshot: nothing has been applied yet\r\n"),
        (
            SnapshotError::StateMachineFailed("broken".into()),
            "-ERR no snapshot: the state machine has failed: broken\r\n",
        ),
        (SnapshotError::Stopped, "-CLUSTERDOWN no snapshot: the node is stopping\r\n"),
    ] {
        server.script.snapshots.lock().unwrap().push_back(Err(why));
        assert_eq!(client.text("raft.snapshot"), error);
    }
    let arity = "-ERR wrong number of arguments for 'raft.snapshot' command\r\n";
    assert_eq!(client.text("raft.snapshot now"), arity);
}

/// A client reads a snapshot in parts, also if it asks for several at once.
#[test]
fn a_backup_is_read_part_by_part() {
    let server = open(|_| {});
    let mut client = server.connect();
    assert_eq!(client.text("raft.backup read"), "-ERR this connection has begun no backup\r\n");
    let told = "*3\r\n$3\r\n3@2\r\n:4000\r\n$1\r\n1\r\n";
    client
        .send(&pipeline("raft.backup begin\nraft.backup read\nRAFT.BACKUP READ\nraft.backup read"));
    assert_eq!(client.reply(), told.as_bytes());
    for (offset, length) in [(0, 3_000), (3_000, 1_000), (4_000, 0)] {
        let part = format!("*2\r\n:{offset}\r\n${length}\r\n{}\r\n", "s".repeat(length));
        assert_eq!(client.reply(), part.as_bytes());
    }
    let gone = Snapshot { position: LogPosition::new(9, 9), bytes: 1 };
    server.script.snapshots.lock().unwrap().push_back(Ok(gone));
    client.call("raft.backup begin");
    let error = "-TRYAGAIN the snapshot is gone; restart the backup\r\n";
    assert_eq!(client.text("raft.backup read"), error);
    server.script.outcomes.lock().unwrap().push_back(Outcome::Stopped);
    let error = "-CLUSTERDOWN node is stopping; not applied, safe to repeat\r\n";
    assert_eq!(client.text("raft.backup begin"), error);
}

#[test]
fn a_pipeline_of_equal_admin_commands_does_the_work_once() {
    let server = open(|_| {});
    let mut client = server.connect();
    let results = [Err(SnapshotError::NothingApplied), Err(SnapshotError::NoSpace)];
    server.script.snapshots.lock().unwrap().extend(results);
    let got = replies(&mut client, "multi\nraft.snapshot\nRAFT.SNAPSHOT\nexec");
    assert_eq!(got[3].matches("-TRYAGAIN no snapshot").count(), 2, "{got:?}");
    assert!(client.text("raft.snapshot").starts_with("-OOM no snapshot"));
}

#[test]
fn some_admin_commands_are_refused_inside_a_transaction() {
    let server = open(|_| {});
    let mut client = server.connect();
    for line in [
        "raft.status LEADER",
        "raft.transfer",
        "raft.set lease 0",
        "raft.member swap 0",
        "raft.takeover",
        "raft.backup begin",
        "raft.backup forget",
    ] {
        let got = replies(&mut client, &format!("multi\n{line}\nexec"));
        assert_eq!(got[2], "*1|-ERR not allowed inside MULTI|", "{line}");
    }
}

#[test]
fn a_transaction_that_fails_does_not_advance_a_backup() {
    let server = open(|_| {});
    let mut client = server.connect();
    let lines = "raft.backup begin\nwatch a\nset a 1\nmulti\nraft.backup read\nexec";
    assert_eq!(replies(&mut client, lines)[5], "*-1|");
    assert!(client.text("raft.backup read").starts_with("*2\r\n:0\r\n"));
}

/// What the leader has applied may not be here yet. A snapshot of this node would then lack writes
/// that were answered.
#[test]
fn a_node_that_stays_behind_the_leader_makes_no_backup() {
    let server = open(|settings| settings.clock = || Time(clock().0 * 1_000));
    let mut client = server.connect();
    for _ in 0..4 {
        client.call("incr a"); // the node says all the time that it has applied four entries
    }
    assert!(client.text("raft.backup begin").starts_with("*3\r\n"));
    client.call("incr a");
    client.call("incr a");
    let error = "-TRYAGAIN no backup: this node is behind the leader; ask another\r\n";
    assert_eq!(client.text("raft.backup begin"), error);
}

#[test]
fn quit_answers_and_closes() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.send(&pipeline("set a 1\nquit\nset a 2"));
    assert_eq!(client.rest(), b"+OK\r\n+OK\r\n");
    assert_eq!(server.connect().call("get a"), b"$1\r\n1\r\n");
}

#[test]
fn a_server_that_stops_answers_what_is_in_flight() {
    let mut server = open(|_| {});
    let mut busy = server.connect();
    busy.send(&pipeline("set hold 1"));
    server.await_batches(1);
    let mut idle = server.connect();
    idle.call("ping");
    server.stop();
    assert_eq!(idle.rest(), b"");
    server.script.hold.add_permits(1);
    assert_eq!(busy.rest(), b"+OK\r\n");
}

#[test]
fn a_long_request_is_served_although_the_node_still_publishes_a_low_level() {
    let server = open(|settings| settings.max_request = 16 << 20);
    let (mut client, value) = (server.connect(), "x".repeat(15 << 20));
    client.send(&crate::resp_server::request(&["set", "a", &value]));
    client.send(b"quit\r\n");
    assert_eq!(client.rest(), b"+OK\r\n+OK\r\n");
}
