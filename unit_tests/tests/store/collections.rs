//! Hashes, lists, sets and sorted sets are the same on every node, whatever snapshots and queries
//! it has seen.

use std::collections::BTreeSet;
use std::ops::Range;

use messages::Level;
use redis_server::parser::{Parser, Progress};
use servers::machine::StateMachine;
use servers::machine::hooks::Scheduling;
use store::{Store, arguments};

use crate::keyspace::{at, is_reply, request, restored, run, upgraded, upgraded_to};

const READS: [&str; 4] = ["hgetall h", "lrange l 0 -1", "smembers s", "zrange z 0 -1 withscores"];

fn numbers(range: Range<usize>) -> String {
    range.map(|number| format!(" {number} {number}")).collect()
}

fn add(store: &mut Store, range: Range<usize>) {
    for start in ["hset h", "rpush l", "sadd s", "zadd z"] {
        assert!(run(store, &format!("{start}{}", numbers(range.clone()))).starts_with(':'));
    }
}

fn remove(store: &mut Store, range: Range<usize>) {
    for start in ["hdel h", "srem s", "zrem z"] {
        run(store, &format!("{start}{}", numbers(range.clone())));
    }
}

fn filled(count: usize) -> Store {
    let mut store = upgraded(Store::new());
    add(&mut store, 0..count);
    store
}

fn contents(store: &mut Store) -> [String; 4] {
    READS.map(|line| run(store, line))
}

/// The numbers among the strings of a reply.
fn members(reply: &str) -> Vec<u64> {
    reply.split(' ').filter_map(|word| word.parse().ok()).collect()
}

#[test]
fn a_node_restored_from_a_snapshot_shows_the_same_order_ever_after() {
    for count in [30, 300] {
        let mut store = filled(count);
        remove(&mut store, 20..count);
        let mut copy = restored(&mut store);
        for store in [&mut store, &mut copy] {
            add(store, 500..510);
            run(store, "spop s 3");
        }
        assert_eq!((contents(&mut copy), copy.digest()), (contents(&mut store), store.digest()));
    }
}

/// Prefetching sees commands before anybody has checked them.
#[test]
fn prefetching_takes_any_arguments_and_changes_nothing() {
    let (store, words) = (filled(2_000), ["0", "1999", "2000", "-inf", "inf", "nan", "x", ""]);
    let digest = store.digest();
    for (one, other) in words.iter().flat_map(|one| words.map(|other| (one, other))) {
        let requests = ["h", "l", "s", "z"].map(|key| ["any", key, one, other].map(str::as_bytes));
        let beginnings =
            |words: [&[u8]; 4]| [1, 2, 3, 4].map(|n| arguments::encode(words[..n].to_vec()));
        let commands = requests.map(beginnings);
        store.prefetch(&commands.iter().flatten().map(Vec::as_slice).collect::<Vec<_>>());
    }
    assert_eq!(store.digest(), digest);
}

#[test]
fn a_snapshot_has_short_chunks_and_no_later_change() {
    let mut store = filled(20_000);
    // So many keys expire before it that it is still there.
    (0..100).for_each(|key| drop(run(&mut store, &format!("set {key} 1 px 1"))));
    run(&mut store, "pexpire l 2");
    run(&mut store, "copy z z db 3");
    store.advance(at(9));
    let (digest, mut chunks, mut copy) = (store.digest(), store.snapshot(), store.fresh());
    remove(&mut store, 0..99);
    copy.raise_level(Level::NEWEST);
    while let Some(chunk) = chunks.next() {
        assert!(chunk.len() < 100 << 10);
        copy.restore(&chunk).unwrap();
    }
    assert_eq!(copy.digest(), digest);
    assert_eq!(run(&mut store, "3: zcard z"), ":20000");
}

#[test]
fn a_snapshot_restores_every_type_under_a_key_of_any_length() {
    for (length, count) in [(300, 2), (5_000, 2), (200_000, 2), (5_000, 20_000)] {
        let (mut store, key) = (upgraded(Store::new()), "k".repeat(length));
        for name in ["hset", "rpush", "sadd", "zadd", "mset"] {
            let more = if name == "mset" { " v" } else { "" };
            let line = format!("{name} {key}{name}{more}{}", numbers(0..count));
            assert!(!run(&mut store, &line).starts_with('-'), "{name}");
        }
        assert_eq!(restored(&mut store).digest(), store.digest(), "{length}");
    }
}

#[test]
fn a_digest_shows_type_order_members_and_values() {
    let lines = [
        "rpush k a b",
        "rpush k b a",
        "sadd k a b",
        "hset k a b",
        "hset k a c",
        "zadd k 1 a",
        "zadd k 2 a",
    ];
    let digests = lines.map(|line| {
        let mut store = upgraded(Store::new());
        run(&mut store, line);
        store.digest()
    });
    assert_eq!(BTreeSet::from(digests).len(), lines.len());
}

#[test]
fn draws_differ_from_each_other_but_not_between_nodes() {
    let (mut asked, mut other) = (filled(200), filled(200));
    let draws = (0..4_000).map(|_| {
        let mut reply = Vec::new();
        asked.query(&request("srandmember s"), &mut reply);
        reply
    });
    assert_eq!(draws.collect::<BTreeSet<_>>().len(), 200);
    for line in
        ["srandmember s 150", "eval return(redis.call('hrandfield','h',150)) 0", "spop s 150"]
    {
        let reply = run(&mut asked, line);
        assert_eq!(reply, run(&mut other, line));
        assert_eq!(BTreeSet::from_iter(members(&reply)).len(), 150);
    }
    assert_eq!(run(&mut asked, "scard s"), ":50");
}

#[test]
fn at_level_9_a_script_pays_for_its_own_work_alone() {
    let script =
        "eval for\ti=1,999\tdo\tredis.call('sintercard',2,'s','s')redis.call('incr','n')end 0";
    let rounds = [0, 9].map(|queries| {
        let mut store = upgraded_to(Level::NINTH, Store::new());
        add(&mut store, 0..2_000);
        (0..queries).for_each(|_| store.query(&request("sunion s s"), &mut Vec::new()));
        assert!(run(&mut store, script).starts_with('-'));
        members(&run(&mut store, "get n"))[0]
    });
    assert_eq!(rounds[0], rounds[1]);
}

#[test]
fn a_scan_sees_each_lasting_member_once_and_any_node_goes_on_from_its_cursor() {
    for (scan, words) in [("hscan h", 2), ("sscan s", 1), ("zscan z", 2)] {
        let (mut store, mut cursor, mut seen) = (filled(500), 0, Vec::new());
        for change in [add, remove].iter().cycle() {
            let reply = members(&run(&mut store, &format!("{scan} {cursor} count 90")));
            assert!(reply.len() <= 1 + 90 * words && reply[0] < 1 << 53);
            seen.extend(reply[1..].iter().copied().step_by(words).filter(|member| *member < 500));
            cursor = reply[0];
            if cursor == 0 {
                break;
            }
            change(&mut store, 500..900);
            store = restored(&mut store);
        }
        seen.sort_unstable();
        assert_eq!(seen, Vec::from_iter(0..500));
    }
}

#[test]
fn a_dump_makes_the_same_collections_also_if_it_is_loaded_twice() {
    let (mut store, mut copy, mut dump) = (filled(12_000), filled(1), Vec::new());
    run(&mut store, "zadd z -inf a 0.1 b");
    run(&mut store, "pexpire z 500");
    store::dump::write(&store, &mut dump).unwrap();
    let (mut parser, mut rest, mut command) = (Parser::new(1 << 20), &dump[..], Vec::new());
    while let Progress::Request = parser.read(&mut rest, &mut command).unwrap() {
        copy.apply(at(1), &std::mem::take(&mut command), &mut Vec::new());
    }
    assert!(contents(&mut copy) == contents(&mut store));
    assert_eq!(run(&mut copy, "pttl z"), ":500");
}

/// A restored node adds up the sizes of the elements, whereas a removal adjusts their sum.
#[test]
fn removing_a_range_leaves_the_memory_of_the_remaining_elements() {
    for (first, last) in [(0, 2500), (500, 2999), (300, 2600), (1000, 1400), (0, 1499), (0, 1500)] {
        let mut store = filled(3000);
        run(&mut store, &format!("zremrangebyrank z {first} {last}"));
        run(&mut store, &format!("ltrim l {first} {}", first + 400));
        let mut copy = restored(&mut store);
        for line in ["memory usage z", "memory usage l"] {
            let usage = run(&mut store, line);
            assert!(usage.starts_with(':'), "{usage}");
            assert_eq!(usage, run(&mut copy, line), "{line} after {first}..={last}");
        }
    }
}

#[test]
fn a_restored_list_has_members_of_any_size_and_can_be_changed() {
    let mut store = filled(100);
    for size in [0, 3000, 3000, 1, 5000, 65_535, 65_536, 2, 70_000, 70_000] {
        run(&mut store, &format!("rpush l {} 1 two", "x".repeat(size)));
    }
    run(&mut store, "eval redis.call('restore','restored',0,redis.call('dump','l')) 0");
    for line in ["llen KEY", "linsert KEY before two new", "lrem KEY 0 1", "rpush KEY last"] {
        let [original, restored] = ["l", "restored"].map(|key| {
            [line, "lrange KEY 0 -1"].map(|line| run(&mut store, &line.replace("KEY", key)))
        });
        assert!(original == restored, "{line}");
    }
}

#[test]
fn what_is_too_much_is_refused_and_changes_nothing() {
    let mut store = filled(5_000);
    let push = format!("lpush l {}", "x".repeat(14 << 20));
    (0..5).for_each(|_| drop(run(&mut store, &push)));
    for (line, reply) in [
        ("lpop l 5", "-ERR reply exceeds 64 MiB"),
        ("lmpop 1 l left count 5", "-ERR reply exceeds 64 MiB"),
        ("dump l", "-ERR reply exceeds 64 MiB"),
        ("srandmember s -9223372036854775807", "-ERR value is out of range"),
        (&format!("sunionstore l{}", " s".repeat(7_000)), "-ERR the command would visit"),
        (&format!("sort s store l{}", " get #".repeat(7_000)), "-ERR the command would visit"),
        ("llen l", ":10005"),
    ] {
        assert!(is_reply(&run(&mut store, line), reply), "{line:.30}");
    }
}

#[test]
fn a_user_reaches_no_other_keys_through_options() {
    let mut store = filled(3);
    assert_eq!(run(&mut store, "acl setuser default resetkeys ~z ~store"), "+OK");
    for line in [
        "sort z store z by store store l",
        "sort z by l*",
        "sort_ro z get *",
        "zunionstore l 1 z",
        "zunion 2 z s",
        "georadiusbymember z 1 1 m storedist l",
        "georadius z 1 1 1 m store z store l",
        "lmpop 1 l left",
    ] {
        assert!(run(&mut store, line).contains("permissions"), "{line}");
    }
    assert_eq!(run(&mut store, "sort z by store store z"), ":3");
}

#[test]
fn a_search_finds_places_beyond_the_date_line_and_the_poles() {
    let mut store = upgraded(Store::new());
    run(&mut store, "geoadd g 179.9 0 1 -179.9 0 2 180 0 3 10 85 4 -170 85 5 0 -85.05112878 6");
    for (area, found) in [
        ("-180 0 byradius 12", 1..4),
        ("179 0 bybox 300 1", 1..4),
        ("10 84 byradius 1300", 4..6),
        ("0 0 byradius inf", 1..7),
    ] {
        let reply = run(&mut store, &format!("geosearch g fromlonlat {area} km"));
        assert_eq!(BTreeSet::from_iter(members(&reply)), found.collect(), "{area}");
    }
}

#[test]
fn a_hyperloglog_counts_closely_and_survives_any_byte() {
    for count in [50, 50_000] {
        let mut store = upgraded(Store::new());
        (0..10).for_each(|part| {
            drop(run(
                &mut store,
                &format!("pfadd p{}", numbers(part * count / 10..(part + 1) * count / 10)),
            ))
        });
        run(&mut store, &format!("pfadd half{}", numbers(0..count / 2)));
        run(&mut store, "pfmerge p half");
        let estimate: usize = run(&mut store, "pfcount p")[1..].parse().unwrap();
        assert!(estimate.abs_diff(count) <= count / 50, "{estimate}");
        for byte in 0..256 {
            run(&mut store, "copy p q replace");
            run(&mut store, &format!("bitfield q set u8 #{} {byte}", byte % 23));
            let reply = run(&mut store, ["pfadd q a", "pfcount q"][byte % 2]);
            assert!(
                [":", "-WRONGTYPE", "-INVALIDOBJ"].iter().any(|start| reply.starts_with(start))
            );
        }
    }
}

#[test]
fn the_estimate_of_memory_follows_the_content() {
    let usage =
        |count| run(&mut filled(count), "memory usage h samples 0")[1..].parse::<usize>().unwrap();
    assert!(usage(1) < 100 && (8_000..80_000).contains(&usage(1_000)));
    assert_eq!(run(&mut filled(1), "memory usage none"), "$-1");
}

/// Logs and snapshots of level 9 rely on the limits of the small form, the hash of members and the
/// draws.
#[test]
fn orders_and_draws_stay_what_they_were() {
    let popped = [128, 129].map(|count| members(&run(&mut filled(count), "spop s 3")));
    assert_eq!(popped, [[52, 85, 49], [71, 78, 66]]);
}

/// Released programs keep the trees of a shrunk collection, and their replies must stay the same.
#[test]
fn a_shrunk_collection_keeps_the_order_and_the_cursors_of_a_large_one() {
    for (add, remove, scan, encoding) in [
        ("hset K M 1", "hdel", "hscan", "hashtable"),
        ("sadd K M", "srem", "sscan", "hashtable"),
        ("zadd K 1 M", "zrem", "zscan", "skiplist"),
    ] {
        let (store, long) = (&mut upgraded(Store::new()), "x".repeat(9_000));
        for key in ["tree", "packed"] {
            let add = |member: &str| add.replace('K', key).replace('M', member);
            run(store, &add(&long));
            (0..10).for_each(|number| drop(run(store, &add(&format!("m{number}")))));
            run(store, &format!("{remove} packed {long}"));
            (10..30).for_each(|number| drop(run(store, &add(&format!("m{number}")))));
        }
        let first = run(store, &format!("{scan} packed 0 count 3"));
        let next = first.split(' ').nth(2).unwrap();
        assert_ne!(next, "0");
        for cursor in ["0", next] {
            let [tree, packed] = ["tree", "packed"]
                .map(|key| run(store, &format!("{scan} {key} {cursor} match m* count 99")));
            assert_eq!(tree, packed);
        }
        assert!(run(store, "object encoding packed").ends_with(encoding));
        assert_eq!(restored(store).digest(), store.digest());
    }
}
