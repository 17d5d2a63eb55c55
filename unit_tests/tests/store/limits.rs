//! From level 10 on, a request that meets a limit of work or memory has no effect, and says so.

use messages::{Level, NodeId};
use servers::machine::StateMachine;
use store::capacity::{Policy, Setting, VoterReport};
use store::memory_commands::{self, Gauge};
use store::{Store, arguments, transactions};

use crate::keyspace::{at, restored, upgraded};

pub const MIB: u64 = 1 << 20;

/// A store that gives each request an entry, a millisecond after the last.
pub struct Node {
    pub store: Store,
    pub index: u64,
}

/// Encodes words that `|` separates.
pub fn request(line: &str) -> Vec<u8> {
    arguments::encode(line.split('|').map(str::as_bytes).collect::<Vec<_>>())
}

fn text(reply: &[u8]) -> String {
    String::from_utf8_lossy(&reply[..reply.len().min(400)]).trim_end().replace("\r\n", " ")
}

impl Node {
    pub fn new() -> Node {
        Node { store: upgraded(Store::new()), index: 1 }
    }

    pub fn limited(bytes: u64, policy: &str) -> Node {
        let (mut node, policy) = (Node::new(), Policy::named(policy.as_bytes()));
        assert_eq!(
            node.apply(&memory_commands::set(Setting { bytes: Some(bytes), policy })),
            "+OK"
        );
        node
    }

    pub fn restarted(&mut self) -> Node {
        Node { store: restored(&mut self.store), index: self.index }
    }

    /// Applies requests in one entry.
    pub fn batch(&mut self, requests: &[Vec<u8>]) -> Vec<String> {
        self.index += 1;
        let mut at = at(self.index);
        self.store.advance(at);
        let apply = |request: &Vec<u8>| {
            let mut reply = Vec::new();
            self.store.apply(at, request, &mut reply);
            at.place += 1;
            text(&reply)
        };
        requests.iter().map(apply).collect()
    }

    pub fn apply(&mut self, request: &[u8]) -> String {
        self.batch(&[request.to_vec()]).remove(0)
    }

    pub fn run(&mut self, line: &str) -> String {
        self.apply(&request(line))
    }

    pub fn exec(&mut self, lines: &[impl AsRef<str>]) -> String {
        let requests = Vec::from_iter(lines.iter().map(|line| request(line.as_ref())));
        self.apply(&transactions::encode(Vec::new(), requests.iter().map(Vec::as_slice)))
    }

    pub fn tell(&mut self, node: u64, memory: u64, configured: Setting) {
        let told =
            memory_commands::report_host(NodeId(node), Some(VoterReport { memory, configured }));
        assert_eq!(self.apply(&told), "+OK");
    }

    pub fn query(&self, query: &[u8]) -> Vec<u8> {
        let mut reply = Vec::new();
        self.store.query(query, &mut reply);
        reply
    }

    pub fn ask(&self, line: &str) -> String {
        text(&self.query(&request(line)))
    }

    pub fn gauge(&self) -> Gauge {
        Gauge::decode(&self.query(memory_commands::GAUGE_QUERY)).unwrap()
    }

    pub fn data(&self) -> (Vec<u8>, u64) {
        let mut dump = Vec::new();
        store::dump::write(&self.store, &mut dump).unwrap();
        (dump, self.gauge().used)
    }
}

/// Changes of every kind, of the keys that [`filled`] makes.
const CHANGES: [&str; 19] = [
    "set|new|1",
    "incr|number",
    "setrange|long|5|changed",
    "append|long|more",
    "setbit|long|900000|1",
    "pexpire|long|500000",
    "persist|brief",
    "hset|hash|field|2|other|3",
    "lpop|list|2",
    "lmove|list|list2|left|left",
    "spop|set|300",
    "zincrby|scores|5|a",
    "copy|set|set2",
    "rename|number|renamed",
    "move|hash|3",
    "del|scores",
    "swapdb|0|3",
    "flushall",
    "set|long|after",
];

fn filled() -> Node {
    let mut node = Node::limited(8 * MIB, "noeviction");
    for line in [
        "set|number|1",
        "setrange|long|100000|x",
        "set|brief|1|ex|1000",
        "hset|hash|field|1",
        "rpush|list|a|b|c",
        "eval|for i = 1, 2000 do redis.call('sadd', 'set', i) redis.call('set', i, i) end|0",
        "zadd|scores|1|a|2|b",
    ] {
        assert!(!node.run(line).starts_with('-'), "{line}");
    }
    node
}

#[test]
fn a_transaction_that_meets_a_limit_has_no_effect() {
    let mut node = filled();
    let before = node.data();
    for count in 0..=CHANGES.len() {
        let reply = node.exec(&[&CHANGES[..count], &["setrange|huge|40000000|x"]].concat());
        assert!(reply.starts_with("-EXECABORT") && reply.contains("not applied"), "{reply}");
        assert!(node.data() == before, "after {count} changes");
    }
    assert!(!node.exec(&CHANGES).contains("-ERR"));
    assert_eq!(node.ask("get|long"), "$5 after");
}

#[test]
fn a_script_that_meets_a_limit_has_no_effect_and_cannot_catch_that() {
    let mut node = filled();
    let before = node.data();
    let changes =
        CHANGES.map(|line| format!("redis.call('{}')", line.replace('|', "', '"))).join(" ");
    for (ending, limit) in [
        ("pcall(function() while true do end end)", "steps of work"),
        ("pcall(string.rep, 'x', 2^30)", "MiB of memory"),
        ("redis.pcall('setrange', 'huge', 40000000, 'x')", "OOM"),
        (
            "local s = ('x'):rep(2^20) local t = {} for i = 1, 19 do t[i] = s end return t",
            "exceeds",
        ),
    ] {
        let reply = node.run(&format!("eval|{changes} {ending}|0"));
        assert!(reply.contains(limit) && reply.contains("not applied"), "{ending}: {reply}");
        assert!(node.data() == before, "{ending}");
    }
    assert!(node.run(&format!("eval|{changes} error('its own')|0")).contains("its own"));
    assert_eq!(node.ask("get|long"), "$5 after");
}

#[test]
fn users_and_libraries_are_rolled_back_too() {
    let mut node = filled();
    let library = "function|load|#!lua name=lib\nredis.register_function('f', function() end)";
    let reply = node.exec(&["acl|setuser|ann|on", library, "setrange|huge|40000000|x"]);
    assert!(reply.starts_with("-EXECABORT"), "{reply}");
    assert_eq!(node.run("function|list"), "*0");
    assert_eq!(node.run("acl|deluser|ann"), ":0");
}

#[test]
fn the_replies_to_one_entry_are_bounded() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    node.run(&format!("setrange|page|{}|x", MIB - 1));
    let reply = node.exec(&["getex|page|ex|600"; 600]);
    assert!(reply.starts_with("-EXECABORT") && reply.contains("exceeds 17 MiB"), "{reply}");
    assert_eq!(node.ask("ttl|page"), ":-1");
    let replies = node.batch(&vec![request("getex|page|ex|600"); 600]);
    assert!(replies[..17].iter().all(|reply| reply.starts_with('$')));
    assert!(replies[17..].iter().all(|reply| reply.ends_with("not applied, safe to repeat \x01")));
}

#[test]
#[ignore = "slow"]
fn a_pattern_that_takes_quadratic_time_is_refused() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    let (text, pattern) = ("a".repeat(1_000_000), format!("*{}b", "a".repeat(100_000)));
    node.run(&format!("sadd|{text}|{text}"));
    for line in [format!("keys|{pattern}"), format!("sscan|{text}|0|match|{pattern}")] {
        assert!(node.ask(&line).contains("steps of work"));
    }
}

#[test]
#[ignore = "slow"]
fn the_scripts_of_job_queues_finish() {
    let mut node = Node::new();
    let fill = "for i = 1, 30000 do redis.call('rpush', 'delayed', cjson.encode{id = i, attempts = 0}) end \
        for i = 1, 100000 do redis.call('set', 'cache:' .. i, i) end";
    let moving = "while true do local job = redis.call('lpop', 'delayed') if not job then break end \
        job = cjson.decode(job) job.attempts = job.attempts + 1 \
        redis.call('rpush', 'ready', cjson.encode(job)) end return redis.call('llen', 'ready')";
    let deleting =
        "for _, key in ipairs(redis.call('keys', 'cache:*')) do redis.call('del', key) end";
    let replies = [fill, moving, deleting].map(|script| node.run(&format!("eval|{script}|0")));
    assert_eq!(replies, ["$-1", ":30000", "$-1"]);
    assert_eq!(node.ask("dbsize"), ":1");
}

#[test]
fn level_9_knows_nothing_of_this() {
    let mut node = Node { store: Store::new(), index: 1 };
    node.store.raise_level(Level::NINTH);
    let set = node.apply(&memory_commands::set(Setting { bytes: Some(1), policy: None }));
    assert!(set.starts_with("-ERR unknown command"), "{set}");
    let reply = node.run("eval|redis.call('set', 'half', 1) string.rep('x', 2^30)|0");
    assert!(reply.contains("what it wrote before stays"), "{reply}");
    assert_eq!(node.ask("get|half"), "$1 1");
}

#[test]
fn expiry_keeps_pace_with_writes() {
    let mut node = Node::new();
    for round in 0..8 {
        let script =
            format!("eval|for i = 1, 3000 do redis.call('set', '{round}:' .. i, 1, 'px', 2) end|0");
        node.run(&script);
        assert!(node.store.len() <= 4 * 3000, "{} keys in round {round}", node.store.len());
    }
}

#[test]
fn a_large_flush_changes_every_watched_key() {
    let mut node = filled();
    let versions =
        String::from_utf8(node.query(&transactions::versions_query(&[b"absent"]))).unwrap();
    let version = versions.lines().nth(2).unwrap().as_bytes();
    node.run("set|absent|1");
    node.run("flushall");
    let ping = request("dbsize");
    assert_eq!(
        node.apply(&transactions::encode(vec![b"absent", version], [&ping[..]].into_iter())),
        "*-1"
    );
}
