//! The memory limit: who sets it, what is refused at it, and which keys are evicted.

use messages::NodeId;
use rand::RngExt;
use servers::machine::StateMachine;
use states::random::SplitMix64;
use store::capacity::{Policy, Setting, VoterReport};
use store::memory_commands;
use store::scope::Scope;

use crate::limits::{MIB, Node, request};

const FULL: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

fn set(key: impl std::fmt::Display, options: &str) -> String {
    format!("set|{key}|{}{options}", "v".repeat(1000))
}

impl Node {
    /// Logs what the node has read, as its server does.
    fn report_reads(&mut self) -> Vec<u8> {
        let report = self.query(memory_commands::READS);
        if !report.is_empty() {
            assert_eq!(self.apply(&report), "+OK");
        }
        report
    }

    fn count(&self, pattern: &str) -> usize {
        self.ask(&format!("keys|{pattern}"))[1..].split(' ').next().unwrap().parse().unwrap()
    }
}

#[test]
fn at_the_limit_reads_and_deletions_go_on() {
    let mut node = Node::limited(100_000, "noeviction");
    node.run("rpush|queue|a|b|c");
    let taken = (0..200).take_while(|key| node.run(&set(key, "")) == "+OK").count();
    assert!((85..100).contains(&taken), "{taken}");
    assert_eq!(node.run("incr|n"), FULL);
    assert!(node.exec(&["del|0", "incr|n"]).starts_with("-EXECABORT"));
    assert!(node.run("eval|redis.call('incr', 'n')|0").starts_with("-OOM"));
    assert_eq!(node.ask("strlen|0"), ":1000");
    assert_eq!(node.run("lpop|queue"), "$1 a");
    // A script that has begun to write goes on, so that no job is lost between two lists.
    assert_eq!(
        node.run("eval|return redis.call('rpush', 'busy', redis.call('lpop', 'queue'))|0"),
        ":1"
    );
    assert_eq!(node.run("del|0|1|2"), ":3");
    assert_eq!(node.run("incr|n"), ":1");
}

/// Returns a node of level 10 and one of the newest level.
fn both_levels() -> [Node; 2] {
    let mut old = Node { store: store::Store::new(), index: 1 };
    old.store.raise_level(messages::Level::TENTH);
    [old, Node::new()]
}

#[test]
fn from_level_11_on_a_stream_can_be_drained_far_above_the_limit() {
    for (mut node, is_refused) in both_levels().into_iter().zip([true, false]) {
        node.tell(1, 1024 * MIB, Setting::default());
        for line in
            ["xgroup|create|jobs|all|0|mkstream", "xadd|jobs|1|a|b", "setrange|large|50000000|x"]
        {
            node.run(line);
        }
        node.apply(&memory_commands::set(Setting { bytes: Some(MIB), policy: None }));
        for line in [
            "xreadgroup|group|all|one|streams|jobs|>",
            "xclaim|jobs|all|two|0|1",
            "xautoclaim|jobs|all|three|0|0",
            "rename|jobs|old jobs",
        ] {
            assert_eq!(node.run(line).starts_with("-OOM"), is_refused, "{line}");
        }
    }
}

#[test]
fn from_level_11_on_commands_pay_for_what_they_visit() {
    let [old, new] = both_levels().map(|mut node| {
        node.run("setbit|bits|8000000|1");
        node.run("pfadd|few|a");
        node.run(
            "eval|for i = 1, 5000 do redis.call('sadd', 's', i) redis.call('sadd', 't', -i) end|0",
        );
        [
            "bitcount|bits|0|9",
            "bitpos|bits|0",
            "pfcount|few",
            "sintercard|2|s|s|limit|1",
            "bitcount|bits",
            "bitpos|bits|1",
            "sintercard|2|s|t|limit|1",
        ]
        .map(|line| (node.exec(&[line]), node.store.steps_of_entry() > 1_000))
    });
    for (number, (old, new)) in old.into_iter().zip(new).enumerate() {
        assert_eq!((old.0, old.1, new.1), (new.0, true, number >= 4), "{number}");
    }
}

#[test]
fn copies_count_and_stop_at_the_limit() {
    let mut node = Node::limited(8 * MIB, "noeviction");
    node.run("eval|for i = 1, 1000 do redis.call('hset', 'h', i, ('x'):rep(1000)) end|0");
    let copies = (0..50).take_while(|copy| node.run(&format!("copy|h|{copy}")) == ":1").count();
    assert!((6..=8).contains(&copies), "{copies}");
    assert_eq!(node.restarted().gauge(), node.gauge());
}

#[test]
fn without_a_setting_the_smallest_voter_decides() {
    let mut node = Node::new();
    assert_eq!(node.gauge().capacity.limit(), None);
    node.tell(1, 1088 * MIB, Setting::default());
    node.tell(2, 256 * MIB, Setting::default());
    assert_eq!(node.restarted().gauge().capacity.limit(), Some(48 * MIB));
    node.apply(&memory_commands::report_host(NodeId(2), None));
    assert_eq!(node.gauge().capacity.limit(), Some(256 * MIB));
}

#[test]
fn only_an_edited_configuration_may_take_the_limit_below_the_data() {
    let (mut node, voter, new) = (Node::new(), NodeId(1), NodeId(2));
    node.tell(voter.0, 2048 * MIB, Setting::default());
    for (id, memory, maxmemory, used, shortfall) in [
        (new, 256, None, 48, None),
        (new, 256, None, 49, Some(48)),
        (voter, 256, None, 49, Some(48)),
        (new, 2048, None, 1025, None),
        (new, 2048, Some(10), 49, Some(10)),
        (voter, 256, Some(10), 49, Some(10)),
        (voter, 2048, Some(10), 49, None),
    ] {
        let configured = Setting { bytes: maxmemory.map(|size| size * MIB), policy: None };
        let host = VoterReport { memory: memory * MIB, configured };
        let found = node.gauge().capacity.unintended_lower_limit(id, host, used * MIB);
        assert_eq!(found.map(|size| size / MIB), shortfall, "{id} {host:?} {used}");
    }
}

#[test]
fn an_upgrade_leaves_room_above_what_is_there() {
    let mut node = Node::new();
    node.run("setrange|old|16000000|x");
    node.tell(1, 96 * MIB, Setting::default());
    assert_eq!(node.restarted().run("incr|n"), ":1");
}

#[test]
fn a_configuration_counts_when_it_changes_and_undoes_no_later_setting() {
    let of = |bytes| Setting { bytes: Some(bytes), policy: None };
    let mut node = Node::new();
    node.tell(1, 1 << 30, of(100));
    node.apply(&memory_commands::set(of(200)));
    node.tell(1, 1 << 31, of(100));
    node.tell(2, 1 << 30, of(100));
    assert_eq!(node.gauge().capacity.limit(), Some(200));
    node.tell(2, 1 << 30, of(300));
    assert_eq!(node.gauge().capacity.limit(), Some(300));
}

#[test]
fn the_configuration_knows_the_same_policies() {
    let mut names = config::POLICIES;
    assert_eq!(names[0], Policy::default().name());
    names.sort_unstable();
    let mut known = Vec::from_iter(Policy::names());
    known.sort_unstable();
    assert_eq!(known, names);
}

#[test]
fn each_policy_keeps_the_limit_and_a_restarted_node_evicts_the_same_keys() {
    for policy in Policy::names().filter(|name| *name != "noeviction") {
        let mut node = Node::limited(200_000, policy);
        (0..50).for_each(|key| drop(node.run(&set(format!("lasting{key}"), ""))));
        let mut other = node.restarted();
        for key in 0..600 {
            node.ask(&format!("strlen|{}", key / 2 + key / 3));
            let report = node.report_reads();
            if !report.is_empty() {
                other.apply(&report);
            }
            for node in [&mut node, &mut other] {
                assert_eq!(node.run(&set(key, "|ex|1000")), "+OK", "{policy}");
                assert!(node.gauge().used <= 200_000, "{policy}");
            }
            if key % 50 == 0 {
                other = other.restarted();
            }
        }
        assert_eq!(node.store.digest(), other.store.digest(), "{policy}");
        assert_eq!(node.gauge().capacity.evicted as usize, 650 - node.store.len(), "{policy}");
        assert_eq!(node.count("lasting*") == 50, policy.starts_with("volatile"), "{policy}");
    }
}

#[test]
fn keys_that_are_read_stay() {
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        let (mut node, mut random) = (Node::limited(500_000, policy), SplitMix64::new(1));
        (0..50).for_each(|key| drop(node.run(&set(format!("hot{key}"), ""))));
        for key in 0..3_000 {
            (0..3)
                .for_each(|_| drop(node.ask(&format!("strlen|hot{}", random.random_range(0..50)))));
            node.report_reads();
            node.run(&set(key, ""));
        }
        assert!(node.count("hot*") >= 48, "{policy}: {}", node.count("hot*"));
    }
}

#[test]
fn an_untouching_read_is_not_reported() {
    let mut node = Node::limited(100_000, "allkeys-lfu");
    (0..80).for_each(|key| drop(node.run(&set(key, ""))));
    assert_eq!(node.query(&memory_commands::untracked_query(&request("strlen|1"))), b":1000\r\n");
    assert_eq!(node.report_reads(), b"");
    node.ask("strlen|1");
    assert_ne!(node.report_reads(), b"");
}

#[test]
fn a_volatile_policy_refuses_when_no_key_expires() {
    let mut node = Node::limited(10_000, "volatile-ttl");
    node.run(&set("later", "|ex|2000"));
    node.run(&set("sooner", "|ex|1000"));
    let mut keys = 0..;
    while node.gauge().capacity.evicted == 0 {
        node.run(&set(keys.next().unwrap(), ""));
    }
    assert_eq!([node.ask("exists|later"), node.ask("exists|sooner")], [":1", ":0"]);
    assert!(keys.take(4).any(|key| node.run(&set(key, "")) == FULL));
}

#[test]
fn nothing_is_evicted_inside_a_transaction() {
    let mut node = Node::limited(10_000, "allkeys-random");
    let mut lines = Vec::from_iter((0..30).map(|key| set(key, "")));
    lines.push("dbsize".into());
    assert!(node.exec(&lines).ends_with(":30"));
    assert!(node.gauge().used <= 10_000);
}

#[test]
fn a_lowered_limit_is_reached_in_steps_while_writes_go_on() {
    let mut node = Node::limited(8 * MIB, "allkeys-lru");
    node.run("eval|for i = 1, 5000 do redis.call('set', i, i) end|0");
    node.apply(&memory_commands::set(Setting { bytes: Some(10_000), policy: None }));
    assert!(node.store.len() > 4_000);
    assert_eq!(node.batch(&[request("set|a|1")]), ["+OK"]);
    while node.store.next_due().is_some() {
        node.batch(&[]);
    }
    assert!((9_000..=10_000).contains(&node.gauge().used));
}

#[test]
fn the_data_get_half_of_a_large_node() {
    let limit =
        |mib| VoterReport { memory: mib * MIB, configured: Setting::default() }.safe_limit() / MIB;
    assert_eq!([256, 1024, 1536, 2048, 65_536].map(limit), [48, 240, 512, 1024, 32_768]);
}

#[test]
fn a_transaction_keeps_no_more_old_values_than_there_is_room_for() {
    let mut node = Node::limited(200 * MIB, "noeviction");
    node.run("setrange|0|1048000|x");
    let copies = Vec::from_iter((1..195).map(|key| format!("copy|0|{key}|replace")));
    assert!(node.exec(&copies).starts_with("*194"));
    node.run("setrange|0|0|y");
    let refusal = node.exec(&copies);
    assert!(refusal.starts_with("-EXECABORT") && refusal.contains("far above"), "{refusal}");
    assert_ne!(node.ask("getrange|1|0|0"), "$1 y");
    assert!(node.exec(&copies[..130]).starts_with("*130"));
    let deletions = Vec::from_iter((0..40_000).map(|key| format!("del|{key}")));
    assert!(node.exec(&deletions).starts_with("*40000"), "what is deleted makes its own room");
}

/// Returns how many of 40 keys are left that are used all the time, while pages pass through.
fn hot_keys_left(
    node: &mut Node,
    database: u8,
    [make, use_]: [&str; 2],
    reads_pages: bool,
) -> usize {
    let of = |line: &str, key: usize| {
        let scope = Scope { database, ..Scope::default() };
        scope.wrap(&request(&line.replace('K', &format!("hot{key}"))))
    };
    (0..40).for_each(|key| drop(node.apply(&of(make, key))));
    for page in 0..2_000 {
        node.apply(&of(use_, page % 40));
        node.run(&set(page, "|ex|3600"));
        reads_pages.then(|| node.ask(&format!("strlen|{page}")));
        node.report_reads();
    }
    (0..40).filter(|key| node.query(&of("exists|K", *key)) == b":1\r\n").count()
}

#[test]
fn hot_keys_outlast_idle_ones_of_another_database() {
    for policy in ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"] {
        let node = &mut Node::limited(500_000, policy);
        assert_eq!(hot_keys_left(node, 1, ["set|K|1|ex|600", "get|K"], false), 40, "{policy}");
    }
}

#[test]
fn a_volatile_policy_goes_by_use_where_few_keys_expire() {
    for policy in ["volatile-lru", "volatile-lfu"] {
        let node = &mut Node::limited(3_600_000, policy);
        node.run("eval|for i = 1, 50000 do redis.call('set', -i, '') end|0");
        assert_eq!(hot_keys_left(node, 0, ["set|K|1|ex|600", "get|K"], false), 40, "{policy}");
    }
}

#[test]
fn writes_count_as_uses_for_lfu() {
    for commands in [
        ["rpush|K|1", "rpushx|K|1"],
        ["zadd|K|1|a", "zadd|K|xx|incr|1|a"],
        ["xadd|K|*|a|1", "xadd|K|nomkstream|maxlen|1|*|a|1"],
    ] {
        let left = hot_keys_left(&mut Node::limited(1_000_000, "allkeys-lfu"), 0, commands, true);
        assert!(left >= 38, "{commands:?}: {left}");
    }
    for write in ["set|K|1", "rpush|K|1", "hset|K|a|1", "sadd|K|a", "mset|K|1"] {
        let mut node = Node::limited(100_000, "allkeys-lfu");
        node.run(write);
        node.run("setrange|ballast|60000|x");
        node.run(write);
        assert_ne!(node.report_reads(), b"", "{write}");
    }
}
