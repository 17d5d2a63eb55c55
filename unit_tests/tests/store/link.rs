//! The link: what it takes from a feeder, and what clients get meanwhile.

use messages::{Level, LogTime};
use servers::machine::StateMachine;
use store::Store;
use store::arguments::{self, Arguments};
use store::event_commands::NotificationSettings;
use store::events::Event;
use store::link::{self, Item, Phase};

use crate::keyspace::{at, upgraded_to};
use crate::limits::{MIB, Node, request};

/// Encodes lines such as `set|a|1`, or `3:set|a|1` for database 3.
fn commands(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        let numbered = line.split_once(':').and_then(|(it, rest)| Some((it.parse().ok()?, rest)));
        let (database, line) = numbered.unwrap_or((0, line));
        link::put_command(&mut bytes, database, &Vec::from_iter(line.split('|')));
    }
    bytes
}

/// Returns the request with the next item.
fn item(node: &Node, commands: &[u8], is_whole: bool) -> Vec<u8> {
    let status = node.store.link();
    let item = Item { serial: status.serial, position: "id 7", completes_copy: is_whole, commands };
    arguments::encode(item.request(status.run).iter().map(Vec::as_slice))
}

pub fn feed(node: &mut Node, lines: &[&str]) -> String {
    node.apply(&item(node, &commands(lines), true))
}

pub fn following(mut node: Node, lines: &[&str]) -> Node {
    assert_eq!(node.run("raft.link|begin|old"), ":1");
    assert_eq!(feed(&mut node, lines), "+OK");
    node
}

#[track_caller]
fn begins(reply: String, beginning: &str) {
    assert!(reply.starts_with(beginning), "{reply}");
}

const LIBRARY: &str = "#!lua name=l\nredis.register_function('f', function() return 1 end)";

#[test]
fn a_link_needs_an_empty_store_or_a_request_to_replace() {
    for filling in ["set|a|1".to_owned(), format!("function|load|{LIBRARY}")] {
        let mut node = Node::new();
        node.run(&filling);
        begins(node.run("raft.link|begin|old"), "-ERR the cluster is not empty");
        assert_eq!(node.run("raft.link|begin|old|replace"), ":1");
        assert_eq!(node.data().0, b"");
        begins(node.run("raft.link|begin|new"), "-ERR the cluster has a link to old");
        begins(node.run("raft.link|fence"), "-ERR the cluster has a link to old");
        begins(node.run("raft.link|begin|a\nb|replace"), "-ERR a source");
        begins(node.exec(&["raft.link|end|discard"]), "*1 -ERR RAFT.LINK is not allowed");
        assert_eq!(node.store.link().phase, Phase::Loading);
    }
}

#[test]
fn half_loaded_data_are_never_served() {
    let mut node = Node::new();
    node.run("raft.link|begin|old");
    assert_eq!(node.apply(&item(&node, &commands(&["set|a|1"]), false)), "+OK");
    for phase in [Phase::Loading, Phase::Broken] {
        node.store.end_link_if_complete();
        assert_eq!(node.store.link().phase, phase);
        for read in ["get|a", "dbsize", "scan|0", "eval_ro|return redis.call('get','a')|0"] {
            begins(node.ask(read), "-LOADING");
        }
        begins(node.exec(&["get|a"]), "-EXECABORT Transaction discarded because of: LOADING");
        begins(node.run("raft.link|end"), "-ERR the data are half loaded");
        feed(&mut node, &["nonsense"]);
        node = node.restarted();
    }
    assert_eq!(node.run("raft.link|end|discard"), "+OK");
    assert_eq!((node.ask("dbsize"), node.run("set|a|2")), (":0".into(), "+OK".into()));
    assert_eq!(node.run("raft.link|end|discard"), "+OK");
    assert_eq!(node.ask("get|a"), "$1 2", "a repeated order removes nothing");
}

#[test]
fn no_client_writes_while_a_link_is_open() {
    let mut fenced = Node::new();
    fenced.run("rpush|l|a");
    assert_eq!(fenced.run("raft.link|fence"), "+OK");
    begins(fenced.run("raft.link|end|discard"), "-ERR the cluster is fenced");
    for mut node in [following(Node::new(), &["rpush|l|a"]), fenced] {
        let before = node.data();
        let load = format!("function|load|{LIBRARY}");
        let script = "eval|return redis.call('del','l')|0";
        for write in ["set|a|1", "flushall", "swapdb|0|1", "blpop|l|0", script, &load] {
            begins(node.run(write), "-READONLY");
        }
        let aborted = "-EXECABORT Transaction discarded because of: READONLY";
        begins(node.exec(&["publish|c|1", "del|l"]), aborted);
        let read = "eval|return redis.call('llen','l')|0";
        for other in ["publish|c|1", "script|load|return 1", "acl|setuser|u", "function|list", read]
        {
            assert!(!node.run(other).starts_with('-'), "{other}");
        }
        assert_eq!(node.exec(&["llen|l"]), "*1 :1");
        assert_eq!(node.data(), before);
        assert_eq!((node.run("raft.link|end"), node.run("del|l")), ("+OK".into(), ":1".into()));
    }
}

#[test]
fn an_item_counts_once_and_only_behind_those_that_it_was_made_for() {
    let mut node = following(Node::new(), &[]);
    let mut other = node.restarted();
    let first = item(&node, &commands(&["incr|n"]), true);
    assert_eq!(feed(&mut other, &["incr|n", "incr|n"]), "+OK");
    let behind_other = item(&other, &commands(&["incr|n"]), true);
    assert_eq!(node.apply(&first), "+OK");
    let late = item(&node, &commands(&["incr|n"]), true);
    let refused = format!("-{}", link::STALE_LINK_ERROR);
    assert_eq!(node.batch(&[first, behind_other]), [&*refused; 2]);
    assert_eq!(node.run("raft.link|resume|1"), ":2");
    assert_eq!(node.batch(&[late, request("raft.link|again|1")]), [&*refused; 2]);
    assert_eq!(feed(&mut node, &["incrby|n|10"]), "+OK");
    for order in ["raft.link|end", "raft.link|fence"] {
        node.run(order);
        assert_eq!(feed(&mut node, &["incr|n"]), refused);
        assert_eq!(node.run("raft.link|again|2"), refused);
    }
    assert_eq!(node.ask("get|n"), "$2 11");
}

#[test]
fn a_failed_command_breaks_the_link_and_takes_its_item_back() {
    let long = format!("json.set|{}", "\n".repeat(5_000));
    for (line, reason) in [
        ("3:lpush|a|x", "LPUSH \"a\" in database 3: WRONGTYPE Operation against"),
        ("json.set|k\r\n|$|1", "JSON.SET \"k\\r\\n\" in database 0: ERR this server has no such"),
        ("xgroup|setid|x|g|0", "XGROUP SETID \"x\" in database 0: ERR The XGROUP"),
        ("acl|setuser|u|on", "ACL SETUSER in database 0: ERR not a write"),
        ("set|a", "SET \"a\" in database 0: ERR wrong number of arguments for 'set'"),
        (&long, "JSON.SET \"\\n\\n"),
    ] {
        let mut node = following(Node::new(), &["3:set|a|1"]);
        let before = node.data();
        begins(feed(&mut node, &["set|b|1", line]), "-ERR the link is broken");
        let mut node = node.restarted();
        begins(node.store.link().reason.clone(), reason);
        begins(feed(&mut node, &["set|c|1"]), "-ERR the link has another");
        assert_eq!((node.data(), node.ask("exists|b")), (before, ":0".into()));
        assert_eq!(node.run("raft.link|again|1"), ":2");
        assert_eq!((feed(&mut node, &["set|c|1"]), node.store.len()), ("+OK".into(), 1));
    }
}

#[test]
fn a_refusal_leaves_the_link_as_it_was_and_nothing_is_evicted() {
    let mut node = following(Node::limited(MIB, "allkeys-lru"), &["set|a|1"]);
    let before = (node.data(), node.store.link().clone());
    let large = ["x", "y"].map(|key| format!("setrange|{key}|10000000|1"));
    let reply = feed(&mut node, &["del|a", &large[0], &large[1]]);
    assert!(reply.starts_with("-OOM") && reply.ends_with("(SETRANGE \"y\" in database 0)"));
    for damaged in [&commands(&["del|a"])[..5], &commands(&["del|a", "16:del|a"]), b"\x02\0\x07"] {
        begins(node.apply(&item(&node, damaged, true)), "-ERR the item does not consist");
    }
    assert_eq!((node.data(), node.store.link().clone()), before);
    assert_eq!(feed(&mut node, &[&large[0], "set|b|1"]), "+OK");
    begins(feed(&mut node, &["set|c|1"]), "-OOM command not allowed when used memory >");
    assert_eq!((node.store.len(), node.store.next_due()), (3, None));
    assert_eq!(feed(&mut node, &["del|x"]), "+OK");
}

#[test]
fn only_the_source_removes_keys_and_fields() {
    let wide = String::from_iter((0..20_000).map(|field| format!("|{field}|1")));
    let wide = format!("hsetex|wide|pxat|1|fields|20000{wide}");
    let past = ["set|k|5|pxat|1", "set|gone|1", "pexpireat|gone|1", "hset|h|f|5|g|1", &wide];
    let mut node = following(Node::new(), &past);
    assert_eq!(feed(&mut node, &["hpexpireat|h|1|fields|2|f|g"]), "+OK");
    let mut node = node.restarted();
    node.run("publish|time|passes");
    assert_eq!(node.ask("exists|k|gone|h|wide"), ":0");
    assert!(node.store.next_due().is_none() && !node.store.is_due(&request("get|k"), at(99).time));
    let later = ["incr|k", "persist|k", "hincrby|h|f|1", "hpersist|h|fields|1|f"];
    assert_eq!(feed(&mut node, &[&later[..], &["hpersist|wide|fields|2|0|19999"]].concat()), "+OK");
    let seen = ["get|k", "hgetall|h", "hlen|wide"].map(|read| node.ask(read));
    assert_eq!(seen, ["$1 6", "%1 $1 f $1 6", ":2"]);
    assert_eq!(node.store.len(), 4);
    node.run("raft.link|end");
    assert!(node.store.next_due().is_some_and(|due| due < LogTime(10_000)));
    node.run("publish|time|passes");
    assert_eq!(node.store.len(), 3);
}

#[test]
fn commands_may_be_cut_anywhere_and_all_nodes_agree_meanwhile() {
    let lines = ["rpush|l|a|b", &format!("5:set|long|{}", "x".repeat(300)), "lpop|l"];
    let (all, expected) = (commands(&lines), following(Node::new(), &lines).data().0);
    for size in [1, 2, 7, 130] {
        let mut node = Node::new();
        node.run("raft.link|begin|old");
        let mut other = node.restarted();
        for (part, is_whole) in all.chunks(size).map(|part| (part, false)).chain([(&[][..], true)])
        {
            let (item, before) = (item(&node, part, is_whole), node.store.digest());
            assert_eq!([node.apply(&item), other.apply(&item)], ["+OK"; 2]);
            other = other.restarted();
            assert!(node.store.digest() == other.store.digest() && node.store.digest() != before);
        }
        assert_eq!(other.data().0, expected);
    }
}

#[test]
fn the_link_admits_one_switch_at_a_time() {
    let mut node = Node::new();
    assert_eq!(node.run("raft.link|switch|a|claim|60000"), "+OK");
    let mut node = node.restarted();
    begins(node.run("raft.link|switch|b|claim|60000"), "-ERR another raft switch is under way");
    begins(node.run("raft.link|switch|b|fence"), "-ERR another raft switch has claimed");
    assert_eq!(node.run("raft.link|switch|a|fence"), "+OK");
    assert_eq!(node.run("raft.link|switch|a|release"), "+OK");
    // A claim that has expired still counts until the next, and never again.
    assert_eq!(node.run("raft.link|switch|b|claim|0"), "+OK");
    assert_eq!(node.run("raft.link|switch|b|renew|0"), "+OK");
    assert_eq!(node.run("raft.link|switch|c|claim|0"), "+OK");
    for step in ["renew|60000", "end"] {
        let reply = node.run(&format!("raft.link|switch|b|{step}"));
        begins(reply, "-ERR another raft switch has claimed");
    }
    assert_eq!(node.store.link().phase, Phase::Fenced);
    assert_eq!(node.run("raft.link|switch|c|end"), "+OK");
    assert_eq!(node.store.link().phase, Phase::Ended);
}

#[test]
fn the_digests_show_the_link() {
    let [one, other] = ["one", "other"].map(|source| {
        let mut node = Node::new();
        node.run(&format!("raft.link|begin|{source}"));
        (node.store.digest(), node.store.deep_digest().fold(0, u64::wrapping_add))
    });
    assert!(one.0 != other.0 && one.1 != other.1);
}

#[test]
fn fed_writes_are_told_and_need_no_permissions() {
    let mut node = Node::new();
    node.apply(&NotificationSettings { notified: None, feed_bytes: Some(MIB) }.command());
    node.run("acl|setuser|default|-@write|+raft.link|-@scripting|resetkeys|%R~*");
    let (events, mut node) = (node.store.events(), following(node, &[]));
    events.set_trackers(true);
    let writes = ["2:set|a|1", "eval|redis.call('rpush','b',1)|0", "sort|b|by|w*|store|c"];
    assert_eq!(feed(&mut node, &writes), "+OK");
    feed(&mut node, &["set|taken back|1", "nonsense"]);
    let changes = String::from_utf8(node.query(&request("raft.changes|0"))).unwrap();
    let words = changes.lines().filter(|line| line.starts_with(char::is_alphabetic));
    assert_eq!(Vec::from_iter(words).join(" "), "set a rpush b sortstore c");
    assert!(events.take().iter().any(|event| matches!(event, Event::KeyEvents { .. })));
}

#[test]
fn a_file_is_replayed_by_the_rules_of_a_link() {
    let mut node = Node::new();
    let mut replay =
        |line| node.store.replay(at(9), 0, Arguments::decode_unchecked(&request(line)));
    for line in ["set|k|5|pxat|1", "incr|k", "pfcount|k", "persist|k"] {
        assert_eq!(replay(line), Ok(()));
    }
    begins(replay("sadd|k|1").unwrap_err(), "SADD \"k\" in database 0: WRONGTYPE");
    assert_eq!((node.ask("get|k"), node.store.link().phase), ("$1 6".into(), Phase::None));
}

#[test]
fn the_arguments_of_other_servers_are_taken_from_level_11_on() {
    let data = [
        "mset|a|1|b|c",
        "hset|h|f|1",
        "hexpire|h|99|fields|1|f",
        "xadd|x|5|f|1",
        "xdel|x|5",
        "geoadd|g|1|1|in|4|4|out",
    ];
    let deadline = "hexpiretime|h|fields|1|f";
    for (is_for_clients, write, read, expected) in [
        (true, "bitop|one|c|a|b", "get|c", "$1 R"),
        (true, "zinterstore|z|2|g|g|weights|2|3|aggregate|count", "zscore|z|in", ",5"),
        (true, "zadd|z|-0x1.8p1|m", "zscore|z|m", ",-3"),
        (true, "geosearchstore|z|g|bypolygon|3|0|0|5|0|0|5", "zrange|z|0|-1", "*1 $2 in"),
        (false, "set|a|2|ifeq|1|xx", "get|a", "$1 2"),
        (false, "hexpireat|h|4000000000|xx|gt|fields|1|f", deadline, "*1 :4000000000"),
        (false, "hexpireat|h|253402300799|fields|1|f", deadline, "*1 :253402300799"),
        (false, "hpersist|h|field|1|f", deadline, "*1 :-1"),
        (false, "xsetid|x|3", "xlen|x", ":0"),
        (false, "pfdebug|todense|a", "get|a", "$1 1"),
    ] {
        let older = Node { store: upgraded_to(Level::TENTH, Store::new()), index: 1 };
        let [mut older, mut node] = [older, Node::new()].map(|node| following(node, &data));
        begins(feed(&mut older, &[write]), "-ERR the link is broken");
        assert_eq!(older.gauge().fed_at, None);
        assert_eq!(feed(&mut node, &[write]), "+OK");
        assert_eq!(node.restarted().ask(read), expected);
        node.run("raft.link|end");
        assert_eq!(node.run(write).starts_with('-'), !is_for_clients, "{write}");
    }
}
