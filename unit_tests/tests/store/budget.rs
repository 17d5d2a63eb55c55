//! From level 12 on, all memory of a request has one limit, eviction after it is bounded, and work
//! that depends on the operands has a price.

use messages::Level;
use servers::machine::StateMachine;
use store::capacity::{Policy, Setting};
use store::{Store, arguments, memory_commands, transactions};

use crate::keyspace::{restored_at, upgraded_to};
use crate::limits::{MIB, Node, request};

/// The working memory of a request while `maxmemory` is no more than this.
const BUDGET: u64 = 32 * MIB;

const NO_MEMORY: &str = "the request exceeds its limit of 32 MiB of memory; not applied";

/// Returns a node of level 11 and one of level 12.
fn both_levels(bytes: u64, policy: &str) -> [Node; 2] {
    [Level::ELEVENTH, Level::TWELFTH].map(|level| {
        let mut node = Node { store: upgraded_to(level, Store::new()), index: 1 };
        let policy = Policy::named(policy.as_bytes());
        assert_eq!(
            node.apply(&memory_commands::set(Setting { bytes: Some(bytes), policy })),
            "+OK"
        );
        node
    })
}

fn with_arguments(line: &str, count: usize, size: usize) -> Vec<u8> {
    let more = (0..count).map(|number| format!("{}{number:08}", "0".repeat(size - 8)));
    let words = Vec::from_iter(line.split('|').map(str::to_owned).chain(more));
    arguments::encode(words.iter().map(String::as_bytes))
}

#[test]
fn the_parts_of_a_request_share_one_limit() {
    let hoard = "local s = ('x'):rep(2^20) for i = 1, 20 do s:sub(i) end";
    let in_transaction = |lines: [&str; 2]| {
        transactions::encode(Vec::new(), lines.map(request).iter().map(Vec::as_slice))
    };
    let requests = [
        with_arguments("exists", 400_000, 24),
        with_arguments("eval|return 1|0", 300_000, 16),
        with_arguments(&format!("eval|{hoard}|0"), 1, 6 << 20),
        with_arguments("mget|long", 250_000, 24),
        request(&format!("eval|{hoard} redis.call('mget', 'long')|0")),
        request(&format!("eval|{hoard} redis.call('get', 'longer')|0")),
        in_transaction(["get|longer", &format!("eval|{hoard}|0")]),
    ];
    let [mut old, mut new] = both_levels(BUDGET, "noeviction");
    for node in [&mut old, &mut new] {
        node.run("setrange|long|12000000|x");
        node.run("setrange|longer|14000000|x");
        assert_eq!(node.run(&format!("eval|{hoard}|0")), "$-1");
    }
    for (number, request) in requests.iter().enumerate() {
        let replies = [old.apply(request), new.apply(request)];
        let is_refused = replies[1].starts_with('-') && replies[1].ends_with(NO_MEMORY);
        assert!(
            is_refused && !replies[0].starts_with('-'),
            "{number}: {:.99} {:.99}",
            replies[0],
            replies[1]
        );
    }
    assert!(new.query(&requests[0]).starts_with(b"-ERR the request exceeds"));
    assert_eq!(new.apply(&with_arguments("getset|long", 1, 15 << 20))[..9], *"$12000001");
}

#[test]
#[ignore = "slow"]
fn a_script_is_refused_before_it_allocates_too_much() {
    let ways = [
        "for i = 1, 1e9 do t[i] = i end",
        "for i = 1, 1e9 do t[-i] = i end",
        "for i = 1, 1e9 do rawset(t, i + 0.5, i) end",
        "for i = 1, 1e9 do table.insert(t, i) end",
        "for i = 1, 1e9 do pcall(table.insert, t, i, i) end",
        "local function f(...) f(...) end f(unpack({}, 1, 7000))",
        "local s = ('x'):rep(15e6) for i = 1, 99 do s:sub(i) end",
        "local s = ('x'):rep(15e6) for i = 1, 99 do s:sub(tostring(i)) end",
        "local s = ('x'):rep(7e6) s = s .. 'y' for i = 1, 1e9 do t = {t} end",
        "local s = ('x'):rep(3e4) for i = 1, 1e9 do local a, b, c = s .. i, i .. s, s .. i .. s end",
        "cmsgpack.unpack('\\221\\1\\0\\0\\0' .. ('\\1'):rep(4e6))",
        "cjson.decode('[' .. ('1,'):rep(2.2e6) .. '1]')",
        "redis.call('set', 'k', ('x'):rep(9e6)) redis.call('del', 'k') for i = 1, 1e9 do t = {t} end",
        "local s = ('x'):rep(15e6) return {s, s, s}",
    ];
    for way in ways {
        let (mut node, mut reply) = (Node::limited(BUDGET, "noeviction"), String::new());
        let script = request(&format!("eval|local t = {{}} {way}|0"));
        let peak = allocation_counter::measure(|| reply = node.apply(&script)).bytes_max;
        assert!(reply.ends_with(NO_MEMORY), "{way}: {reply}");
        assert!(peak < BUDGET + BUDGET / 8, "{way}: {} MiB", peak / MIB);
    }
}

fn full_caches() -> [Node; 2] {
    both_levels(MIB, "allkeys-random").map(|mut node| {
        node.run("eval|for i = 1, 9000 do redis.call('set', i, i) end|0");
        node
    })
}

fn evicted(node: &Node) -> u64 {
    node.gauge().capacity.evicted
}

#[test]
fn a_large_write_leaves_most_evictions_to_later_entries() {
    let [mut old, mut new] = full_caches();
    for node in [&mut old, &mut new] {
        node.batch(&[]);
        assert_eq!(node.run("setrange|large|900000|x"), ":900001");
    }
    assert!(evicted(&old) > 3_000 && old.gauge().used <= MIB, "{}", evicted(&old));
    assert!(evicted(&new) < 600 && new.gauge().used > MIB, "{}", evicted(&new));
    let mut restarted = Node { store: restored_at(Level::TWELFTH, &mut new.store), ..new };
    assert_eq!(restarted.gauge(), new.gauge());
    while new.store.next_due().is_some() {
        let before = evicted(&new);
        for node in [&mut new, &mut restarted] {
            assert_eq!(node.batch(&vec![request("set|small|1"); 2]), ["+OK"; 2]);
        }
        assert!(evicted(&new) - before < 1_100);
        assert_eq!(restarted.store.digest(), new.store.digest());
    }
    assert!(new.gauge().used <= MIB && !is_eviction_behind(&new));
}

fn is_eviction_behind(node: &Node) -> bool {
    !node.gauge().capacity.has_evicted_enough_for(usize::MAX, Level::TWELFTH)
}

/// A cache with this limit that is full of values of 1,000 bytes.
fn full_cache_at(level: Level, mebibytes: u64) -> Node {
    let mut node = Node { store: Store::new(), index: 1 };
    node.store.raise_level(level);
    let policy = Policy::named(b"volatile-ttl");
    node.apply(&memory_commands::set(Setting { bytes: Some(mebibytes * MIB), policy }));
    let fill = "eval|local v = ('v'):rep(1000) for i = 1, 1000 do redis.call('setex', ARGV[1] .. i, 999, v) end|0";
    while evicted(&node) == 0 {
        node.run(&format!("{fill}|{}:", node.index));
    }
    node
}

#[test]
fn from_level_13_on_large_writes_evict_for_themselves_instead_of_waiting() {
    let mut node = full_cache_at(Level::THIRTEENTH, 100);
    for number in 0..7 {
        let large = request(&format!("setrange|large{number}|{}|x", 12 * MIB));
        let replies = node.batch(&[large, request("set|small|1")]);
        assert!(replies[0].starts_with(':') && replies[1] == "+OK", "{replies:?}");
        let gauge = node.gauge();
        assert!(gauge.used > 110 * MIB && gauge.used <= 117 * MIB && !gauge.is_full(), "{gauge:?}");
    }
    assert_eq!(node.restarted().gauge(), node.gauge());
}

#[test]
fn eviction_in_bulk_spares_recent_keys_and_is_the_same_after_a_restart() {
    let mut node = Node::limited(8 * MIB, "allkeys-lru");
    let fill = |prefix| {
        format!(
            "eval|for i = 1, 2000 do redis.call('set', ARGV[1] .. i, ('v'):rep(100)) end|0|{prefix}:"
        )
    };
    while evicted(&node) == 0 {
        node.run(&fill(node.index));
    }
    node.run(&fill(0));
    node.run(&format!("setrange|large|{}|x", 2 * MIB));
    let (mut restarted, before) = (node.restarted(), evicted(&node));
    while node.store.next_due().is_some() {
        node.batch(&[]);
        restarted.batch(&[]);
    }
    assert_eq!(restarted.store.digest(), node.store.digest());
    assert!(evicted(&node) - before > 10_000 && node.gauge().used > 8 * MIB - 1_000);
    assert!((1..=2000).all(|number| node.ask(&format!("exists|0:{number}")) == ":1"));
}

#[test]
fn after_a_huge_write_only_another_huge_one_waits() {
    let mut node = full_cache_at(Level::THIRTEENTH, 200);
    let write = |key: &str, size: u64| request(&format!("setrange|{key}|{}|x", size * MIB));
    let before = evicted(&node);
    assert!(node.apply(&write("first", 24)).starts_with(':'));
    assert!(evicted(&node) - before < 1_100, "it has blocked the node");
    assert!(node.apply(&write("second", 24)).contains("until more keys are evicted"));
    assert!(node.apply(&write("ordinary", 16)).starts_with(':'));
    while !node.gauge().capacity.has_evicted_enough_for(25 << 20, Level::THIRTEENTH) {
        node.batch(&[]);
    }
    assert!(node.apply(&write("second", 24)).starts_with(':'));
}

#[test]
fn from_level_14_on_a_write_that_waits_for_eviction_is_marked() {
    let text = "OOM command not allowed until more keys are evicted; not applied, safe to repeat";
    let script =
        "eval|redis.call('incr', 'runs') redis.pcall('setrange', 'second', 24 * 2^20, 'x')|0";
    for (level, mark) in [(Level::THIRTEENTH, ""), (Level::FOURTEENTH, " \x02")] {
        let mut node = full_cache_at(level, 200);
        assert!(node.run(&format!("setrange|first|{}|x", 24 * MIB)).starts_with(':'));
        assert_eq!(node.run(script), format!("-{text}{mark}"));
        let discarded = format!("-EXECABORT Transaction discarded because of: {text}{mark}");
        assert_eq!(node.exec(&["incr|runs", script]), discarded);
        assert_eq!(node.ask("exists|runs"), ":0");
    }
}

#[test]
fn a_cache_is_full_only_when_nothing_can_be_evicted() {
    let mut node = Node::limited(MIB, "volatile-lru");
    node.run("setrange|lasting|2000000|x");
    assert!(node.gauge().is_full() && node.run("set|a|1").starts_with("-OOM"));
}

#[test]
fn at_level_12_growth_is_held_back_until_eviction_has_caught_up() {
    let mut node = full_cache_at(Level::TWELFTH, 20);
    let write = |key: &str| request(&format!("setrange|{key}|{}|x", 12 * MIB));
    assert!(node.apply(&write("first")).starts_with(':'));
    let replies = node.batch(&[request("set|a|1"), write("second"), request("set|b|1")]);
    assert_eq!(replies[0], "+OK");
    assert!(replies[1].starts_with("-OOM") && replies[1].contains("until more keys are evicted"));
    assert!(replies[2].ends_with("await eviction; not applied, safe to repeat"), "{replies:?}");
    let mut restarted = Node { store: restored_at(Level::TWELFTH, &mut node.store), ..node };
    assert_eq!(restarted.apply(&write("second")), replies[1]);
    while is_eviction_behind(&node) {
        node.batch(&[]);
    }
    assert!(node.apply(&write("second")).starts_with(':'));
}

#[test]
fn large_writes_go_on_far_above_a_lowered_limit() {
    let mut node = Node::limited(99 * MIB, "volatile-ttl");
    node.run(
        "eval|local v = ('v'):rep(1000) for i = 1, 25000 do redis.call('setex', i, 999, v) end|0",
    );
    node.apply(&memory_commands::set(Setting { bytes: Some(MIB), policy: None }));
    assert_eq!(node.run("setrange|large|9000000|x"), ":9000001");
}

/// The steps at level 11 are replicated state.
#[test]
fn extreme_operands_cost_more_from_level_12_on() {
    let halfway = "2.4703282292062327209e-324";
    let mut nodes = both_levels(BUDGET, "noeviction");
    let lines = [
        "incrbyfloat|f|1e-4900".to_owned(),
        "hincrbyfloat|h|f|1e4900".into(),
        format!("zcount|z|{halfway}|1"),
        "zrange|z|0|-1|withscores".into(),
        "sort|l".into(),
        "scan|0|count|1".into(),
        "set|new|1".into(),
        "flushall".into(),
    ];
    for node in &mut nodes {
        node.run("zadd|z|1e300|a|2e300|b");
        node.run(&format!("rpush|l|{halfway}|{halfway}"));
        node.run("eval|for i = 1, 99 do redis.call('set', i, i) end redis.call('set', ('k'):rep(4e6), 1)|0");
    }
    let steps = lines.map(|line| {
        let [old, new] =
            nodes.each_mut().map(|node| (node.run(&line), node.store.steps_of_entry()));
        assert!(old.0 == new.0 && new.1 > 2 * old.1, "{line}: {old:?} {new:?}");
        old.1
    });
    assert_eq!(steps, [649, 1_314, 115, 154, 220, 1_313, 48, 16]);
}
