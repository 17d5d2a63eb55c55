//! `RESTORE` of payloads that no server at hand dumps, and of those that must be refused.

use messages::Level;
use store::{Store, arguments};
use unit_tests::properties::redis_files::sealed;

use crate::keyspace::upgraded_to;
use crate::limits::{MIB, Node};

fn restore(node: &mut Node, typed: &[u8], version: u16) -> String {
    let payload = sealed(typed, version);
    node.apply(&arguments::encode([&b"restore"[..], b"k", b"0", &payload, b"replace"]))
}

fn ninth() -> Node {
    Node { store: upgraded_to(Level::NINTH, Store::new()), index: 1 }
}

/// Returns a ziplist of these entries as a string.
fn ziplist(entries: &[&[u8]]) -> Vec<u8> {
    let all = Vec::from_iter(entries.iter().flat_map(|entry| [&[0], *entry].concat()));
    let size = all.len() as u8 + 11;
    [&[0x40, size, size, 0, 0, 0, 0, 0, 0, 0, 0, 0], &all[..], &[0xff]].concat()
}

#[test]
fn what_a_redis_cluster_migrates_is_restored_from_level_11_on() {
    let request = arguments::encode([&b"RESTORE-ASKING"[..], b"k", b"0", &sealed(b"\0\x01v", 9)]);
    for (level, keys) in [(Level::TENTH, 0), (Level::ELEVENTH, 1)] {
        let mut node = Node { store: upgraded_to(level, Store::new()), index: 1 };
        node.apply(&request);
        assert_eq!(node.store.len(), keys);
    }
}

#[test]
fn old_forms_are_read_from_level_10_on() {
    let numbers = ziplist(&[
        b"\xf1",
        b"\xfd",
        b"\xfe\x80",
        b"\xc0\x00\x80",
        b"\xf0\x00\x00\x80",
        b"\xd0\xff\xff\xff\x7f",
        b"\xe0\0\0\0\0\x01\0\0\0",
        b"\x40\x01a",
        b"\x80\0\0\0\x01b",
    ]);
    let (pairs, none) = (ziplist(&[b"\x01b", b"\x031.5", b"\x01a", b"\xf3"]), ziplist(&[]));
    let rows: [(&[&[u8]], &str, &str); 9] = [
        (&[b"\x0f\0\x02\x05\0\0"], "xlen|k", ":0"),
        (
            &[&[10], &numbers],
            "lrange|k|0|-1",
            "*9 $1 0 $2 12 $4 -128 $6 -32768 $8 -8388608 $10 2147483647 $10 4294967296 $1 a $1 b",
        ),
        (&[&[12], &pairs], "zrange|k|0|-1|withscores", "&2 $1 b ,1.5 $1 a ,2"),
        (&[&[13], &pairs], "hmget|k|a|b", "*2 $1 2 $3 1.5"),
        (&[&[14, 3], &pairs, &none, &pairs], "llen|k", ":8"),
        (
            &[b"\x09\x12\x02\x01a\x01\x02bxx\x01c\xfe\x01\0\0\0\0d\xff"],
            "hgetall|k",
            "%2 $1 a $1 b $1 c $1 d",
        ),
        (&[b"\x03\x03\x01a\xfe\x01b\x042.25\x01c\xff"], "zmscore|k|a|b|c", "*3 ,inf ,2.25 ,-inf"),
        (&[b"\x02\x81\0\0\0\0\0\0\0\x01\x01a"], "smembers|k", "~1 $1 a"),
        (&[b"\x12\x02\x02\x07\x07\0\0\0\0\0\xff\x01\x01a"], "lrange|k|0|-1", "*1 $1 a"),
    ];
    for (parts, question, answer) in rows {
        let (mut node, typed) = (Node::new(), parts.concat());
        assert_eq!(restore(&mut ninth(), &typed, 9), "-ERR Bad data format", "{question}");
        assert_eq!(restore(&mut node, &typed, 9), "+OK", "{question}");
        assert_eq!(node.ask(question), answer);
    }
}

#[test]
fn type_22_has_its_times_behind_the_values_only_in_valkey() {
    let time = (1_i64 << 40).to_le_bytes();
    let of_valkey = [b"\x16\x02\x01a\x01v", &time[..], b"\x01b\x01w", &[0xff; 8]].concat();
    let of_redis = b"\x16\x02\x81\0\0\x01\0\0\0\0\0\x01a\x01v\0\x01b\x01w";
    for (typed, version) in [(&of_valkey[..], 80), (of_redis, 12)] {
        let mut node = Node::new();
        assert_eq!(restore(&mut node, typed, version), "+OK");
        assert_eq!(node.ask("hpexpiretime|k|fields|2|a|b"), "*2 :1099511627776 :-1");
    }
}

#[test]
fn invalid_values_change_nothing() {
    for mut node in [ninth(), Node::new()] {
        node.run("set|k|before");
        for typed in [
            &b"\x02\x02\x01a\x01a"[..],
            b"\x02\x00",
            b"\x01\x80\xff\xff\xff\xff\x01a",
            b"\x00\xc3\x02\x05\x00a",
            b"\x05\x01\x01a\0\0\0\0\0\0\xf8\x7f",
            b"\x07\x00\x00",
        ] {
            let reply = restore(&mut node, typed, 10);
            assert!(reply.starts_with("-ERR Bad data format"), "{}", typed.escape_ascii());
        }
        assert_eq!(node.ask("get|k"), "$6 before");
    }
}

/// Returns a compressed string: `first`, its last `period` bytes again and again, and `last`.
fn repeated(first: &[u8], period: u8, times: u32, last: &[u8]) -> Vec<u8> {
    let literal = |bytes: &[u8]| [&[bytes.len() as u8 - 1], bytes].concat();
    let items = [literal(first), [0xe0, 0xff, period - 1].repeat(times as usize), literal(last)];
    let length = (first.len() + last.len()) as u32 + 264 * times;
    let lengths = [items.concat().len() as u32, length].map(u32::to_be_bytes);
    [&[0xc3, 0x80], &lengths[0][..], &[0x80], &lengths[1], &items.concat()].concat()
}

#[test]
#[ignore = "slow"]
fn a_small_payload_that_stands_for_much_meets_the_limits() {
    let mut node = Node::limited(MIB, "noeviction");
    let long = [&[0][..], &repeated(b"a", 1, 100_000, b"a")].concat();
    assert!(restore(&mut node, &long, 10).starts_with("-OOM"));
    // Blocks of a stream whose entries are all deleted take no memory.
    let (head, entry) = (b"\0\0\0\x01\0\x01\0\x01\0\x01", b"\x03\x01\0\x01\0\x01\0\x01");
    let size = (4 + head.len() + entry.len() + 1) as u32 + 264 * 40_000;
    let first = [&size.to_le_bytes()[..], head, entry].concat();
    let block = [&[16][..], &[0; 16], &repeated(&first, 8, 40_000, b"\xff")].concat();
    let stream = |blocks: u8| [&[15, blocks][..], &block.repeat(blocks.into()), &[0; 4]].concat();
    assert_eq!(restore(&mut node, &stream(1), 10), "+OK");
    assert!(restore(&mut node, &stream(4), 10).contains("steps of work"));
}

/// Written by hand, after the descriptions of the format in librdb and in other readers.
#[test]
fn the_hash_templates_of_redis_8_10_are_restored_from_level_12_on() {
    let (plain, packed) =
        (b"\x01\x02\x01a\x01b", b"\x00\x0d\x0d\0\0\0\x02\0\x81a\x02\x81b\x02\xff");
    let values = b"\x0e\x0e\0\0\0\x03\0\x07\x01\x05\x01\x81v\x02\xff";
    for fields in [&plain[..], packed] {
        for typed in
            [[b"\x1d", fields, values].concat(), [b"\x1f", fields, b"\xc0\x05\x01v"].concat()]
        {
            let mut old = Node { store: upgraded_to(Level::ELEVENTH, Store::new()), index: 1 };
            assert!(restore(&mut old, &typed, 15).contains("version or checksum"));
            let mut node = Node::new();
            assert!(restore(&mut node, &typed, 14).contains("there is no type"));
            assert_eq!(restore(&mut node, &typed, 15), "+OK");
            assert_eq!(node.ask("hgetall|k"), "%2 $1 a $1 5 $1 b $1 v");
        }
    }
    for typed in [
        &[b"\x1d\x01\x01\x01a", &values[..]].concat()[..],
        &[b"\x1d\x01\x03\x01a\x01b\x01c", &values[..]].concat(),
        &[b"\x1e", &values[..]].concat(),
        b"\x1f\x01\x02\x01a\x01a\x01v\x01v",
        b"\x1f\x01\x00",
        b"\x1f\x02\x01\x01a\x01v",
        b"\x20\x00\x01v",
    ] {
        assert_eq!(restore(&mut Node::new(), typed, 15), "-ERR Bad data format");
    }
    assert!(restore(&mut Node::new(), b"\0\x01v", 16).contains("version or checksum"));
}

#[test]
fn a_payload_needs_no_checksum_from_level_12_on() {
    let request =
        arguments::encode([&b"restore"[..], b"k", b"0", b"\0\x01v\x0a\0\0\0\0\0\0\0\0\0"]);
    for (level, keys) in [(Level::ELEVENTH, 0), (Level::TWELFTH, 1)] {
        let mut node = Node { store: upgraded_to(level, Store::new()), index: 1 };
        node.apply(&request);
        assert_eq!(node.store.len(), keys);
    }
}
