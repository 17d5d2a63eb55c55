//! Streams in snapshots, in `DUMP` and under the limits. `redis/random_streams.rs` compares their
//! commands with a running Redis.

use messages::Level;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use servers::machine::StateMachine;
use store::Store;
use store::arguments::{self, Arguments};

use crate::keyspace::upgraded_to;
use crate::limits::{MIB, Node, request};

const FULL: &str = "xinfo|stream|x|full|count|0";

/// A stream of several records, with holes, two groups, and pending entries that are gone.
fn filled() -> Node {
    let mut node = Node::new();
    for line in [
        "eval|for i = 1, 9000 do redis.call('xadd', 'x', i, 'f' .. i % 7 / 5, ('v'):rep(i % 90)) end|0",
        "xgroup|create|x|g|0",
        "xgroup|create|x|h|$",
        "xgroup|createconsumer|x|h|idle",
        "xreadgroup|group|g|a|count|300|streams|x|>",
        "xclaim|x|g|b|0|7|250",
        "xdel|x|250|9000",
        "xtrim|x|minid|120",
    ] {
        assert!(!node.run(line).starts_with('-'), "{line}");
    }
    node
}

/// Returns all that a client can see of the stream, but for how it lies in memory.
fn seen(node: &Node) -> Vec<u8> {
    let reply = node.query(&request(FULL));
    let begin =
        reply.windows(17).position(|word| word == b"last-generated-id").expect("a description");
    reply[begin..].to_vec()
}

#[test]
fn a_restored_node_has_the_same_stream_and_trims_it_alike() {
    let mut node = filled();
    let mut again = node.restarted();
    assert!(seen(&again) == seen(&node));
    assert_eq!(again.run("xtrim|x|maxlen|~|4321"), node.run("xtrim|x|maxlen|~|4321"));
    assert_eq!(again.store.digest(), node.store.digest());
}

#[test]
fn dump_and_restore_keep_groups_and_pending_entries() {
    let mut node = filled();
    // The payload has no place for the time at which a consumer last got an entry.
    node.run("xgroup|delconsumer|x|h|idle");
    let (before, reply) = (seen(&node), node.query(&request("dump|x")));
    let payload =
        &reply[reply.iter().position(|byte| *byte == b'\n').unwrap() + 1..reply.len() - 2];
    assert_eq!(
        node.apply(&arguments::encode([&b"restore"[..], b"x", b"0", payload, b"replace"])),
        "+OK"
    );
    assert!(seen(&node) == before);
}

#[test]
fn a_dump_as_commands_makes_the_same_entries_and_groups() {
    let (node, mut again, mut text) = (filled(), Node::new(), Vec::new());
    store::dump::write(&node.store, &mut text).unwrap();
    let (mut parser, mut rest) = (redis_server::parser::Parser::new(1 << 20), &text[..]);
    while !rest.is_empty() {
        let mut command = Vec::new();
        parser.read(&mut rest, &mut command).unwrap();
        assert!(
            !again.apply(&command).starts_with('-'),
            "{:?}",
            Arguments::decode_unchecked(&command).next()
        );
    }
    for line in ["xrange|x|-|+", "xinfo|groups|x", "xpending|x|g"] {
        assert!(again.query(&request(line)) == node.query(&request(line)), "{line}");
    }
}

#[test]
fn an_empty_stream_keeps_its_last_id_and_its_groups() {
    let mut node = filled();
    node.run("xtrim|x|maxlen|0");
    let mut node = node.restarted();
    assert!(node.run("xadd|x|9000|f|v").contains("equal or smaller"));
    assert!(
        node.run("xreadgroup|group|g|b|streams|x|0").ends_with("*2 $3 7-0 *-1 *2 $5 250-0 *-1")
    );
}

#[test]
fn a_delivery_whose_reply_is_too_long_leaves_the_group_where_it_was() {
    let mut node = Node::limited(32 * MIB, "noeviction");
    node.run("eval|for i = 1, 20 do redis.call('xadd', 'x', i, 'f', ('v'):rep(1e6)) end|0");
    node.run("xgroup|create|x|g|0");
    assert!(node.run("xreadgroup|group|g|a|streams|x|>").starts_with("-ERR reply exceeds"));
    assert_eq!(node.run("xpending|x|g"), "*4 :0 $-1 $-1 *-1");
}

#[test]
fn a_consumer_that_gets_nothing_is_seen_but_not_active_and_changes_no_watched_stream() {
    let mut node = Node::new();
    node.run("xgroup|create|x|g|0|mkstream");
    let read = "xreadgroup|group|g|a|streams|x|>";
    node.run(read);
    assert!(node.run("xinfo|consumers|x|g").ends_with("idle :1 $8 inactive :-1"));
    node.run("xadd|x|1|f|v");
    node.run(read);
    let watch = store::transactions::versions_query(&[b"x"]);
    let version = node.query(&watch);
    node.index += 100;
    node.run(read);
    assert!(node.restarted().run("xinfo|consumers|x|g").ends_with("idle :1 $8 inactive :102"));
    assert_eq!(node.query(&watch), version);
}

/// Compares each claim with `XPENDING`, which does not use the index.
#[test]
fn a_claim_takes_the_longest_idle_entries_whatever_has_changed_them() {
    let (mut node, mut random) = (Node::new(), StdRng::seed_from_u64(1));
    node.run("eval|for i = 1, 40 do redis.call('xadd', 'x', i, 'f', 'v') end|0");
    node.run("xgroup|create|x|g|0");
    node.run("xreadgroup|group|g|a|streams|x|>");
    let expected_and_claimed = "eval|\
        local idle, expected, claimed = {}, {}, {} \
        for _, it in ipairs(redis.call('xpending', 'x', 'g', '-', '+', 99)) do \
          if it[3] >= 20 and #redis.call('xrange', 'x', it[1], it[1]) > 0 then \
            table.insert(idle, {it[1], it[3] * 100 - tonumber(it[1]:match('%d+'))}) end end \
        table.sort(idle, function(a, b) return a[2] > b[2] end) \
        for i = 1, math.min(3, #idle) do expected[i] = idle[i][1] end \
        local got = redis.call('xreadgroup', 'group', 'g', 'b', 'count', 3, 'claim', 20, \
                               'streams', 'x', '>') \
        for i, it in ipairs(got and got[1][2] or {}) do claimed[i] = it[1] end \
        return {table.concat(expected, ','), table.concat(claimed, ',')}|0";
    let mut claims = 0;
    for _ in 0..300 {
        let (id, idle) = (random.random_range(1..=40), random.random_range(0..40));
        match random.random_range(0..30) {
            0 => drop(node.run(&format!("xdel|x|{id}"))),
            1 => drop(node.run("xgroup|delconsumer|x|g|b")),
            2 => drop(node.run("xgroup|setid|x|g|$")),
            3 => node = node.restarted(),
            4..8 => drop(node.run(&format!("xack|x|g|{id}"))),
            8..10 => drop(node.run("xreadgroup|group|g|a|count|2|streams|x|0")),
            _ => drop(node.run(&format!("xclaim|x|g|a|0|{id}|force|idle|{idle}"))),
        }
        let reply = node.run(expected_and_claimed);
        let lists = Vec::from_iter(reply.split('$').skip(1).map(str::trim));
        assert!(lists.len() == 2 && lists[0] == lists[1], "{reply}");
        claims += usize::from(reply.contains("-0"));
    }
    assert!(claims > 100, "{claims}");
}

#[test]
fn only_the_first_claim_visits_all_pending_entries() {
    let mut node = Node::new();
    node.run("eval|for i = 1, 9000 do redis.call('xadd', 'x', i, 'f', 'v') end|0");
    node.run("xgroup|create|x|g|0");
    node.run("xreadgroup|group|g|a|streams|x|>");
    let steps = [(); 2].map(|()| {
        assert_eq!(node.run("xreadgroup|group|g|b|claim|3600000|streams|x|>"), "*-1");
        node.store.steps_of_entry()
    });
    assert!(steps[1] * 100 < steps[0], "{steps:?}");
}

#[test]
fn ids_at_their_borders_never_wrap() {
    let (mut node, most) = (Node::new(), u64::MAX);
    node.run(&format!("xadd|x|{most}-{}|f|v", most - 1));
    assert!(node.run("xadd|x|*|f|v").ends_with(&format!("{most}-{most}")));
    assert!(node.run("xadd|x|*|f|v").contains("exhausted"));
    assert_eq!(node.run(&format!("xread|streams|x|{most}-{most}")), "*-1");
}

#[test]
fn deletions_heed_the_groups_that_refer_to_an_entry() {
    let mut node = Node::new();
    node.run("eval|for i = 1, 9 do redis.call('xadd', 'x', i, 'f', i) end|0");
    for (group, count) in [("g", 8), ("h", 7)] {
        node.run(&format!("xgroup|create|x|{group}|0"));
        node.run(&format!("xreadgroup|group|{group}|c|count|{count}|streams|x|>"));
    }
    for (line, reply) in [
        ("xackdel|x|g|acked|ids|3|1|2|9", "*3 :2 :2 :-1"),
        ("xackdel|x|h|acked|ids|2|1|3", "*2 :1 :2"),
        ("xdelex|x|acked|ids|3|1|2|9", "*3 :-1 :2 :2"),
        ("xdelex|x|ids|2|2|2", "*2 :1 :-1"),
        ("xack|x|h|2", ":1"),
        ("xdelex|x|delref|ids|1|4", "*1 :1"),
        ("xack|x|g|4|5", ":1"),
        ("xack|x|h|4|5", ":1"),
        ("xtrim|x|maxlen|0|acked", ":1"),
        ("xadd|x|delref|minid|7|10|f|v", "$4 10-0"),
        ("xpending|x|g", "*4 :2 $3 7-0 $3 8-0 *1 *2 $1 c $1 2"),
        ("xlen|x", ":4"),
    ] {
        assert_eq!(node.run(line), reply, "{line}");
    }
    let mut old = Node { store: upgraded_to(Level::ELEVENTH, Store::new()), index: 1 };
    assert!(old.run("xdelex|x|ids|1|1").starts_with("-ERR unknown command"));
    assert_eq!(old.run("xtrim|x|maxlen|0|acked"), "-ERR syntax error");
}

#[test]
fn an_entry_is_not_added_if_its_trim_is_too_much_work() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    node.run("eval|for i = 1, 800 do redis.call('xadd', 'x', i, 'f', 1) redis.call('xgroup', 'create', 'x', i, 0) end|0");
    let before = node.data();
    assert!(node.run("xadd|x|delref|maxlen|0|*|f|1").contains("steps of work"));
    assert!(node.data() == before);
}

/// A stream with three entries, of which `XNACK` has released the first at this level.
fn with_a_released_entry(level: Level) -> Node {
    let mut node = Node { store: upgraded_to(level, Store::new()), index: 1 };
    for id in 1..=3 {
        node.run(&format!("xadd|x|{id}|f|v"));
    }
    node.run("xgroup|create|x|g|0");
    node.run("xreadgroup|group|g|a|count|1|streams|x|>");
    assert_eq!(node.run("xnack|x|g|fail|ids|1|1"), ":1");
    node
}

const ONLY_THE_RELEASED: &str = "*1 *4 $3 1-0 $0  :-1 :1";

#[test]
fn a_consumer_with_an_empty_name_owns_no_released_entry() {
    for level in [Level::THIRTEENTH, Level::FOURTEENTH] {
        for first_use in ["xreadgroup|group|g||count|1|streams|x|>", "xclaim|x|g||0|2|force"] {
            // The restart raises the level.
            let mut node = with_a_released_entry(level).restarted();
            assert_eq!(node.ask("xpending|x|g|-|+|9"), ONLY_THE_RELEASED);
            assert_eq!(node.run("xreadgroup|group|g||streams|x|0"), "^1 *2 $1 x *0");
            assert!(node.run(first_use).contains("2-0"));
            let mut node = node.restarted();
            assert_eq!(node.run("xgroup|delconsumer|x|g|"), ":1");
            assert_eq!(node.ask("xpending|x|g|-|+|9"), ONLY_THE_RELEASED);
            assert!(node.run("xreadgroup|group|g|b|claim|0|streams|x|>").contains("1-0"));
        }
    }
}

#[test]
fn a_released_entry_stays_released_through_dump_and_restore() {
    let copy = "eval|redis.call('restore', 'x', 0, redis.call('dump', 'x'), 'replace') return 1|0";
    let mut node = with_a_released_entry(Level::FOURTEENTH);
    assert_eq!(node.run(copy), ":1");
    assert_eq!(node.ask("xpending|x|g|-|+|9"), ONLY_THE_RELEASED);
    assert!(node.ask("xinfo|consumers|x|g").starts_with("*1 "));

    node.run("xreadgroup|group|g||streams|x|>");
    assert_eq!(node.run(copy), ":1");
    assert_eq!(node.run("xgroup|delconsumer|x|g|"), ":2");
    assert_eq!(node.ask("xpending|x|g|-|+|9"), ONLY_THE_RELEASED);
}
