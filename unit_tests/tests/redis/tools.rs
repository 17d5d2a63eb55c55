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
    let earlier = server.script.batches.lock().unwrap().len();
    client.send(&pipeline(lines));
    server.await_batches(earlier + 1);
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
    let fields = [&address, "name=worker ", "flags=xe db=2 ", "multi=1 ", "user=ann ", "resp=3 "];
    tells(&mut admin, "client list id 2", &fields);
    tells(&mut admin, "client list type normal", &["id=1 ", "cmd=client|list ", "id=2 "]);
    for request in ["discard", "client setinfo lib-name mine", "client no-touch on", "watch a b"] {
        ann.call(request);
    }
    tells(&mut admin, "client list id 2", &["flags=eT ", "watch=2 ", "lib-name=mine lib-ver= "]);
    ann.call("reset");
    tells(&mut ann, "client info", &["name= ", "flags=N db=0 ", "user=default ", "resp=2 "]);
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
    talk(
        &mut ann,
        "client kill id 1 => -NOPERM this user has no permissions to run the 'client|kill' command",
    );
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

/// Waits until so many clients are blocked.
fn await_blocked(client: &mut Client<TcpStream>, count: usize) {
    let end = clock() + Micros(20_000_000);
    while !client.text("info clients").contains(&format!("blocked_clients:{count}\r")) {
        assert!(clock() < end, "not {count} blocked clients");
    }
}

#[test]
fn a_pause_holds_writes_up_until_it_is_lifted() {
    let server = open(|_| {});
    let [mut admin, mut plain, mut transaction, mut gone] = [(); 4].map(|()| server.connect());
    talk(&mut admin, "client pause 600000 write => +OK \n client pause 0 write => +OK");
    plain.send(&pipeline("incr n"));
    talk(&mut transaction, "multi => +OK \n incr n => +QUEUED");
    transaction.send(&pipeline("exec"));
    gone.send(&pipeline("incr n"));
    await_blocked(&mut admin, 3);
    drop(gone);
    await_blocked(&mut admin, 2);
    let lifted = clock();
    talk(&mut admin, "get n => $-1 \n client unpause => +OK");
    drop((plain.reply(), transaction.reply()));
    talk(&mut admin, "get n => $1 2");
    let mut writes = server.batches().into_iter().filter(|batch| batch.commands > 0);
    assert!(writes.all(|batch| batch.arrived >= lifted), "the pause counts for their time-out");
}

#[test]
fn a_pause_of_all_requests_ends_by_itself_and_spares_operators() {
    let server = open(|_| {});
    let (mut client, begin) = (server.connect(), clock());
    client.send(&pipeline("client pause 200 \n ping"));
    assert_eq!([client.reply(), client.reply()].concat(), b"+OK\r\n+PONG\r\n");
    assert!(clock() - begin >= Micros(200_000));
    talk(
        &mut client,
        "client pause 600000 => +OK \n raft.log 1 => *1 $3 6@3 \n client unpause => +OK",
    );
}

#[test]
fn only_idle_clients_are_closed_after_the_time_out() {
    let server = open(|_| {});
    let [mut subscriber, mut waiter, mut idle] = [(); 3].map(|()| server.connect());
    talk(&mut subscriber, "subscribe c => *3 $9 subscribe $1 c :1");
    waiter.send(&pipeline("blpop q 0"));
    await_blocked(&mut idle, 1);
    let begin = clock();
    talk(&mut idle, "config set timeout 1 => +OK");
    assert_eq!(idle.rest_or_reset(), b"");
    assert!(clock() - begin >= Micros(1_000_000));
    talk(&mut server.connect(), "rpush q job => :1 \n client kill maxage 600 => :0");
    assert!(waiter.reply().ends_with(b"job\r\n"));
    talk(&mut subscriber, "ping => *2 $4 pong $0");
    talk(&mut server.connect(), "client kill maxage 1 type pubsub => :1");
}

#[test]
fn a_wait_comes_after_earlier_replies_and_can_be_ended() {
    let server = open(|_| {});
    let [mut admin, mut client] = [server.connect(), server.connect()];
    client.send(&pipeline("set a 1 \n wait 2 0 \n waitaof 1 2 0 \n incr a"));
    assert_eq!(client.reply(), b"+OK\r\n");
    await_blocked(&mut admin, 1);
    talk(&mut admin, "get a => $1 1 \n client unblock 2 => :1");
    assert_eq!(client.reply(), b":1\r\n");
    await_blocked(&mut admin, 1);
    talk(&mut admin, "client unblock 2 error => :1");
    assert!(client.reply().starts_with(b"-UNBLOCKED"));
    assert_eq!(client.reply(), b":2\r\n");
    talk(&mut client, "multi => +OK \n wait 2 0 => +QUEUED \n exec => *1 :1");
    client.send(&pipeline("wait 2 0"));
    await_blocked(&mut admin, 1);
    drop(client);
    await_blocked(&mut admin, 0);
}

#[test]
fn the_figures_of_the_memory_count_the_keys() {
    let server = open(|_| {});
    let mut client = server.connect();
    talk(&mut client, "set a 1 ex 100 => +OK \n select 3 => +OK \n set a 1 => +OK");
    let counts = ["keys.count :2 ", "db.0 *4 $10 keys.count :1 $13 expires.count :1 ", "db.3 "];
    tells(&mut client, "memory stats", &counts);
    tells(&mut client, "memory help", &["MEMORY USAGE", "MEMORY STATS"]);
    client.call("hello 3");
    tells(&mut client, "memory stats", &["peak.percentage ,", "fragmentation ,"]);
}

#[test]
fn info_counts_the_keys_that_are_tracked() {
    let server = open(|_| {});
    let mut client = server.connect();
    talk(&mut client, "get a => $-1 \n client tracking on => +OK \n mget b c b => *3 $-1 $-1 $-1");
    tells(&mut client, "info", &["tracking_clients:1 ", "tracking_total_keys:2 "]);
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
         config set hash-max-ziplist-value 5 requirepass x => -ERR Unknown option or number of arguments for CONFIG SET - 'requirepass'",
    );
    tells(&mut server.connect(), "config get hash-max-listpack-value", &["$4 1024 "]);
}

#[test]
fn parameters_take_the_units_of_configuration_files() {
    let server = open(|_| {});
    for (name, given, value) in [
        ("hash-max-listpack-value", "0.5MiB", "524288"),
        ("timeout", "1.5d", "129600"),
        ("timeout", "1ms", "1"),
        ("slowlog-log-slower-than", "2.5ms", "2500"),
        ("latency-monitor-threshold", "1m30s", "90000"),
        ("tcp-keepalive", "1m", "60"),
        ("tcp-keepalive", "5m", "60"),
        ("tcp-keepalive", "300", "60"),
        ("stream-node-max-bytes", "4KiB", "4096"),
    ] {
        talk(&mut server.connect(), &format!("config set {name} {given} => +OK"));
        tells(&mut server.connect(), &format!("config get {name}"), &[&format!(" {value} ")]);
    }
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
    tells(
        &mut admin,
        "latency histogram SET get",
        &["*2 $3 set *4 $5 calls :2 $14 histogram_usec"],
    );
    talk(&mut admin, "config resetstat => +OK \n latency histogram set => *0");
    admin.call("eval return(redis.error_reply('MY_CODE_2\\32text')) 0");
    tells(&mut admin, "info errorstats", &["errorstat_MY_CODE_2:count=1 "]);
}

#[test]
fn the_slow_log_has_the_command_that_worked_wherever_it_stands() {
    let server = open(|_| {});
    let mut client = server.connect();
    client.call("setrange long 30000000 x");
    talk(
        &mut client,
        "client setname worker => +OK \n config set slowlog-log-slower-than 500 => +OK",
    );
    let many = format!("multi \n {} exec", "incr n \n".repeat(10_000));
    for (lines, culprit) in [
        ("set a 1 \n keys none \n bitcount long \n get a", "$8 bitcount $4 long"),
        ("get a \n get long \n get a", "$3 get $4 long"),
        ("multi \n set a 1 \n bitop not other long \n get a \n exec", "$5 other $4 long"),
        ("multi \n get a \n eval_ro redis.call('bitcount','long') 0 \n exec", "'long') $1 0"),
        (&many, "*1 $4 EXEC"),
    ] {
        client.call("slowlog reset");
        client.send(&pipeline(lines));
        lines.lines().for_each(|_| drop(client.reply()));
        let address = client.stream.local_addr().expect("connected").to_string();
        let log = client.text("slowlog get -1").replace("\r\n", " ");
        assert!(
            log.contains(&format!("{culprit} ${} {address} $6 worker", address.len())),
            "{log}"
        );
        assert!(!log.contains("$1 a ") && !log.contains("incr"), "{log}");
        assert_eq!(log.contains("EXEC"), lines == many, "{log}");
    }
    tells(&mut client, "latency doctor", &["The slowest command in SLOWLOG is "]);
}

#[test]
fn a_request_that_only_waited_is_not_in_the_slow_log() {
    let server = open(|_| {});
    let mut client = server.connect();
    slowly(&server, &mut client, "get hold");
    talk(&mut client, "slowlog len => :0");
}

#[test]
fn each_client_has_its_traffic() {
    let server = open(|_| {});
    let [mut client, mut admin] = [server.connect(), server.connect()];
    talk(&mut client, "set a 1 => +OK \n ping => +PONG");
    tells(
        &mut admin,
        "client list id 1",
        &[" tot-net-in=41 tot-net-out=12 tot-cmds=2 tls=no password=none\n"],
    );
}

#[test]
fn the_frequency_of_a_key_is_told_but_never_to_a_log_entry() {
    let server = open(|_| {});
    let mut client = server.connect();
    for request in ["mset a 1 b 1", "get a", "incr a", "select 1", "get a", "select 0"] {
        client.call(request);
    }
    talk(&mut client, "object freq a => :3 \n object freq a => :3 \n object freq b => :1");
    talk(&mut client, "object freq none => $-1");
    tells(&mut client, "eval return(redis.call('object','freq','a')) 0", &["is not tracked"]);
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
    client.call("config set slowlog-log-slower-than 1");
    requests.split("; ").skip(1).for_each(|request| drop(client.call(request)));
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
         latency latest => *1 *4 $7 command _ _ _
         latency history command => *1 *2 _ _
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
    config set zset-max-ziplist-value 2K; config get zset-max-listpack-value;
    config set timeout -1; config set timeout 500; config get timeout; module; module x; module list;
    client pause x; client pause -1; client pause 1 x; client pause 1 all x; client pause 0 write;
    client unpause; bgsave x; bgsave schedule x; lastsave x; wait x 0; wait 0 x; wait 0 -1; wait 0;
    memory; memory x; memory usage; memory stats x";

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

#[test]
fn info_counts_what_exporters_read() {
    let server = open(|_| {});
    let [mut client, mut subscriber] = [(); 2].map(|()| server.connect());
    subscriber.call("psubscribe p");
    let requests = "set k 1; get k; get none; mget k none k; eval_ro redis.call('get','k') 1 k; incr n; \
        hset h f v; hexpire h 100 fields 1 f; set old 1 pxat 1; auth nobody wrong; watch k";
    requests.split("; ").for_each(|request| drop(client.call(request)));
    let has = |fields: &str| {
        let info = server.connect().text("info");
        fields.split(' ').for_each(|it| assert!(info.contains(&format!("{it}\r")), "{it}: {info}"));
    };
    has("aof_enabled:1 aof_last_write_status:ok rdb_changes_since_last_save:1 subexpiry=1");
    has("pubsub_clients:1 pubsub_patterns:1 pubsub_channels:0 watching_clients:1");
    has("keyspace_hits:4 keyspace_misses:2 expired_keys:1 acl_access_denied_auth:1");
    client.call("config resetstat");
    has("keyspace_hits:0 keyspace_misses:0 expired_keys:0 acl_access_denied_auth:0");
}
