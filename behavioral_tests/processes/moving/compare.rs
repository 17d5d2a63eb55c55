//! The comparison of two servers finds each kind of difference, also deep in a large value, and no
//! other.

use client::{Client, Reply};
use migration::compare::compare_servers;

use super::redis::{NEWER, Redis};
use crate::common::cluster::Cluster;

/// Makes large values of each type, and a stream with many pending entries.
const LARGE: &str = "eval \"for i = 1, 2500 do
    redis.call('rpush', 'List', i) redis.call('sadd', 'Set', 'm' .. i) redis.call('hset', 'Hash', i, i)
    redis.call('zadd', 'Zset', i / 10, i) redis.call('xadd', 'Stream', i .. '-1', 'f', i)
    redis.call('set', 'key' .. i, i) end\" 0";

const DATA: &[&str] = &[
    LARGE,
    "xgroup create Stream g 0",
    "xreadgroup group g c count 2200 streams Stream >",
    "setrange Text 600000 end",
    "set \"\" \"\"",
    "set \"odd\\xff\\n\" \"\\x00\"",
    "set due 1",
    "pexpireat due 4000000000000",
    "zadd edges inf a -inf b 0.1 c 1e-300 d",
    "pfadd seen a b c",
    "pfcount seen",
    "xadd empty maxlen 0 5-1 f v",
];

/// A key of `DATA` that is copied to `K`; what one server then gets, what the other gets, and part of
/// the difference.
type Case = (&'static str, &'static str, &'static str, &'static str);

const CASES: &[Case] = &[
    ("none", "set K 1", "", "it is missing at"),
    ("key1", "set K 2", "", "its value differs starting at byte 0"),
    ("none", "set K 1", "sadd K 1", "its type is"),
    ("due", "persist K", "", "its expiry time is"),
    ("Text", "setrange K 500000 x", "", "starting at byte 500000"),
    ("Text", "append K x", "", "its length is"),
    ("seen", "pfadd K d", "", "its HyperLogLog registers differ"),
    ("List", "lset K 2400 x", "", "at index 2400"),
    ("Zset", "zincrby K 0.001 2400", "", "the score of \"2400\""),
    ("Set", "sadd K x", "sadd K y", "is missing at"),
    ("Set", "sadd K x", "", "its length is"),
    ("Hash", "hset K x 1", "", "its element \"x\" is missing at"),
    ("none", "hset K x 1", "", "its element \"x\" is missing at"),
    ("Hash", "hset K 2400 x", "", "the value of its field \"2400\""),
    ("Stream", "xadd K 2501-1 f a", "xadd K 2501-1 f b", "its entry 2501-1"),
    ("empty", "xsetid K 6-1", "", "last-generated-id"),
    ("Stream", "xgroup create K h 0", "", "its groups differ"),
    ("Stream", "xgroup setid K g 7-1", "", "last-delivered-id of its group \"g\""),
    ("Stream", "xgroup createconsumer K g d", "", "the consumers of its group"),
    ("Stream", "xack K g 2100-1", "xack K g 2101-1", "pending entry 210"),
    ("Stream", "xclaim K g c 0 2100-1", "", "pending entry 2100-1"),
    // Redis 6 lacks these, so only the other server gets them.
    (
        "Hash",
        "",
        "hpexpireat K 4000000000000 fields 1 2400",
        "the expiry time of its field \"2400\"",
    ),
    ("none", "", LIBRARY, "it is missing at"),
];

const LIBRARY: &str =
    "function load \"#!lua name=K\\nredis.register_function('f', function() end)\"";

/// It needs Redis 7.0.
const LATER_DEADLINE: Case = ("due", "pexpireat K 4000000000100", "", "its expiry time is");

/// Sends lines as one types them, and fails at an error.
pub fn run(client: &mut Client, lines: &[&str]) {
    for line in lines.iter().filter(|line| !line.is_empty()) {
        let words = client::render::split_words(line).expect("words");
        let reply = client.call(&words).expect("an answer");
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
}

fn finds([mut one, mut other]: [Client; 2], more: &[Case]) {
    [&mut one, &mut other].into_iter().for_each(|client| run(client, DATA));
    let outcome = compare_servers(&mut one, &mut other).unwrap();
    assert_eq!((outcome.differences, outcome.keys), (vec![], 2512));
    let cases = [CASES, more].concat();
    for (number, (key, at_one, at_other, _)) in cases.iter().enumerate() {
        for (client, change) in [(&mut one, at_one), (&mut other, at_other)] {
            let copy = format!("copy {key} K db 15");
            let lines = ["select 0", &copy, "select 15", change];
            let lines = lines.map(|line| line.replace('K', &format!("case{number}")));
            run(client, &lines.each_ref().map(String::as_str));
        }
    }
    for _ in 0..2 {
        let found = compare_servers(&mut one, &mut other).unwrap().differences;
        let found = Vec::from_iter(found.iter().map(ToString::to_string));
        for (number, case) in cases.iter().enumerate() {
            let is_it = |text: &String| {
                text.contains(&format!("\"case{number}\"")) && text.contains(case.3)
            };
            assert!(found.iter().any(is_it), "{case:?}: {found:#?}");
        }
        assert_eq!(found.len(), cases.len(), "{found:#?}");
        std::mem::swap(&mut one, &mut other);
    }
}

#[test]
#[ignore = "slow"]
fn each_difference_between_two_clusters_is_found() {
    let clusters = [(); 2].map(|()| Cluster::start_new(1, &[]));
    finds(clusters.each_ref().map(|it| it.client(1)), &[LATER_DEADLINE]);
}

#[test]
fn elements_are_asked_for_in_parts_that_fit_a_reply() {
    let clusters = [(); 2].map(|()| Cluster::start_new(1, &[]));
    let mut clients = clusters.each_ref().map(|it| it.client(1));
    let (small, large) = ("s".repeat(10), "L".repeat(1 << 20));
    for client in &mut clients {
        // A reply may then have 17 MiB, and the mean size of an element says little of the last.
        client.call(&[&["RPUSH", "list"], &[&*small; 9000][..]].concat()).unwrap();
        run(client, &["config set maxmemory 32mb"]);
        (0..18).for_each(|_| drop(client.call(&["RPUSH", "list", &large]).unwrap()));
    }
    run(&mut clients[0], &["rpush list a"]);
    run(&mut clients[1], &["rpush list b"]);
    let [one, other] = &mut clients;
    let found = compare_servers(one, other).unwrap().differences;
    assert!(found[0].to_string().ends_with("index 9018 differs"), "{found:?}");
}

#[test]
#[ignore = "needs redis-server"]
fn a_redis_is_compared_with_a_cluster_and_stays_as_it_is() {
    let (redis, cluster) = (Redis::start(&[]), Cluster::start_new(1, &[]));
    finds([redis.client(), cluster.client(1)], &[LATER_DEADLINE]);
    run(&mut redis.client(), &["pfadd seen new"]);
    let changes = || redis.info().number("rdb_changes_since_last_save");
    let before = changes();
    compare_servers(&mut redis.client(), &mut cluster.client(1)).unwrap();
    assert_eq!(changes(), before);
}

mod newer {
    use super::*;
    use crate::common::cluster::await_some;

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn fields_that_have_expired_do_not_count_before_they_are_removed() {
        for name in ["redis-7.4", "redis", "valkey"] {
            let (redis, cluster) = (Redis::named(name, &[]), Cluster::start_new(1, &[]));
            let [mut one, mut other] = [redis.client(), cluster.client(1)];
            run(&mut one, &["debug set-active-expire 0"]);
            for client in [&mut one, &mut other] {
                for key in ["some", "all", "more"] {
                    run(
                        client,
                        &[&format!("hset {key} a 1"), &format!("hpexpire {key} 20 fields 1 a")],
                    );
                }
                run(client, &["hset some b 1", "hset more b 1", "set clock 1 px 20"]);
                await_some("the time", || {
                    (client.call(&["GET", "clock"]).unwrap() == Reply::Nil).then_some(())
                });
            }
            run(&mut other, &["hset more c 1"]);
            let found = compare_servers(&mut one, &mut other).unwrap().differences;
            let found = Vec::from_iter(found.iter().map(ToString::to_string));
            let expected = "key \"more\" in database 0: its element \"c\" is missing";
            assert!(matches!(&found[..], [one] if one.starts_with(expected)), "{name}: {found:?}");
        }
    }

    #[test]
    #[ignore = "needs $NEWER_SERVERS"]
    fn each_version_is_compared_with_a_cluster() {
        for name in NEWER {
            let (redis, cluster) = (Redis::named(name, &[]), Cluster::start_new(1, &[]));
            finds([redis.client(), cluster.client(1)], &[]);
        }
    }
}
