//! What operators and their tools ask a node: `CLIENT`, `CONFIG`, `INFO`, `SLOWLOG` and `LATENCY`.

use std::net::TcpStream;
use std::time::Duration;

use states::Micros;

use crate::redis::Redis;
use crate::resp_server::{Client, Open, clock, open, pipeline};
use crate::users::{talk, with_ann};

/// Checks that the reply to a request has all these parts. A blank stands for a line end.
#[track_caller]
fn tells(client: &mut Client<TcpStream>, request: &str, parts: &[&str]) {
    let reply = client.text(request).replace("\r\n", " ");
    for part in parts {
        assert!(reply.contains(part), "no {part:?} in {reply}");
    }
}

/// Sends the first batch of a server, which must name the key `hold`, and lets it take 300 ms.
fn slowly(server: &Open, client: &mut Client<TcpStream>, lines: &str) {
    client.send(&pipeline(lines));
    server.await_batches(1);
    std::thread::sleep(Duration::from_millis(300));
    server.script.hold.add_permits(1);
    lines.lines().for_each(|_| drop(client.reply()));
}

#[test]
fn the_list_shows_what_each_client_does() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "+@all ~*");
    for request in ["hello 3 setname worker", "select 2", "client no-evict on", "multi", "get a"] {
        ann.call(request);
    }
    let address = format!("id=2 addr={} ", ann.stream.local_addr().expect("connected"));
    let fields = [&address, "name=worker ", "flags=xe db=2 ", "multi=1 ", "user=ann ", "resp=3\n"];
    tells(&mut admin, "client list id 2", &fields);
    tells(&mut admin, "client list type normal", &["id=1 ", "cmd=client|list ", "id=2 "]);
    ann.call("reset");
    tells(&mut ann, "client info", &["name= ", "flags=N db=0 ", "user=default ", "resp=2\n"]);
    drop(ann);
    let end = clock() + Micros(20_000_000);
    while admin.text("client list").contains("id=2 ") {
        assert!(clock() < end, "a closed connection stays in the list");
    }
}

#[test]
fn only_matching_clients_are_killed_even_while_they_wait() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "+get ~*");
    let mut other = server.connect();
    talk(&mut other, "ping => +PONG");
    talk(&mut ann, "client kill id 1 => -NOPERM");
    let before = server.batches().len();
    ann.send(&pipeline("get hold"));
    server.await_batches(before + 1);
    talk(&mut admin, "client kill user ann id 3 => :0 \n client kill user ann => :1");
    assert_eq!(ann.rest_or_reset(), b"");
    tells(&mut admin, "info", &["connected_clients:2 ", "raft_waiting_clients:0 "]);
    let address = other.stream.local_addr().expect("connected");
    talk(&mut admin, &format!("client kill {address} => +OK \n client kill type normal => :0"));
    assert_eq!(other.rest_or_reset(), b"");
    admin.send(&pipeline("client kill id 1 skipme no \n set late 1"));
    assert_eq!(admin.rest_or_reset(), b":1\r\n");
    talk(&mut server.connect(), "exists late => :0");
}

#[test]
fn requests_without_replies_are_executed() {
    let server = open(|_| {});
    let mut client = server.connect();
    let requests = "client reply skip; incr n; incr n; client reply off; incr n; nosuch; \
        client reply skip; incr n; incr n; client reply on; incr n; client reply off; reset; quit";
    client.send(&pipeline(&requests.replace(';', "\n")));
    assert_eq!(client.rest(), b":2\r\n+OK\r\n:6\r\n+RESET\r\n+OK\r\n");
}

#[test]
fn parameters_are_set_for_the_node_wholly_or_not_at_all() {
    let server = open(|_| {});
    talk(
        &mut server.connect(),
        "config set hash-max-ziplist-value 1kb => +OK
         config set hash-max-ziplist-value 5 maxmemory 1 => -ERR CONFIG SET failed
         config set hash-max-ziplist-value 5 requirepass x => -ERR Unknown option",
    );
    tells(&mut server.connect(), "config get hash-max-listpack-value", &["$4 1024 "]);
}

#[test]
fn requests_and_errors_are_counted_until_a_reset() {
    let server = open(|_| {});
    let [mut admin, mut ann] = with_ann(&server, "~*");
    for request in ["config resetstat", "set a x", "incr a", "incr", "multi", "set a y", "exec"] {
        admin.call(request);
    }
    ann.call("incr a");
    let counts = [
        "cmdstat_set:calls=2,",
        "cmdstat_incr:calls=1,",
        "rejected_calls=2,failed_calls=1 ",
        "errorstat_ERR:count=2 errorstat_NOPERM:count=1 ",
        "total_commands_processed:6 ",
        "total_error_replies:3 ",
    ];
    tells(&mut admin, "info all", &counts);
    talk(&mut admin, "latency histogram SET get => *2 $3 set *4 $5 calls :2 $14 histogram_usec");
    talk(&mut admin, "config resetstat => +OK \n latency histogram set => *0");
    admin.call("eval return(redis.error_reply('MY_CODE_2\\32text')) 0");
    tells(&mut admin, "info errorstats", &["errorstat_MY_CODE_2:count=1 "]);
}

#[test]
fn a_slow_pipeline_is_logged_by_its_likely_cause() {
    let server = open(|_| {});
    let mut client = server.connect();
    talk(&mut client, "config set slowlog-log-slower-than 300000 => +OK");
    talk(&mut client, "client setname worker => +OK");
    slowly(&server, &mut client, "ping \n get hold \n keys * \n get b");
    tells(&mut client, "slowlog get", &["*1 *6 :0 ", "*2 $4 keys $1 * ", "$6 worker "]);
    talk(&mut client, "slowlog reset => +OK \n slowlog len => :0 \n latency latest => *0");
}

#[test]
fn the_slow_log_is_bounded() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.call("config set slowlog-log-slower-than 0 slowlog-max-len 2");
    client.call(&format!("del {}{}", "k".repeat(130), " a".repeat(40)));
    tells(&mut client, "slowlog get 1", &["k... (2 more bytes) ", "... (11 more arguments) "]);
    talk(&mut client, "slowlog len => :2");
}

#[test]
fn no_password_reaches_the_slow_log() {
    let server = open(|_| {});
    let mut client = server.connect();
    let requests = "config set slowlog-log-slower-than 0; auth secret; AUTH ann secret; \
        auht secret; hello 2 auth ann secret; acl setuser ann >secret; acl setuser ann secret; \
        config set requirepass secret; raft.do 1 1 acl setuser ann >secret; raft.do 1 1 auth secret; \
        acl dryrun ann auth secret; command getkeys auth secret; multi; auth secret; exec";
    requests.split("; ").for_each(|request| drop(client.call(request)));
    let log = client.text("slowlog get -1");
    assert!(log.contains("(redacted)") && !log.contains("secret") && !log.contains('#'), "{log}");
}

#[test]
fn spikes_of_latency_are_recorded() {
    let server = open(|_| {});
    let mut client = server.connect();
    talk(&mut client, "config set latency-monitor-threshold 300 => +OK");
    slowly(&server, &mut client, "get hold");
    tells(&mut client, "latency graph command", &[" ms ####"]);
    tells(&mut client, "latency doctor", &["Spikes: 1,"]);
    talk(
        &mut client,
        "latency reset fork => :0
         latency latest => *1 *4 $7 command
         latency history command => *1 *2
         latency reset => :1
         latency latest => *0",
    );
}

const COMPARED: &str = "command info get nosuch RENAME lcs; command list x; command list filterby x y;
    command getkeys object encoding a; command getkeys object x a; command getkeys config get a;
    command getkeys eval x 0; command getkeys eval x 3 a; command getkeysandflags eval x 1 a b;
    command getkeysandflags set a get; command getkeysandflags set a 1 get;
    command getkeysandflags bitop and a b c; command getkeysandflags mset a 1 b 2;
    command getkeysandflags bitfield a get u8 0; command getkeysandflags bitfield a set u8 0 1;
    client list x; client list type x; client list type pubsub; client list id x; client list id 99;
    client kill x; client kill id 0; client kill id 99; client kill id 1 x; client kill user x;
    client kill type x; client kill type master; client kill skipme x; client kill laddr x;
    client no-evict x; client no-evict off; client reply x; client reply on; client info x;
    slowlog; slowlog x; slowlog get -2; slowlog get x; slowlog get 0; slowlog get 1 2; slowlog reset;
    latency latest; latency history x; latency graph x; latency reset; latency histogram x;
    config set x; config set x 1; config set x 1 y; config set databases 1; config resetstat;
    config set slowlog-max-len x; config set slowlog-max-len -1;
    config set slowlog-max-len 1 slowlog-max-len 2; config set hll-sparse-max-bytes 1x;
    config get list-max-ziplist-size; config set LIST-max-ziplist-size -5;
    config get list-max-listpack-size; config set list-compress-depth 2147483648;
    config get hash-max-ziplist-entries; config get zset-max-ziplist-entries;
    config set zset-max-ziplist-value 2K; config get zset-max-listpack-value";

#[test]
#[ignore = "needs redis-server 7.0"]
fn replies_and_errors_are_those_of_redis() {
    let (server, mut redis) = (open(|_| {}), Redis::start());
    let (mut ours, mut theirs) = (server.connect(), redis.connect());
    for hello in ["hello 2", "hello 3"] {
        ours.call(hello);
        theirs.call(hello);
        for request in COMPARED.split(';').map(str::trim) {
            assert_eq!(ours.text(request), theirs.text(request), "{request}");
        }
    }
}
