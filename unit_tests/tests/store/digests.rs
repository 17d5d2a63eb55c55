//! The digests by which running nodes compare their stores.

use messages::{Level, LogIndex, LogTime};
use servers::machine::hooks::Hosting;
use servers::machine::{Applied, StateMachine};
use store::{Store, arguments};

const EVERY_TYPE: [&str; 9] = [
    "set string value px 5000",
    "hset hash field value",
    "rpush list a b",
    "sadd set a b",
    "zadd sorted 1 a",
    "xadd stream 1-1 field value",
    "acl setuser ann on nopass",
    "script load return(1)",
    "set gone value",
];

fn apply(store: &mut Store, index: u64, line: &str) {
    let at = Applied { index: LogIndex(index), place: 0, time: LogTime(1 << 50) };
    let mut reply = Vec::new();
    store.advance(at);
    store.apply(
        at,
        &arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes))),
        &mut reply,
    );
    assert_ne!(reply[0], b'-', "{line}: {}", reply.escape_ascii());
}

fn store_after(last: &str) -> Store {
    let mut store = Store::new();
    store.raise_level(Level::TENTH);
    for (line, index) in EVERY_TYPE.into_iter().chain([last]).zip(1..) {
        apply(&mut store, index, line);
    }
    store
}

fn digests(last: &str) -> (Option<u64>, u64) {
    let mut store = store_after(last);
    (store.quick_digest(), store.deep_digest().fold(0, u64::wrapping_add))
}

/// Otherwise a node would be taken for wrong while the program is upgraded.
#[test]
fn the_digests_of_level_10_never_change() {
    assert_eq!(digests("del gone"), (Some(6_662_069_510_094_546_502), 3_777_750_648_055_898_186));
    assert_eq!(
        digests("hpexpire hash 5000 fields 1 field"),
        (Some(17_237_981_482_826_202_455), 8_295_304_439_753_413_936)
    );
}

#[test]
fn the_quick_digest_shows_keys_sizes_and_deadlines_and_the_deep_one_every_byte() {
    for (one, other, is_quick) in [
        ("set a 1", "set b 1", true),
        ("set a x", "set a a-value-that-is-much-longer", true),
        ("pexpire list 5000", "pexpire list 5001", true),
        ("hpexpire hash 5000 fields 1 field", "hpexpire hash 5001 fields 1 field", true),
        ("rpush list c", "sadd set c", true),
        ("move list 1", "move list 2", true),
        ("del gone", "del list", true),
        ("set a 1", "set a 2", false),
        ("hset hash field VALUE", "hset hash field valuE", false),
        ("xadd stream 2-1 a b", "xadd stream 2-1 a c", false),
        ("acl setuser ann off", "acl setuser ann ~*", false),
    ] {
        let (first, second) = (digests(one), digests(other));
        assert_eq!((first.0 != second.0, first.1 != second.1), (is_quick, true), "{one}, {other}");
    }
}

#[test]
fn a_deep_digest_is_of_its_moment() {
    let mut store = store_after("del gone");
    let steps = store.deep_digest();
    apply(&mut store, 20, "rpush list c");
    apply(&mut store, 21, "del string");
    assert_eq!(steps.fold(0, u64::wrapping_add), digests("del gone").1);
}
