//! Times to live of hash fields: their expiry, and their way through snapshots, `DUMP` and the
//! limits. `redis/newer.rs` compares their commands with running servers.

use messages::{Level, LogTime};
use redis_server::replies::{bulk_content, split_array};
use servers::machine::StateMachine;
use servers::machine::hooks::Hosting;
use store::{Store, arguments, transactions};

use crate::keyspace::{at, upgraded_to};
use crate::limits::{MIB, Node, request};

impl Node {
    fn after(lines: &[&str]) -> Node {
        let mut node = Node::new();
        lines.iter().for_each(|line| assert!(!node.run(line).starts_with('-'), "{line}"));
        node
    }

    /// Lets time pass, and then applies an entry without a command.
    fn wait(&mut self, millis: u64) {
        self.index += millis;
        self.batch(&[]);
    }

    /// Applies entries as long as the leader would add some. Returns their number.
    fn settle(&mut self) -> usize {
        let is_due =
            |node: &Node| node.store.next_due().is_some_and(|it| it <= at(node.index).time);
        (0..1000).take_while(|_| is_due(self) && self.batch(&[]).is_empty()).count()
    }

    fn dumped(&self, key: &str) -> Vec<u8> {
        bulk_content(&self.query(&request(&format!("dump|{key}")))).unwrap().to_vec()
    }

    fn restore(&mut self, key: &str, payload: &[u8]) -> String {
        self.apply(&arguments::encode([b"restore", key.as_bytes(), b"0", payload]))
    }
}

/// Fills `h` with fields that expire after a second, and takes several records of a snapshot.
const MANY: &str = "eval|for i = 1, 9000 do \
    redis.call('hsetex', 'h', 'px', 1000, 'fields', 1, 'field' .. i, i) end|0";

/// A small hash `s` whose field `a` has expired, but waits for its removal behind many others.
fn behind() -> Node {
    let mut node = Node::after(&[MANY, "hset|h|stays|1", "hset|s|a|5|b|2", "rpush|l|s"]);
    node.run("hpexpire|s|1000|fields|1|a");
    node.run("hsetex|only|px|1000|fields|1|a|1");
    node.wait(2000);
    node
}

#[test]
fn a_field_lives_through_its_last_millisecond_and_the_hash_ends_with_its_last_field() {
    let mut node = Node::after(&["hsetex|h|px|100|fields|1|a|1", "hsetex|h|px|200|fields|1|b|2"]);
    node.wait(98);
    assert_eq!(node.ask("hpttl|h|fields|2|a|b"), "*2 :0 :101");
    node.wait(0);
    assert_eq!(node.ask("hgetall|h"), "%1 $1 b $1 2");
    node.wait(100);
    assert_eq!((node.store.len(), node.store.next_due()), (0, None));
    assert_eq!(node.gauge().used, Node::new().gauge().used);
}

#[test]
fn no_command_sees_a_field_that_has_expired_and_is_not_removed_yet() {
    let mut node = behind();
    for (line, reply) in [
        ("hget|s|a", "$-1"),
        ("hmget|s|a|b", "*2 $-1 $1 2"),
        ("hexists|s|a", ":0"),
        ("hstrlen|s|a", ":0"),
        ("hlen|s", ":1"),
        ("hlen|h", ":1"),
        ("hgetall|s", "%1 $1 b $1 2"),
        ("hkeys|h", "*1 $5 stays"),
        ("hscan|s|0|novalues", "*2 $1 0 *1 $1 b"),
        ("hrandfield|s|-2", "*2 $1 b $1 b"),
        ("hrandfield|h|5", "*1 $5 stays"),
        ("httl|s|fields|2|a|b", "*2 :-2 :-1"),
        ("sort_ro|l|by|nosort|get|*->a|get|*->b", "*2 $-1 $1 2"),
        ("exists|only", ":0"),
        ("keys|o*", "*0"),
        ("dbsize", ":4"),
    ] {
        assert_eq!(node.ask(line), reply, "{line}");
    }
    for (lines, replies) in [
        (["hset|s|a|1", "hkeys|s"], "*2 :1 *2 $1 b $1 a"),
        (["hsetnx|s|a|1", "httl|s|fields|1|a"], "*2 :1 *1 :-1"),
        (["hincrby|s|a|1", "httl|s|fields|1|a"], "*2 :1 *1 :-1"),
        (["hdel|s|a|b|b", "exists|s"], "*2 :1 :0"),
        (["hpersist|s|fields|1|a", "hgetex|s|persist|fields|1|a"], "*2 *1 :-2 *1 $-1"),
        (["hsetex|s|fxx|fields|1|a|1", "hgetdel|s|fields|1|a"], "*2 :0 *1 $-1"),
        (["lpush|only|a", "type|only"], "*2 :1 +list"),
    ] {
        assert_eq!(node.restarted().exec(&lines), replies, "{lines:?}");
    }
}

#[test]
fn each_entry_removes_a_bounded_number_and_a_restored_node_removes_the_same() {
    let mut node = behind();
    let mut again = node.restarted();
    for _ in 0..3 {
        assert_eq!(again.store.quick_digest(), node.store.quick_digest());
        assert_eq!(again.store.digest(), node.store.digest());
        [&mut node, &mut again].into_iter().for_each(|each| each.wait(0));
    }
    assert_eq!(node.settle(), 9002_usize.div_ceil(512) - 4);
    assert_eq!((node.store.len(), node.store.next_due()), (3, None));
    let plain = Node::after(&["hset|s|b|2"]);
    assert_eq!(node.ask("memory|usage|s"), plain.ask("memory|usage|s"));
}

#[test]
fn writes_remove_expired_fields_faster_than_they_set_deadlines() {
    let mut node = behind();
    node.run(&MANY.replace("'h'", "'other'"));
    assert_eq!(node.settle(), 0);
}

#[test]
fn a_read_waits_for_an_entry_if_a_field_of_its_hash_has_expired_since_the_last() {
    let node = Node::after(&["hset|h|a|1|b|2", "hset|other|a|1", "hpexpire|h|10|fields|1|a"]);
    let due = node.store.next_due().unwrap();
    let waits = |line, now| node.store.is_due(&request(line), now);
    assert!(waits("hlen|h", due) && !waits("hlen|h", LogTime(due.0 - 1)));
    assert!(!waits("hlen|other", due));
}

#[test]
fn watch_notices_an_expiry_once_and_no_command_that_changes_nothing() {
    let watch = |node: &Node| {
        let reply = node.query(&transactions::versions_query(&[b"s"]));
        let version = bulk_content(split_array(&reply).unwrap()[0]).unwrap();
        transactions::encode(vec![b"s", version], std::iter::empty())
    };
    let mut node = Node::after(&["hset|s|a|1|b|2", "hpexpire|s|100|fields|1|a"]);
    let exec = watch(&node);
    for line in ["hpersist|s|fields|1|b", "hexpire|s|9|nx|fields|1|a", "hgetex|s|fields|1|a"] {
        node.run(line);
        assert_eq!(node.apply(&exec), "*0", "{line}");
    }
    node.wait(100);
    assert_eq!(node.apply(&exec), "*-1");

    let mut node = behind();
    let exec = watch(&node);
    node.settle();
    assert_eq!(node.apply(&exec), "*0");
}

#[test]
fn deadlines_go_where_their_hash_goes() {
    let mut node = Node::after(&[
        "hsetex|a|px|100|fields|1|f|1",
        "hsetex|a|pxat|200|fields|1|g|1",
        "copy|a|b",
        "copy|a|c",
        "copy|a|d",
        "copy|a|kept",
        "hpersist|kept|fields|1|f",
        "rename|a|e",
        "move|b|1",
        "swapdb|1|2",
        "pexpire|c|100000",
        "set|d|string",
    ]);
    node.wait(200);
    assert_eq!((node.store.len(), node.store.next_due()), (2, None));
    assert_eq!(node.ask("hgetall|kept"), "%1 $1 f $1 1");
}

#[test]
fn a_transaction_that_is_rolled_back_leaves_the_deadlines_as_they_were() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    node.run("hset|h|a|1|b|2");
    node.run("hpexpire|h|100|fields|1|a");
    let changes = ["hpersist|h|fields|1|a", "hpexpire|h|5|fields|1|b", "setrange|x|40000000|x"];
    assert!(node.exec(&changes).starts_with("-EXECABORT"));
    node.wait(100);
    assert_eq!(node.ask("hgetall|h"), "%1 $1 b $1 2");
    assert_eq!(
        (node.ask("object|encoding|h").as_str(), node.store.next_due()),
        ("$8 listpack", None)
    );
}

#[test]
fn deadlines_count_towards_the_memory_limit() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    let script = "eval|for i = 1, 30000 do redis.call(unpack(ARGV)) ARGV[2] = i end|0";
    assert_eq!(node.run(&format!("{script}|hset|0|a|1")), "$-1");
    let before = node.gauge().used;
    assert!(node.run(&format!("{script}|hexpire|0|9|fields|1|a")).starts_with("-OOM"));
    assert_eq!(node.gauge().used, before);
}

#[test]
fn a_field_that_has_expired_does_not_come_back_when_the_clocks_are_set_back() {
    let mut node = Node::after(&[&MANY.replace("'px'", "'pxat'"), "hset|h|stays|1"]);
    node.wait(2000);
    node.store.on_wall_time(at(node.index), 1000);
    node.wait(0);
    assert_eq!(node.ask("hlen|h"), ":1");
}

#[test]
fn dump_and_a_dump_as_commands_keep_the_deadlines() {
    let mut node = Node::after(&[MANY, "hset|h|stays|1", "hpexpireat|h|5000|fields|1|field7"]);
    let (payload, mut text) = (node.dumped("h"), Vec::new());
    store::dump::write(&node.store, &mut text).unwrap();
    let (mut parser, mut rest) = (redis_server::parser::Parser::new(1 << 20), &text[..]);
    let commands = Vec::from_iter(std::iter::from_fn(|| {
        let mut command = Vec::new();
        (!rest.is_empty()).then(|| parser.read(&mut rest, &mut command).unwrap()).map(|_| command)
    }));
    let (mut restored, mut loaded) = (Node::new(), Node::new());
    assert_eq!(restored.restore("h", &payload), "+OK");
    loaded.batch(&commands);
    for each in [&mut node, &mut restored, &mut loaded] {
        assert_eq!(each.ask("hpexpiretime|h|fields|3|field7|field8|stays"), "*3 :5000 :1002 :-1");
        assert!(each.dumped("h") == payload);
        each.wait(2000);
        assert_eq!(each.ask("hlen|h"), ":2");
    }
    assert_eq!(restored.restore("rest", &node.dumped("h")), "+OK");
    assert_eq!(restored.ask("hlen|rest"), ":2");
}

/// Or nodes of the two versions would hold different data.
#[test]
fn below_level_10_all_that_is_newer_than_redis_7_0_is_refused_as_before() {
    let payload = Node::after(&["hsetex|h|px|100|fields|1|a|1"]).dumped("h");
    let mut node = Node { store: upgraded_to(Level::NINTH, Store::new()), index: 1 };
    assert!(node.restore("h", &payload).contains("version or checksum"));
    node.run("hset|h|a|1");
    for (line, error) in [
        ("hexpire|h|1|fields|1|a", "unknown command"),
        ("set|a|1|ifne|2", "syntax error"),
        ("hscan|h|0|novalues", "syntax error"),
        ("zrank|z|a|withscore", "wrong number of arguments"),
        ("eval|return redis.call('zrevrank', 'z', 'a', 'withscore')|0", "Wrong number of args"),
        ("eval|return os.clock()|0", "nonexistent global variable 'os'"),
    ] {
        assert!(node.run(line).contains(error), "{line}");
    }
    let version = "eval|return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}|0";
    assert_eq!(node.run(version), "*2 $6 7.0.15 :458767");
    node.store.raise_level(Level::TENTH);
    assert_eq!(node.run(version), "*2 $5 7.4.7 :459783");
}
