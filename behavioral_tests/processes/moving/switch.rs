//! `raft switch` between a real Redis and a cluster, in both directions, and `raft follow --plan`.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use client::{Client, Reply};
use rustix::process::Signal;
use tls::testing::CertificateAuthority;

use super::compare::run;
use super::redis::{NEWER, Redis};
use crate::common::cluster::{Cluster, await_some, bulk, ok};
use crate::common::terminal::Terminal;
use crate::common::{Ports, Process, TIMEOUT, raft};
use crate::program::encryption::{self, succeeds};

/// A pause that a debug build on a busy machine keeps.
pub const LONG: &str = "--pause=20s";

/// A Redis, and a cluster that follows it.
pub struct Move {
    pub redis: Redis,
    pub cluster: Cluster,
    pub follower: Process,
}

impl Move {
    pub fn begin(redis: Redis, nodes: usize) -> Move {
        let cluster = Cluster::start_new(nodes, &[]);
        run(&mut redis.client(), &["set a 1", "select 3", "rpush b x y"]);
        let mut follow = command("follow", &redis.url(), &cluster);
        let follower = Process::start(follow.arg("--allow-less-protection"));
        await_some("the full copy", || (phase(&cluster) == bulk("following")).then_some(()));
        Move { redis, cluster, follower }
    }

    pub fn command(&self, flags: &[&str]) -> Command {
        let mut command = command("switch", &self.redis.url(), &self.cluster);
        command.args(flags);
        command
    }

    pub fn ends_with(&self, flags: &[&str], code: i32, texts: &[&str]) {
        ends_with(&mut self.command(flags), code, texts);
    }

    /// Checks that the Redis is the master, and that the cluster's feed is off.
    pub fn is_as_before(&self) {
        assert_eq!(self.redis.ask(&["SET", "a", "1"]), ok());
        assert!(refuses(self.cluster.ask(1, &["SET", "a", "1"]), "READONLY"));
        assert!(refuses(self.cluster.ask(1, &["RAFT.CHANGES", "$"]), "ERR the feed"));
    }

    /// Starts a switch, and holds it back just before its fence.
    fn held_at_fence(&self, flags: &[&str]) -> (Process, Sender<()>) {
        let (url, reached, release) =
            gate(self.redis.address(), b"\r\nmin-replicas-to-write\r\n$4");
        let mut switch =
            Process::start(command("switch", &url, &self.cluster).arg("--yes").args(flags));
        // It may first have to wait out an earlier switch's claim, which covers a `LONG` pause.
        let fences = reached.recv_timeout(2 * TIMEOUT).is_ok();
        assert!(fences, "it sets no fence\n{}", switch.log_so_far().join("\n"));
        (switch, release)
    }
}

pub fn command(name: &str, url: &str, cluster: &Cluster) -> Command {
    let mut command = raft();
    command.args([name, url, "--at", &cluster.address(cluster.all().len())]);
    command.env("REDIS_PASSWORD", "s3cret");
    command
}

fn phase(cluster: &Cluster) -> Reply {
    let Reply::Array(pairs) = cluster.ask(1, &["RAFT.LINK", "STATUS"]) else { panic!("no status") };
    pairs[1].clone()
}

pub fn refuses(reply: Reply, start: &str) -> bool {
    matches!(reply, Reply::Error(error) if error.starts_with(start))
}

#[track_caller]
pub fn ends_with(command: &mut Command, code: i32, texts: &[&str]) {
    ended_with(&mut Process::start(command), code, texts);
}

#[track_caller]
fn ended_with(process: &mut Process, code: i32, texts: &[&str]) {
    let ended = process.exit_code();
    let out = Vec::from_iter(std::iter::from_fn(|| process.line()));
    let said = [process.whole_log(), out].concat().join("\n");
    assert!(ended == Some(code) && !said.contains("s3cret"), "{ended:?}\n{said}");
    texts.iter().for_each(|text| assert!(said.contains(text), "no {text:?} in\n{said}"));
}

/// Passes connections on to a server, but a request with `mark` only after the word to do so. Returns
/// its URL, and tells when such a request is there.
fn gate(server: String, mark: &'static [u8]) -> (String, Receiver<()>, Sender<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("redis://{}", listener.local_addr().expect("an address"));
    let ((tell, reached), (release, released)) = (channel(), channel());
    let hold = std::sync::Arc::new(std::sync::Mutex::new((tell, released)));
    thread::spawn(move || {
        for mut client in listener.incoming().map_while(Result::ok) {
            let mut server = TcpStream::connect(&server).expect("it listens");
            let mut back = (server.try_clone().unwrap(), client.try_clone().unwrap());
            [&client, &server].iter().for_each(|socket| socket.set_nodelay(true).unwrap());
            thread::spawn(move || io::copy(&mut back.0, &mut back.1));
            let (hold, mut bytes) = (hold.clone(), vec![0; 1 << 16]);
            thread::spawn(move || {
                while let Ok(length @ 1..) = client.read(&mut bytes) {
                    if memchr::memmem::find(&bytes[..length], mark).is_some() {
                        let (tell, released) = &*hold.lock().unwrap();
                        let _ = tell.send(()).map(|()| released.recv());
                    }
                    server.write_all(&bytes[..length])?;
                }
                io::Result::Ok(())
            });
        }
    });
    (url, reached, release)
}

/// Writes until the server refuses. Returns the number of rounds that were answered.
fn writer(mut client: Client) -> JoinHandle<i64> {
    const ROUND: &str = "local n = redis.call('incr', 'count')
        redis.call('set', 'brief' .. n % 50, n, 'px', 1 + n % 40) redis.call('hset', 'hash', n % 20, n)
        redis.call('select', 5) redis.call('flushdb') redis.call('set', 'fresh', n) redis.call('select', 0)
        redis.call('lpush', 'queue', n) redis.call('ltrim', 'queue', 0, 9) return n";
    let mut round = move || client.call(&["EVAL", ROUND, "0"]).expect("an answer");
    let Reply::Integer(mut last) = round() else { panic!("it takes no writes") };
    thread::spawn(move || {
        while let Reply::Integer(count) = round() {
            last = count;
            thread::sleep(std::time::Duration::from_millis(10));
        }
        last
    })
}

/// Makes a write that the cluster does not get.
fn write_in_secret(redis: &Redis, key: &str) {
    let script = "redis.set_repl(redis.REPL_NONE) return redis.call('append', KEYS[1], 'x')";
    assert!(matches!(redis.ask(&["EVAL", script, "1", key]), Reply::Integer(_)));
}

fn there_and_back(name: &str, nodes: usize) {
    let mut it = Move::begin(Redis::named(name, &["--requirepass", "s3cret"]), nodes);
    let writes = writer(it.redis.client());
    it.ends_with(&["--compare"], 0, &["No difference in "]);
    it.ends_with(
        &["--yes", LONG, "--allow-less-protection"],
        0,
        &["send it CONFIG SET min-replicas-to-write 0", "--users", "Switched"],
    );
    assert_eq!(it.cluster.ask(1, &["GET", "count"]), bulk(&writes.join().unwrap().to_string()));
    assert!(refuses(it.redis.ask(&["SET", "a", "2"]), "NOREPLICAS"));
    assert!(refuses(it.cluster.ask(1, &["RAFT.CHANGES", "$"]), "ERR the feed"));
    assert_eq!(it.follower.exit_code(), Some(0));
    it.ends_with(&["--yes"], 1, &["has already switched from"]);

    let writes = writer(it.cluster.client(1));
    run(&mut it.cluster.client(1), &["set a new", "config set changes-max-bytes 1mb"]);
    it.ends_with(&["--compare"], 1, &["key \"a\" in database 0: its value differs"]);
    it.ends_with(&["--back", "--yes"], 2, &["use --save"]);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("old.rdb");
    it.ends_with(&["--back", "--yes", LONG, "--save", file.to_str().unwrap()], 0, &["Switched"]);
    assert_eq!(it.redis.ask(&["GET", "count"]), bulk(&writes.join().unwrap().to_string()));
    assert_eq!(it.redis.ask(&["SET", "a", "newest"]), ok());
    assert!(refuses(it.cluster.ask(1, &["SET", "a", "2"]), "READONLY"));
    let setting = it.cluster.ask(1, &["CONFIG", "GET", "changes-max-bytes"]);
    assert_eq!(setting, Reply::Array(vec![bulk("changes-max-bytes"), bulk("1048576")]));
    let saved = Redis::loading(name, &std::fs::read(file).unwrap(), &[]);
    assert_eq!(saved.ask(&["GET", "a"]), bulk("1"));
    it.ends_with(&["--back", "--yes"], 1, &["may have newer data"]);
}

#[test]
#[ignore = "needs redis-server"]
fn no_answered_write_is_lost_on_the_way_there_and_back() {
    there_and_back("", 3);
}

#[test]
#[ignore = "needs redis-server"]
fn both_sides_may_have_tls_and_a_password_of_their_own() {
    let (authority, ports) = (CertificateAuthority::default(), Ports::claim(1).unwrap());
    let files = [authority.file(), authority.issue(&["127.0.0.1"], 4000)];
    let [ca, own] = files.each_ref().map(|file| file.to_str().unwrap());
    let settings = format!(
        "--tls-port {} --tls-ca-cert-file {ca} --tls-cert-file {own} --tls-key-file {own} \
         --tls-auth-clients no --tls-replication yes --requirepass s3cret --masterauth ours",
        ports.first()
    );
    let redis = Redis::start(&Vec::from_iter(settings.split(' ')));
    let mut cluster = encryption::bootstrap(1, &authority);
    cluster.set(1, "RAFT_CLIENT_PASSWORD", "ours");
    cluster.start(1);
    let old = format!("rediss://:s3cret@{} --old-ca {ca}", ports.address(0));
    let tool = |line: &str| {
        let mut command = encryption::tool(&cluster, 1, &files[0], &line.replace("OLD", &old));
        command.env("RAFT_PASSWORD", "ours").current_dir(redis.directory());
        command
    };
    succeeds(&mut tool("cli dbsize"));
    let writes = writer(redis.client());
    ends_with(&mut tool("follow OLD --plan"), 0, &["Nothing blocks the migration"]);
    let mut follower = Process::start(&mut tool("follow OLD"));
    follower.log_where(|line| line.contains("caught up"));
    ends_with(tool("switch OLD --yes").arg(LONG), 0, &["Switched"]);
    let next = (writes.join().unwrap() + 1).to_string();
    ends_with(&mut tool("cli incr count"), 0, &[&next]);
    let mut back = tool("switch OLD --yes --back --save old.rdb");
    ends_with(back.arg(LONG), 1, &["requires TLS"]);
    ends_with(back.arg("--allow-less-protection"), 0, &["Switched"]);
    assert_eq!(redis.ask(&["GETDEL", "count"]), bulk(&next));
}

#[test]
#[ignore = "needs redis-server"]
fn when_a_node_dies_behind_the_fence_exactly_one_side_takes_writes() {
    let mut it = Move::begin(Redis::start(&[]), 3);
    let (mut switch, release) = it.held_at_fence(&[LONG]);
    it.cluster.kill(3); // the node that it compares with
    release.send(()).unwrap();
    ended_with(&mut switch, 1, &["The fence is lifted", "not switched"]);
    it.cluster.start(3);
    succeeds(raft().args(["transfer", "2", "--at", &it.cluster.address(1)]));
    assert!(refuses(it.cluster.ask(3, &["SET", "a", "1"]), "READONLY"));
    let compares = || it.command(&["--compare"]).output().unwrap().status.success();
    await_some("a link that is fed again", || compares().then_some(()));

    let writes = writer(it.redis.client());
    let (mut switch, release) = it.held_at_fence(&[LONG]);
    it.cluster.kill(2);
    release.send(()).unwrap();
    ended_with(&mut switch, 0, &["Switched"]);
    assert_eq!(it.cluster.ask(1, &["INCR", "count"]), Reply::Integer(writes.join().unwrap() + 1));
}

#[test]
#[ignore = "needs redis-server"]
fn a_second_switch_is_refused_while_the_first_runs() {
    let it = Move::begin(Redis::start(&[]), 1);
    let (mut first, release) = it.held_at_fence(&[LONG]);
    it.ends_with(&["--yes", LONG], 1, &["another raft switch is under way"]);
    release.send(()).unwrap();
    ended_with(&mut first, 0, &["Switched"]);
    assert!(refuses(it.redis.ask(&["SET", "a", "2"]), "NOREPLICAS"));
}

#[test]
#[ignore = "needs redis-server"]
fn a_switch_that_has_lost_its_claim_leaves_the_fence_of_the_next() {
    let it = Move::begin(Redis::start(&[]), 1);
    let (mut stalled, release) = it.held_at_fence(&["--pause=1s"]);
    stalled.signal(rustix::process::Signal::STOP);
    let switches = || it.command(&["--yes", LONG]).output().unwrap().status.success();
    await_some("the next switch", || switches().then_some(()));
    release.send(()).unwrap();
    stalled.signal(rustix::process::Signal::CONT);
    ended_with(&mut stalled, 1, &["The fence stays in place", "not switched"]);
    assert!(refuses(it.redis.ask(&["SET", "a", "2"]), "NOREPLICAS"));
}

#[test]
#[ignore = "needs redis-server"]
fn a_cancelled_migration_does_not_pass_for_a_switch() {
    let it = Move::begin(Redis::start(&[]), 1);
    run(&mut it.redis.client(), &["acl setuser shop on >pw ~* +@all"]);
    assert_eq!(it.cluster.ask(1, &["RAFT.LINK", "END", "DISCARD"]), ok());
    it.ends_with(&["--yes", "--users"], 1, &["may have been cancelled"]);
    it.ends_with(&["--yes"], 1, &["or the migration was cancelled"]);
    assert_eq!(it.cluster.ask(1, &["ACL", "GETUSER", "shop"]), Reply::Nil);
}

#[test]
#[ignore = "needs redis-server"]
fn it_asks_before_it_changes_anything_and_carries_users_over() {
    let it =
        Move::begin(Redis::start(&["--requirepass", "s3cret", "--min-replicas-max-lag", "0"]), 1);
    run(
        &mut it.redis.client(),
        &["acl setuser shop on >pw ~shop:* +@all -flushall \"(%R~a +get)\""],
    );
    it.ends_with(&[], 2, &["no terminal", "--yes"]);
    for (answer, code) in [("\r", 1), ("Yes\r", 0)] {
        it.is_as_before();
        assert_eq!(it.cluster.ask(1, &["ACL", "GETUSER", "shop"]), Reply::Nil);
        let mut terminal = Terminal::start(&mut it.command(&[LONG]));
        terminal.shows("lacks the users \"shop\", \"default\"");
        terminal.types("y\r");
        terminal.shows(
            "send it CONFIG SET min-replicas-max-lag 0 and CONFIG SET min-replicas-to-write 0",
        );
        terminal.shows("Switch now?");
        terminal.types(answer);
        terminal.ends_with(code);
    }
    assert!(refuses(it.redis.ask(&["SET", "a", "2"]), "NOREPLICAS"));
    let mut client = it.cluster.client(1);
    assert!(refuses(client.call(&["GET", "a"]).unwrap(), "NOAUTH"));
    run(&mut client, &["auth s3cret", "set a 2", "auth shop pw", "set shop:1 1", "get a"]);
    assert!(refuses(client.call(&["SET", "a", "3"]).unwrap(), "NOPERM"));
}

#[test]
#[ignore = "needs redis-server"]
fn idle_timeouts_do_not_abort_it_while_it_asks() {
    let it = Move::begin(Redis::start(&[]), 1);
    assert_eq!(it.cluster.ask(1, &["CONFIG", "SET", "timeout", "1"]), ok());
    assert_eq!(it.redis.ask(&["CONFIG", "SET", "timeout", "1"]), ok());
    let mut terminal = Terminal::start(&mut it.command(&[LONG]));
    terminal.shows("Switch now?");
    for _ in 0..2 {
        assert!(it.cluster.client(1).receive().is_err(), "an idle connection is closed");
    }
    terminal.types("y\r");
    terminal.ends_with(0);
}

#[test]
#[ignore = "needs redis-server"]
fn a_difference_stops_it_before_the_fence_unless_its_key_is_left_out() {
    let it = Move::begin(Redis::start(&[]), 1);
    write_in_secret(&it.redis, "odd\n");
    for flag in ["--compare", "--yes"] {
        it.ends_with(
            &[flag],
            1,
            &["key \"odd\\n\" in database 0: it is missing at", "1 difference"],
        );
    }
    it.ends_with(&["--yes", "--pause=10us", "--except=odd*"], 1, &["or a longer --pause"]);
    it.is_as_before();
    it.ends_with(&["--yes", LONG, "--except", "odd*"], 0, &["No difference in 2 keys", "Switched"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_failure_behind_the_fence_lifts_it_and_opens_nothing() {
    let it = Move::begin(Redis::start(&["--min-replicas-max-lag", "600"]), 1);
    run(&mut it.redis.client(), &["config set min-replicas-to-write 1"]);
    await_some("a replica", || (it.redis.ask(&["SET", "a", "1"]) == ok()).then_some(()));
    let lifted = |mut switch: Process, release: Sender<()>, why| {
        release.send(()).unwrap();
        ended_with(&mut switch, 1, &["The fence is lifted", "not switched", why]);
        it.is_as_before();
        let setting = it.redis.ask(&["CONFIG", "GET", "min-replicas-to-write"]);
        assert_eq!(setting, Reply::Array(vec![bulk("min-replicas-to-write"), bulk("1")]));
    };

    let (switch, release) = it.held_at_fence(&[LONG]);
    write_in_secret(&it.redis, "a");
    run(&mut it.redis.client(), &["append a y"]);
    lifted(switch, release, "key \"a\" in database 0: its value differs");

    let (switch, release) = it.held_at_fence(&[LONG]);
    run(&mut it.redis.client(), &["select 3", "flushdb"]);
    run(&mut it.redis.client(), &["select 3", "debug populate 1"]);
    lifted(switch, release, "key \"key:0\" in database 3: it is missing");
    run(&mut it.redis.client(), &["select 3", "del key:0"]);

    for (pause, is_interrupted) in [("--pause=2s", false), (LONG, true)] {
        let (switch, release) = it.held_at_fence(&[pause]);
        it.follower.signal(Signal::STOP);
        run(&mut it.redis.client(), &["incr late"]);
        if is_interrupted {
            switch.signal(Signal::INT);
        }
        lifted(switch, release, if is_interrupted { "interrupted" } else { "--pause of 2.00 s" });
        it.follower.signal(Signal::CONT);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn where_config_is_forbidden_the_user_fences() {
    let it = Move::begin(Redis::start(&["--rename-command", "CONFIG", ""]), 1);
    it.ends_with(&["--yes"], 1, &["forbids CONFIG", "--fence-by-hand"]);
    let writes = writer(it.redis.client());
    let flags = ["--yes", LONG, "--fence-by-hand", "--allow-less-protection"];
    it.ends_with(&flags, 1, &["still accepts writes", "The cluster was not opened"]);
    it.is_as_before();
    run(&mut it.redis.client(), &["acl setuser default -eval"]);
    let count = writes.join().unwrap();
    it.ends_with(&flags, 0, &["Switched"]);
    assert_eq!(it.cluster.ask(1, &["INCR", "count"]), Reply::Integer(count + 1));
}

#[test]
#[ignore = "needs redis-server"]
fn a_large_key_that_has_changed_is_compared_to_its_end_if_there_is_time() {
    let it = Move::begin(Redis::start(&[]), 1);
    run(&mut it.redis.client(), &["setrange large 3000000 x"]);
    let (mut switch, release) = it.held_at_fence(&[LONG]);
    let secret = "redis.set_repl(redis.REPL_NONE) redis.call('setrange', 'large', 2900000, 'y')";
    it.redis.ask(&["EVAL", secret, "0"]);
    run(&mut it.redis.client(), &["append large z"]);
    release.send(()).unwrap();
    ended_with(&mut switch, 1, &["starting at byte 2900000", "The fence is lifted"]);

    run(&mut it.redis.client(), &["setrange large 2900000 y"]);
    let (mut switch, release) = it.held_at_fence(&["--pause=6s"]);
    run(&mut it.redis.client(), &["append large z"]);
    thread::sleep(std::time::Duration::from_secs(3)); // the half of the pause that is for large keys
    release.send(()).unwrap();
    ended_with(&mut switch, 0, &["Large keys that kept changing: 1", "key \"large\"", "Switched"]);
}

#[test]
#[ignore = "needs redis-server"]
fn it_refuses_a_server_that_the_cluster_does_not_follow() {
    let (it, other) = (Move::begin(Redis::start(&[]), 1), Redis::start(&[]));
    let switch = |cluster, flags: &[&str], text| {
        ends_with(command("switch", &other.url(), cluster).args(flags), 1, &[text]);
    };
    switch(&it.cluster, &["--yes"], "not the current data set");
    switch(&it.cluster, &["--yes", "--back"], "has not switched yet");
    switch(&Cluster::start_new(1, &[]), &["--yes"], "run raft follow first");
    assert_eq!(other.ask(&["SET", "a", "1"]), ok());
}

#[test]
#[ignore = "needs redis-server"]
fn the_plan_tells_what_comes_and_what_cannot_and_changes_nothing() {
    let (redis, cluster) = (Redis::start(&["--databases", "20"]), Cluster::start_new(1, &[]));
    let plan = |code, texts: &[&str]| {
        ends_with(command("follow", &redis.url(), &cluster).arg("--plan"), code, texts);
    };
    run(&mut redis.client(), &["set a 1", "select 3", "rpush b x", "set c 1"]);
    let fine = [
        "Keys: 3 (string 2, list 1). Databases: 0, 3",
        "It fits",
        "supports all commands",
        "backlog",
    ];
    plan(0, &fine);

    let (mut client, mut sentinel) = (redis.client(), redis.client());
    run(&mut sentinel, &["subscribe __sentinel__:hello"]);
    run(
        &mut client,
        &["setrange long 67108864 x", "lolwut", "memory doctor", "eval \"return 1\" 0"],
    );
    run(&mut client, &["config set maxmemory-policy allkeys-lru", "acl setuser shop on"]);
    run(&mut client, &["select 17", "set far 1", "acl setuser default -psync -config|set"]);
    run(&mut cluster.client(1), &["config set maxmemory 32mb", "set own 1"]);
    let changes = redis.info().number("rdb_changes_since_last_save");
    let texts = [
        "Strings above 64.0 MiB cannot be migrated: 1, such as key \"long\" in database 0",
        "1 in database 17",
        "maxmemory is 32.0 MiB. Give",
        "does not support: LOLWUT (1), MEMORY DOCTOR (1).",
        "users \"shop\", \"default\"",
        "Cached scripts are not migrated: 1",
        "config set maxmemory-policy allkeys-lru",
        "Sentinels monitor",
        "forbids PSYNC",
        "forbids CONFIG",
        "--replace",
    ];
    plan(1, &texts);
    let mut lenient = command("follow", &redis.url(), &cluster);
    lenient.args(["--plan", "--replace", "--drop", "long-strings,databases"]);
    run(&mut redis.client(), &["acl setuser default +psync"]);
    run(&mut cluster.client(1), &["config set maxmemory 1gb"]);
    ends_with(
        &mut lenient,
        0,
        &["removes the cluster's 1 keys", "cannot be migrated", "1 in database 17"],
    );
    assert_eq!(redis.info().number("rdb_changes_since_last_save"), changes);
    assert_eq!((phase(&cluster), redis.info().number("sync_full")), (bulk("none"), 0));
}

mod newer {
    use super::*;

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn each_version_is_left_and_returned_to() {
        NEWER[1..].iter().for_each(|name| there_and_back(name, 1));
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn a_claim_of_a_deleted_entry_does_what_it_did_at_the_old_server() {
        for name in ["redis-6.2", "redis-7.2"] {
            let it = Move::begin(Redis::named(name, &[]), 1);
            let commands = [
                "xadd jobs 1 f 1",
                "xgroup create jobs g 0",
                "xreadgroup group g a streams jobs >",
                "xdel jobs 1",
                "xautoclaim jobs g b 0 0",
            ];
            run(&mut it.redis.client(), &commands);
            it.ends_with(&["--yes", LONG], 0, &["Switched"]);
        }
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn redis_6_is_fenced_only_if_it_runs_no_scripts() {
        let it = Move::begin(Redis::named("redis-6.2", &[]), 1);
        let write = ["EVAL", "return redis.call('set', 'due', '1', 'ex', 1000)", "0"];
        assert_eq!(it.redis.ask(&write), ok());
        it.ends_with(&["--yes"], 1, &["runs scripts", "--fence-by-hand"]);
        run(&mut it.redis.client(), &["config resetstat"]);
        it.ends_with(&["--yes", LONG], 0, &["Switched"]);
        assert_eq!(it.redis.ask(&write), ok(), "scripts write through the fence");
    }
}
