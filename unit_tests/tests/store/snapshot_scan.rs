//! A scan of a snapshot reports the same as the store that a node would restore from it.

use messages::{Level, LogIndex, LogTime};
use servers::machine::{Applied, StateMachine};
use store::snapshot_scan::SnapshotScan;
use store::{Store, arguments};

#[test]
fn a_scan_has_the_count_the_digests_and_the_memory_of_the_store() {
    let (mut store, long) = (Store::new(), "x".repeat(100_000));
    store.raise_level(Level::NEWEST);
    let mut lines = Vec::from_iter((0..3_000).map(|number| format!("set k{number} {number}")));
    lines.extend([format!("set long {long}"), format!("set {long} v px 900000")]);
    let others = ["set brief v px 900000", "rpush list a b", "move k1 3", "move brief 3"];
    lines.extend(others.map(String::from));
    for (line, index) in lines.iter().zip(1..) {
        let (at, mut reply) =
            (Applied { index: LogIndex(index), place: 0, time: LogTime(index) }, Vec::new());
        store.advance(at);
        store.apply(
            at,
            &arguments::encode(Vec::from_iter(line.split(' ').map(str::as_bytes))),
            &mut reply,
        );
        assert!(!reply.starts_with(b"-") && reply != b":0\r\n", "{}", reply.escape_ascii());
    }
    let (mut chunks, mut scan, mut rest) =
        (store.snapshot(), SnapshotScan::default(), Store::new());
    rest.raise_level(Level::NEWEST);
    while let Some(chunk) = chunks.next() {
        scan.restore(&mut rest, &chunk).unwrap();
    }
    scan.finish(&mut rest);
    assert_eq!((scan.keys, rest.len()), (3_004, 0));
    assert_eq!(scan.digest(&rest), store.digest());
    assert_eq!(scan.deep_digest(&mut rest), store.deep_digest().fold(0, u64::wrapping_add));
    assert_eq!(scan.needed_capacity(&rest), SnapshotScan::default().needed_capacity(&store));
}
