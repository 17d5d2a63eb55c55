//! Nothing that a client sends ends a cluster: the memory limit, long requests, slow clients.

use std::io::{BufRead, BufReader, Read, Write};

use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use behavioral_tests::borders::{self, Request};
use client::{Client, Reply};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::common::cluster::{Cluster, await_some, builder, bulk, ok};
use crate::common::shape::Shape;
use crate::common::socket::Socket;
use crate::common::{self, raft, raft_as_operator};
use crate::program::output::failed;

pub const MIB: u64 = 1 << 20;

/// A script that keeps a node busy for a second or more.
const LONG: &str = "local n = 0 for i = 1, 2e8 do n = n + 1 end return n";

pub fn is_error(reply: &Reply, part: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.contains(part))
}

pub fn await_limit(cluster: &Cluster, node: usize, bytes: u64) {
    await_some("the limit", || (cluster.info(node).number("maxmemory") == bytes).then_some(()));
}

/// Starts three nodes as after `ulimit -d` of 256 MiB. Their program lies in the directory.
fn capped() -> (Cluster, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let program = directory.path().join("raft");
    let script = format!("#!/bin/sh\nulimit -d 262144\nexec '{}' \"$@\"\n", common::program());
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let mut cluster =
        Cluster::create(&builder(3, &[("RAFT_CLIENT_TIMEOUT", "15s")]).program(&program));
    cluster.start_all();
    await_limit(&cluster, 1, 24 * MIB);
    (cluster, directory)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's ulimit -d")]
fn a_forgotten_queue_is_refused_before_memory_ends() {
    let (mut cluster, _program) = capped();
    cluster.log_where(1, |line| line.contains("since the smallest voter has 160"));
    let job = "j".repeat(MIB as usize);
    let refusal =
        (0..60).map(|_| cluster.ask(2, &["rpush", "q", &job])).find(|reply| is_error(reply, ""));
    assert!(is_error(&refusal.expect("a refusal"), "OOM command not allowed"));
    cluster.log_where(2, |line| line.contains("WARN") && line.contains("raise maxmemory"));
    assert!(
        cluster.status(2)["troubles"]
            .as_array()
            .unwrap()
            .iter()
            .any(|each| each["kind"] == "memory")
    );
    cluster.kill_all();
    cluster.start_all();
    assert!(is_error(&cluster.ask(1, &["set", "a", "1"]), "OOM"));
    assert_eq!(cluster.ask(1, &["del", "q"]), Reply::Integer(1));
    assert_eq!(cluster.ask(1, &["set", "a", "1"]), ok());
}

#[test]
#[ignore = "slow"]
fn a_limit_that_is_set_at_one_node_holds_at_all_and_outlives_a_restart() {
    let mut cluster = Cluster::start_new(
        3,
        &[("RAFT_MAXMEMORY", "2MB"), ("RAFT_MAXMEMORY_POLICY", "AllKeys-Random")],
    );
    await_limit(&cluster, 1, 2 * MIB);
    assert_eq!(cluster.info(1).text("maxmemory_policy"), "allkeys-random");
    let set = ["config", "set", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru"];
    assert_eq!(cluster.ask(2, &set), ok());
    let shown =
        Reply::Array(["maxmemory", "1048576", "maxmemory-policy", "allkeys-lru"].map(bulk).into());
    assert_eq!(cluster.ask(3, &["config", "get", "maxmemory*"]), shown);
    let fill = "for i = 1, 3000 do redis.call('set', i, ('x'):rep(1000)) end";
    cluster.ask(1, &["eval", fill, "0"]);
    cluster.kill_all();
    cluster.start_all();
    cluster.caught_up();
    assert_eq!(cluster.ask(1, &["config", "get", "maxmemory*"]), shown);
    let [one, two, three] = [1, 2, 3].map(|node| cluster.ask(node, &["keys", "*"]));
    assert!(one == two && two == three);
    assert!((2_000..2_300).contains(&cluster.info(1).number("evicted_keys")));
}

#[test]
#[ignore = "slow"]
fn a_long_script_causes_no_election_and_no_error() {
    let quick =
        [("RAFT_HEARTBEAT", "50ms"), ("RAFT_ELECTION", "600ms"), ("RAFT_CLIENT_TIMEOUT", "1500ms")];
    // Three nodes that share slow cores with other tests need half a minute.
    let cluster = Cluster::start_new(3, &[&quick[..], &[("RAFT_MAX_BUSY", "300s")]].concat());
    cluster.caught_up();
    let (leader, term) = cluster.leader_after(0);
    let [mut long, mut other] = [leader, cluster.others(leader)[0]]
        .map(|node| Client::connect(&cluster.address(node), Duration::from_secs(300)).unwrap());
    let running = thread::spawn(move || long.call(&["eval", LONG, "0"]).unwrap());
    let mut count = 0;
    while !running.is_finished() || count == 0 {
        count += 1;
        assert_eq!(other.call(&["incr", "n"]).unwrap(), Reply::Integer(count));
    }
    assert_eq!(running.join().unwrap(), Reply::Integer(200_000_000));
    assert_eq!(other.call(&["incr", "n"]).unwrap(), Reply::Integer(count + 1));
    assert_eq!(cluster.leader_after(0), (leader, term));
}

#[test]
#[ignore = "slow"]
fn a_leader_that_is_busy_for_longer_than_max_busy_is_replaced() {
    let settings =
        [("RAFT_HEARTBEAT", "50ms"), ("RAFT_ELECTION", "400ms"), ("RAFT_MAX_BUSY", "200ms")];
    let mut cluster = Cluster::start_new(3, &settings);
    cluster.caught_up();
    let (leader, term) = cluster.leader_after(0);
    let mut long = cluster.client(leader);
    long.send(&["eval_ro", "while true do end", "0"]).unwrap();
    cluster.log_where(leader, |line| line.contains("busy with one request"));
    // The old leader is not asked: it answers only when the script has used up its steps.
    for node in cluster.others(leader) {
        await_some("another leader", || {
            let info = cluster.info(node);
            info.leader().filter(|new| *new != leader && info.number("raft_term") > term)
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_pipeline_that_is_read_late_gets_all_its_replies() {
    let cluster =
        Cluster::start_new(1, &[("RAFT_CLIENT_TIMEOUT", "700ms"), ("RAFT_MAXMEMORY", "8MiB")]);
    await_limit(&cluster, 1, 8 * MIB);
    cluster.ask(1, &["setrange", "page", "39999", "x"]);
    let mut stream = Socket::connect(&cluster.address(1));
    stream.write_all(&b"GETEX page\r\nINCR n\r\n".repeat(1_500)).unwrap();
    thread::sleep(Duration::from_secs(1));
    let mut replies = BufReader::new(stream).lines().map(Result::unwrap);
    for count in 1..=1_500 {
        assert_eq!(replies.next().unwrap(), "$40000");
        assert_eq!(replies.nth(1).unwrap(), format!(":{count}"));
    }
}

#[test]
#[ignore = "slow"]
fn clients_that_leave_their_replies_unread_are_disconnected_when_buffers_are_full() {
    let mut cluster = Cluster::start_new(1, &[("RAFT_MEMORY", "256MiB")]);
    cluster.ask(1, &["setrange", "page", "11999999", "x"]);
    let ask = |_| {
        let mut stream = Socket::connect(&cluster.address(1));
        stream.write_all(b"GET page\r\nQUIT\r\n").unwrap();
        stream
    };
    let streams = Vec::from_iter((0..20).map(ask));
    cluster.log_where(1, |line| line.contains("limit for client buffers"));
    await_some("all are answered", || {
        (cluster.info(1).number("connected_clients") <= 4).then_some(())
    });
    assert!(cluster.info(1).number("used_memory_peak") < 200 * MIB);
    let whole = |mut stream: Socket| {
        stream.read_to_end(&mut Vec::new()).is_ok_and(|bytes| bytes > 12_000_000)
    };
    assert_eq!(streams.into_iter().map(whole).filter(|is_whole| *is_whole).count(), 3);
}

/// `TEST_SECONDS=600 TEST_SEED=2` in the environment make it longer, and another.
#[test]
#[ignore = "slow"]
fn small_nodes_live_through_requests_at_the_borders_and_restarts() {
    let number = |name, usual| env::var(name).map_or(usual, |text| text.parse().unwrap());
    let (mut cluster, directory) = capped();
    let mut random = StdRng::seed_from_u64(number("TEST_SEED", 1));
    let (end, mut count) = (Instant::now() + Duration::from_secs(number("TEST_SECONDS", 20)), 0);
    while Instant::now() < end {
        count += 1;
        let node = random.random_range(1..=3);
        let commands = match borders::request(&mut |end| random.random_range(0..end)) {
            Request::One(words) => vec![words],
            Request::Transaction(all) => {
                [vec![vec!["multi".into()]], all, vec![vec!["exec".into()]]].concat()
            }
        };
        let mut client = cluster.client(node);
        client.set_timeout(Duration::from_secs(90)).unwrap();
        client.send_all(&commands).unwrap();
        commands.iter().for_each(|_| drop(client.receive().expect("a reply")));
        if count % 40 == 0 {
            cluster.kill(node);
            cluster.start(node);
        }
        cluster
            .all()
            .into_iter()
            .for_each(|node| assert_eq!(cluster.node(node).take_exit_description(), None));
    }
    cluster.ask(1, &["config", "set", "maxmemory", "1gb"]);
    let digests = await_some("backups at one position", || {
        let backups = [1, 2, 3].map(|node| {
            let file = directory.path().join(format!("{node}-{}", random.random::<u64>()));
            let output = raft()
                .arg("backup")
                .arg(file)
                .args(["--at", &cluster.address(node)])
                .output()
                .unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            let after = |word| Some(text.split_once(word)?.1.split(',').next()?.to_owned());
            after("up to ").zip(after("digest "))
        });
        let backups: Vec<_> = backups.into_iter().collect::<Option<_>>()?;
        backups.iter().all(|(position, _)| *position == backups[0].0).then_some(backups)
    });
    println!("{count} requests; {digests:?}");
    assert!(digests.iter().all(|each| *each == digests[0]), "{digests:?}");
}

#[test]
#[ignore = "slow"]
fn a_node_with_little_memory_lowers_the_limit_only_when_the_data_fit() {
    add_small_nodes("RAFT_MEMORY", "128MiB");
}

#[test]
#[ignore = "slow"]
fn a_node_with_a_low_maxmemory_lowers_the_limit_only_when_the_data_fit() {
    add_small_nodes("RAFT_MAXMEMORY", "16MiB");
}

/// Replaces one node and adds another, both with a setting that allows 16 MiB of data.
fn add_small_nodes(key: &'static str, value: &str) {
    let settings = [("RAFT_MEMORY", "2GiB"), ("RAFT_MAXMEMORY_POLICY", "allkeys-random")];
    let mut cluster = Cluster::create(&builder(3, &settings).spare_nodes(1));
    cluster.start_all();
    await_limit(&cluster, 2, 1024 * MIB);
    for key in 0..20 {
        cluster.ask(2, &["setrange", &key.to_string(), "1000000", "x"]);
    }
    cluster.kill(1);
    fs::remove_dir_all(cluster.data_directory(1)).unwrap();
    cluster.set(1, key, value);
    cluster.start(1);
    cluster.log_where(1, |line| line.contains("has everything, and votes"));
    let added = cluster.join().expect("a node with the settings of the first");
    let add = ["member", "add", &cluster.address(added), "--yes", "--at", &cluster.address(2)];
    if Shape::current() == Shape::Secure {
        failed(&raft().args(add).output().unwrap(), 1, "A new node has no ACL users yet");
    }
    assert!(raft_as_operator().args(add).output().unwrap().status.success());
    let warns = |node| cluster.status(node)["troubles"].to_string().contains("small-node");
    await_some("both warnings", || (warns(1) && warns(added)).then_some(()));
    assert_eq!(cluster.ask(2, &["dbsize"]), Reply::Integer(20));
    assert_eq!(cluster.info(2).number("maxmemory"), 1024 * MIB);

    cluster.ask(2, &["flushall"]);
    await_limit(&cluster, 2, 16 * MIB);
    await_some("no warning", || (!warns(1) && !warns(added)).then_some(()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_node_takes_no_huge_pages() {
    let mut cluster = Cluster::start_new(1, &[]);
    let pid = cluster.node(1).pid().expect("it runs");
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}
