//! Databases and the order of keys are the same on every node, also after a snapshot or an upgrade.

use std::collections::BTreeSet;

use messages::{Level, LogIndex, LogTime};
use servers::machine::{Applied, StateMachine};
use store::scope::Scope;
use store::{Store, arguments, rows};

pub fn at(millis: u64) -> Applied {
    Applied { index: LogIndex(millis), place: 0, time: LogTime(1000 * millis) }
}

pub fn upgraded(store: Store) -> Store {
    upgraded_to(Level::NEWEST, store)
}

pub fn upgraded_to(level: Level, mut store: Store) -> Store {
    store.raise_level(level);
    store.advance(at(1));
    store
}

pub fn restored(store: &mut Store) -> Store {
    restored_at(Level::NEWEST, store)
}

pub fn restored_at(level: Level, store: &mut Store) -> Store {
    let (mut chunks, mut copy) = (store.snapshot(), Store::new());
    copy.raise_level(level);
    while let Some(chunk) = chunks.next() {
        copy.restore(&chunk).unwrap();
    }
    copy
}

/// Encodes a line such as `get a`, or `3: get a` for database 3.
pub fn request(line: &str) -> Vec<u8> {
    match line.split_once(": ") {
        Some((number, line)) => {
            Scope { database: number.parse().unwrap(), ..Scope::default() }.wrap(&request(line))
        }
        None => arguments::encode(line.split(' ').map(str::as_bytes).collect::<Vec<_>>()),
    }
}

pub fn run(store: &mut Store, line: &str) -> String {
    let mut reply = Vec::new();
    store.apply(at(1), &request(line), &mut reply);
    String::from_utf8_lossy(&reply).trim_end().replace("\r\n", " ")
}

/// Compares a whole reply. For an error, `expected` may be a part of the message.
pub fn is_reply(reply: &str, expected: &str) -> bool {
    let is_message = !expected.starts_with([':', '+', '$', '*']);
    reply == expected || is_message && reply.starts_with('-') && reply.contains(expected)
}

fn with_keys(count: usize) -> Store {
    let mut store = Store::new();
    (0..count).for_each(|key| drop(run(&mut store, &format!("set k{key} 1"))));
    upgraded(store)
}

#[test]
fn a_scan_sees_each_lasting_key_once_and_any_node_goes_on_from_its_cursor() {
    let mut nodes = [with_keys(1_000), with_keys(1_000)];
    let (mut cursor, mut seen) = (0_u64, Vec::new());
    for round in 0.. {
        let [reply, other] =
            nodes.each_mut().map(|node| run(node, &format!("scan {cursor} match k* count 90")));
        assert_eq!(reply, other);
        seen.extend(
            reply.split(' ').filter_map(|word| word.strip_prefix('k')?.parse::<usize>().ok()),
        );
        cursor = reply.split(' ').nth(2).unwrap().parse().unwrap();
        assert!(cursor < 1 << 53, "a double holds it");
        if cursor == 0 {
            break;
        }
        let others: String = (0..4_000).map(|key| format!(" x{key} 1")).collect();
        let line = [["mset", "del"][round % 2], &others].concat();
        nodes.iter_mut().for_each(|node| drop(run(node, &line)));
        nodes[1] = restored(&mut nodes[1]);
    }
    seen.sort_unstable();
    assert_eq!(seen, (0..1_000).collect::<Vec<_>>());
}

#[test]
fn one_scan_is_short_whatever_it_is_asked() {
    let mut store = with_keys(3_000);
    assert!(run(&mut store, "scan 0 count 1000000 type STRING").contains(" *1000 "));
    assert!(run(&mut store, "scan 0 type list").ends_with(" *0"));
    assert_eq!(run(&mut store, "scan 18446744073709551615"), "*2 $1 0 *0");
    assert_eq!(run(&mut store, "scan 18446744073709551616"), "-ERR invalid cursor");
}

#[test]
fn any_key_is_drawn_at_random_but_no_expired_one() {
    let mut store = with_keys(30);
    run(&mut store, "pexpire k0 1");
    let drawn = (10..2_000).map(|millis| {
        let mut reply = Vec::new();
        store.query_at(&request("randomkey"), at(millis).time, &mut reply);
        reply
    });
    assert_eq!(drawn.collect::<BTreeSet<_>>().len(), 29);
    assert_eq!(run(&mut store, "1: randomkey"), "$-1");
}

#[test]
fn snapshots_and_digests_hold_all_databases() {
    let mut store = with_keys(1);
    let mut digests = BTreeSet::new();
    for line in ["3: set a 1 px 50", "3: copy a a db 15", "swapdb 3 4", "swapdb 7 8", "4: move a 5"]
    {
        run(&mut store, line);
        assert!(digests.insert(store.digest()), "{line}");
        assert_eq!(restored(&mut store).digest(), store.digest(), "{line}");
    }
    let mut store = restored(&mut store);
    assert_eq!(run(&mut store, "5: pttl a"), ":50");
    let mut dump = Vec::new();
    assert_eq!(store::dump::write(&store, &mut dump).unwrap(), 3);
    assert!(String::from_utf8(dump).unwrap().contains("SELECT\r\n$2\r\n15\r\n*5"));
    assert!(store.is_due(&request("15: get a"), at(60).time));
    store.advance(at(60));
    assert_eq!((store.len(), store.next_due()), (1, None));
}

#[test]
fn below_its_level_a_command_is_as_unknown_as_to_older_programs() {
    let mut store = Store::new();
    let (old, new): (Vec<&rows::Row>, _) =
        rows::all().partition(|command| command.level == Level::FIRST);
    assert_eq!(old.len(), 34, "a new command needs a level");
    for name in new.iter().map(|command| command.name) {
        let unknown = format!("-ERR unknown command '{name}', with args beginning with: 'a'");
        assert_eq!(run(&mut store, &format!("{name} a")), unknown);
    }
    assert!(run(&mut store, "1: set a 1").starts_with("-ERR unknown command 'raft.in'"));
}

#[test]
fn strings_of_level_1_have_at_most_4_mib() {
    let longest = format!("append a {}", "x".repeat(4 << 20));
    for (mut store, reply) in
        [(Store::new(), "-ERR string exceeds"), (upgraded(Store::new()), ":4194305")]
    {
        assert_eq!(run(&mut store, &longest), ":4194304");
        assert!(run(&mut store, "append a x").starts_with(reply));
    }
}

#[test]
fn a_request_that_states_a_higher_level_has_no_effect() {
    let mut store = with_keys(0);
    for (level, begin, keys) in [
        (Level(Level::NEWEST.0 + 1), "-ERR unknown command 'raft.in'", 0),
        (Level::NEWEST, "+OK", 1),
    ] {
        let scope = store::scope::Scope { level, ..Default::default() };
        let mut reply = Vec::new();
        store.apply(at(1), &scope.wrap(&request("set a 1")), &mut reply);
        assert!(reply.starts_with(begin.as_bytes()), "{}", reply.escape_ascii());
        assert_eq!(store.len(), keys);
    }
}

#[test]
fn strings_grow_in_place_up_to_their_limit() {
    let mut store = with_keys(0);
    for (line, reply) in [
        ("setrange a 2 xy", ":4"),
        ("setrange a 67108863 z", ":67108864"),
        ("getrange a 1 4", "$4 \0xy\0"),
        ("setrange a 67108864 z", "-ERR string exceeds maximum"),
        ("setrange a 9223372036854775807 z", "-ERR string exceeds maximum"),
        ("setbit a 536870911 1", ":0"),
        ("setbit a 536870912 1", "-ERR bit offset"),
        ("bitfield a set u8 536870905 1", "-ERR bit offset"),
        ("append a z", "-ERR string exceeds maximum"),
        ("lcs a a", "-ERR strings too long"),
        ("incrbyfloat f 0.1", "$3 0.1"),
        ("incrbyfloat f 0.2", "$3 0.3"),
    ] {
        let replied = run(&mut store, line);
        assert!(is_reply(&replied, reply), "{line}: {replied}");
    }
}

#[test]
fn each_read_only_script_of_a_batch_draws_its_own_numbers() {
    let (store, mut replies) = (upgraded(Store::new()), Vec::new());
    for _ in 0..200 {
        store.query(&request("eval_ro return(math.random(1e9)) 0"), &mut replies);
    }
    assert_eq!(BTreeSet::from_iter(String::from_utf8(replies).unwrap().lines()).len(), 200);
}
