//! The memory that a node really uses: pressure, fragmentation, and what clients make it keep.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use client::{Client, Reply};

use super::limits::{MIB, await_limit, is_error};
use super::sentinel::sentinel;
use crate::common::cluster::{Cluster, ask, await_some, ok};
use crate::common::{TIMEOUT, raft};

const SMALL: (&str, &str) = ("RAFT_MEMORY", "256MiB");
const LONG_TIMEOUTS: (&str, &str) = ("RAFT_CLIENT_TIMEOUT", "15s");

fn resident(cluster: &mut Cluster, node: usize) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.node(node).pid().unwrap()));
    let status = status.unwrap();
    let kibibytes = status.split("RssAnon:").nth(1).unwrap().split_whitespace().next().unwrap();
    kibibytes.parse::<u64>().unwrap() << 10
}

/// Returns a request with many numbered words between two others.
fn with_names(head: &str, count: usize, name: &str, tail: &str) -> Vec<String> {
    let names = String::from_iter((0..count).map(|number| format!(" {name}{number:06}")));
    format!("{head}{names} {tail}").split_whitespace().map(String::from).collect()
}

/// Fills a cache until its second node, which is too small for `maxmemory`, is under pressure.
fn under_pressure() -> Cluster {
    let limit =
        [("RAFT_MAXMEMORY", "1GiB"), ("RAFT_MAXMEMORY_POLICY", "allkeys-random"), LONG_TIMEOUTS];
    let mut cluster = Cluster::bootstrap(3, &limit);
    cluster.set(2, "RAFT_MEMORY", "96MiB");
    cluster.start_all();
    await_limit(&cluster, 1, 1024 * MIB);
    cluster.ask(1, &["rpush", "queue", "a", "b"]);
    for mebibyte in 0..100 {
        let script = "#!lua flags=allow-oom\nredis.call('set', ARGV[1], ('x'):rep(2^20))";
        assert_eq!(cluster.ask(1, &["eval", script, "0", &mebibyte.to_string()]), Reply::Nil);
    }
    cluster.caught_up();
    await_some("pressure", || (cluster.info(1).number("raft_memory_pressure") == 1).then_some(()));
    cluster
}

fn await_writes(cluster: &Cluster) {
    await_some("a write", || (cluster.ask(1, &["set", "a", "1"]) == ok()).then_some(()));
}

#[test]
#[ignore = "slow"]
fn one_voters_pressure_stops_growth_until_data_is_deleted() {
    let cluster = under_pressure();
    assert!(cluster.status(2)["troubles"].to_string().contains("memory-pressure"));
    let before = cluster.caught_up();
    (0..50).for_each(|_| assert!(is_error(&cluster.ask(1, &["set", "a", "1"]), "OOM")));
    assert!(cluster.caught_up() < before + 50, "they have entered the log");
    assert!(is_error(&cluster.ask(3, &["eval", "redis.call('set', 'a', 1)", "0"]), "OOM"));
    let moves = "return redis.call('rpush', 'busy', redis.call('lpop', 'queue'))";
    assert_eq!(cluster.ask(2, &["eval", moves, "0"]), Reply::Integer(1));
    assert_eq!(cluster.ask(2, &["dbsize"]), Reply::Integer(102));

    let mut large = cluster.client(2);
    await_some("a watched key", || {
        let reply = large.call(&["watch", &"k".repeat(6 << 20)]);
        (!matches!(reply, Ok(Reply::Error(_)))).then_some(())
    });
    await_some("a closed connection", || {
        (cluster.info(2).number("connected_clients") == 1).then_some(())
    });
    let mut crowd = Vec::from_iter((0..80).map(|_| cluster.client(2)));
    assert!(crowd[79].call(&["ping"]).ok().is_none_or(|it| is_error(&it, "max number of clients")));
    assert_eq!(cluster.ask(2, &["flushall"]), ok());
    await_writes(&cluster);
}

#[test]
#[ignore = "slow"]
fn the_pressure_of_a_dead_node_ends() {
    let mut cluster = under_pressure();
    cluster.kill(2);
    await_writes(&cluster);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs prlimit")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn a_limit_that_changes_is_followed() {
    let mut cluster = Cluster::start_new(1, &[]);
    let pid = cluster.node(1).pid().unwrap();
    // Above the 1 GiB that the allocator has reserved, or the node could start no further thread.
    let arguments = [format!("--pid={pid}"), format!("--data={}", 2048 * MIB)];
    assert!(std::process::Command::new("prlimit").args(arguments).status().unwrap().success());
    await_limit(&cluster, 1, 768 * MIB);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn the_holes_between_values_are_given_back_also_after_a_snapshot_was_installed() {
    let mut cluster = Cluster::start_new(3, &[LONG_TIMEOUTS]);
    let for_each = |cluster: &Cluster, body: &str| {
        let script =
            format!("local v = ('x'):rep(2000) for n = ARGV[1], ARGV[1] + 999 do {body} end");
        for first in (0..15_000).step_by(1_000) {
            assert_eq!(cluster.ask(1, &["eval", &script, "0", &first.to_string()]), Reply::Nil);
        }
    };
    for_each(
        &cluster,
        "redis.call('set', n, v) redis.call('zadd', 'z', n, v..n) redis.call('hset', 'h'..n, 1, v)",
    );
    [1, 2].into_iter().for_each(|node| drop(cluster.ask(node, &["raft.snapshot"])));
    cluster.kill_all();
    fs::remove_dir_all(cluster.data_directory(3)).unwrap();
    cluster.start_all();
    cluster.log_where(3, |line| line.contains("has everything, and votes"));
    for_each(
        &cluster,
        "if n % 7 > 0 then redis.call('del', n, 'h'..n) redis.call('zrem', 'z', v..n) end",
    );
    let most = cluster.info(1).number("used_memory") * 3 / 2 + 24 * MIB;
    for node in 1..=3 {
        await_some("a dense heap", || (resident(&mut cluster, node) < most).then_some(()));
    }
    assert!(
        raft().args(["verify", "--at", &cluster.address(1)]).output().unwrap().status.success()
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
#[cfg_attr(target_os = "linux", ignore = "slow")]
fn an_idle_connection_takes_at_most_10_kib() {
    let mut cluster = Cluster::start_new(1, &[]);
    let pipeline = vec![vec!["echo".to_owned(), "x".repeat(60)]; 300];
    let use_once = |mut client: Client| {
        client.send_all(&pipeline).unwrap();
        pipeline.iter().for_each(|_| drop(client.receive().unwrap()));
        client
    };
    use_once(cluster.client(1));
    let before = resident(&mut cluster, 1);
    let idle = Vec::from_iter((0..600).map(|_| use_once(cluster.client(1))));
    let each = resident(&mut cluster, 1).saturating_sub(before) / idle.len() as u64;
    assert!(each <= 10 << 10, "{each}");
}

#[test]
#[ignore = "slow"]
fn waiters_subscribers_and_trackers_share_the_memory_of_clients() {
    let cluster = Cluster::start_new(1, &[SMALL, LONG_TIMEOUTS]);
    let is_refused = |words: &[String]| is_error(&cluster.client(1).call(words).unwrap(), "OOM");
    assert!(is_refused(&with_names("blpop", 100_000, "k", "0.01")));
    assert!(is_refused(&with_names("unsubscribe", 100_000, "c", "")));
    let waits = with_names("blpop", 20_000, "k", "0.01");
    let mut subscriber = cluster.client(1);
    subscriber.send(&with_names("subscribe", 35_000, "c", "")).unwrap();
    (0..35_000).for_each(|_| drop(subscriber.receive().unwrap()));
    assert!(is_refused(&waits));
    let tracks = with_names("client tracking on bcast", 20_000, "prefix p", "");
    let mut trackers = [(); 8].map(|()| cluster.client(1));
    let accepted = trackers.iter_mut().map(|it| it.call(&tracks).unwrap()).filter(|it| *it == ok());
    assert!((1..6).contains(&accepted.count()));
    drop((subscriber, trackers));
    await_some("room for a waiter", || (!is_refused(&waits)).then_some(()));

    let head = format!("xreadgroup group {} c block 1 streams", "g".repeat(50_000));
    let reply =
        cluster.client(1).call(&with_names(&head, 1_000, "s", &"> ".repeat(1_000))).unwrap();
    assert!(is_error(&reply, "would exceed 16 MiB"));
}

#[test]
#[ignore = "slow"]
fn the_nodes_own_replies_to_a_transaction_are_bounded() {
    let cluster = Cluster::start_new(1, &[SMALL]);
    let mut client = cluster.client(1);
    ask(&mut client, &["multi"]);
    (0..10_000).for_each(|_| drop(ask(&mut client, &["info"])));
    let Reply::Array(replies) = ask(&mut client, &["exec"]) else { panic!("no replies") };
    assert!(!is_error(&replies[1_000], "") && is_error(&replies[9_999], "exceed 16 MiB"));
}

#[test]
#[ignore = "slow"]
fn clients_without_a_login_get_little_memory_on_both_ports() {
    let mut cluster = Cluster::bootstrap(1, &[("RAFT_CLIENT_PASSWORD", "correct horse")]);
    cluster.start(1);
    let word = format!("$16000\r\n{}\r\n", "x".repeat(16_000));
    let channels = (0..9).map(|number| format!("subscribe {number:016000}\r\n"));
    let requests = [
        (cluster.address(1), format!("*10\r\n{}", word.repeat(9))),
        (sentinel(&cluster, 1), channels.collect()),
    ];
    for (address, request) in requests {
        let mut strangers = Vec::from_iter((0..60).map(|_| TcpStream::connect(&address).unwrap()));
        for stream in &mut strangers {
            stream.set_write_timeout(Some(TIMEOUT)).unwrap();
            drop(stream.write_all(request.as_bytes()));
            stream.set_nonblocking(true).unwrap();
        }
        await_some("half of them closed", || {
            let is_open = |error: std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
            strangers.retain_mut(|stream| stream.read_to_end(&mut Vec::new()).is_err_and(is_open));
            (strangers.len() < 30).then_some(())
        });
        assert_eq!(cluster.ask(1, &["auth", "correct horse"]), ok());
    }
}

#[test]
fn only_memory_that_cannot_be_evicted_is_warned_of() {
    let cluster = Cluster::start_new(1, &[]);
    let (mut client, value) = (cluster.client(1), "x".repeat(100_000));
    let mut run = |line: &str| {
        let words = line.split(' ').map(|word| if word == "VALUE" { &value } else { word });
        assert!(!matches!(ask(&mut client, &Vec::from_iter(words)), Reply::Error(_)), "{line}");
        let info = cluster.info(1);
        let is_warned = cluster.status(1)["troubles"].to_string().contains("\"memory\"");
        (info.number("raft_memory_unevictable"), info.number("used_memory"), is_warned)
    };
    let (empty, ..) = run("config set maxmemory 1mb maxmemory-policy volatile-random");
    let (_, small, _) = run("rpush jobs first");
    assert_eq!(run("expire jobs 1000").0, empty);
    for _ in 0..9 {
        let (unevictable, _, is_warned) = run("rpush jobs VALUE");
        assert_eq!((unevictable, is_warned), (empty, false));
    }
    let (unevictable, used, is_warned) = run("persist jobs");
    assert_eq!((unevictable, is_warned), (used, true));
    assert!(cluster.status(1)["troubles"].to_string().contains("volatile-random cannot evict"));
    assert_eq!(run("config set maxmemory-policy allkeys-random"), (empty, used, false));
    assert_eq!(run("config set maxmemory-policy noeviction"), (used, used, true));
    run("config set maxmemory-policy volatile-ttl");
    for line in
        ["expire jobs 1000", "rename jobs moved", "move moved 3", "set a VALUE ex 9", "del a"]
    {
        assert_eq!(run(line).0, empty, "{line}");
    }
    assert_eq!(run("rpush jobs first").0, small);
}
