//! The file of outcomes, and the comparison of hashes.

use messages::field_hashes::{Agreement, FieldHashes, FieldPath};
use messages::{ClusterId, LogIndex};
use servers::group::outcomes::records::Records;

const CLUSTER: ClusterId = ClusterId(7);
const END: LogIndex = LogIndex(u64::MAX);

/// Returns the hashes of a struct, by the names and values of its fields.
fn hashes(version: u32, fields: &[(u64, u64)]) -> FieldHashes {
    let mut hashes = FieldHashes { version, ..FieldHashes::default() };
    fields.iter().for_each(|(name, value)| hashes.add(FieldPath::ROOT.field(*name), *value));
    hashes
}

/// Returns a file with a frame for each of the entries 1 to 3.
fn file() -> Vec<u8> {
    let mut records = Records::default();
    let frame = |index| {
        records.decide(LogIndex(index), hashes(1, &[(1, index)]));
        records.take_changes(CLUSTER).1.unwrap().bytes
    };
    (1..=3).flat_map(frame).collect()
}

#[test]
fn a_damaged_file_gives_the_records_before_the_damage() {
    let file = file();
    for place in 0..file.len() {
        let mut flipped = file.clone();
        flipped[place] ^= 0x10;
        for damaged in [&flipped[..], &file[..place]] {
            let records = Records::read(damaged, CLUSTER, END);
            let last = records.last_decided();
            assert!(last < LogIndex(3) && records.get(last.next()).is_none(), "at byte {place}");
            let outcome = records.get(last).map(|record| record.outcome.clone());
            assert_eq!(outcome, (last.0 > 0).then(|| hashes(1, &[(1, last.0)])));
        }
    }
}

#[test]
fn records_of_another_cluster_or_beyond_the_log_are_dropped() {
    let decided = |cluster, last| Records::read(&file(), cluster, last).last_decided().0;
    assert_eq!([decided(CLUSTER, END), decided(CLUSTER, LogIndex(2))], [3, 2]);
    assert_eq!(decided(ClusterId(8), END), 0);
}

#[test]
fn a_value_with_too_many_paths_differs_only_within_one_version() {
    let wide = |version, paths| hashes(version, &Vec::from_iter((0..paths).map(|name| (name, 1))));
    assert_eq!(wide(1, 9_000).compare(&wide(2, 9_000)), Agreement::Equal);
    assert_eq!(wide(1, 9_000).compare(&wide(1, 9_001)), Agreement::Different);
    assert_eq!(wide(2, 8_000).compare(&wide(1, 8_001)), Agreement::Different);
    for paths in [1_000, 9_000] {
        assert_eq!(wide(1, paths).compare(&wide(2, 9_001)), Agreement::Unknown);
    }
}

#[test]
fn an_added_field_is_no_difference_but_a_removed_or_changed_one_is() {
    let old = hashes(1, &[(1, 5), (2, 6)]);
    for (new, agreement) in [
        (hashes(1, &[(1, 5), (2, 6), (3, 0)]), Agreement::Equal),
        (hashes(2, &[(1, 5), (2, 6), (3, 7)]), Agreement::Equal),
        (hashes(1, &[(1, 5), (2, 6), (3, 7)]), Agreement::Different),
        (hashes(2, &[(1, 5)]), Agreement::Different),
        (hashes(2, &[(1, 6), (2, 5)]), Agreement::Different),
        (hashes(2, &[]), Agreement::Unknown),
    ] {
        assert_eq!([old.compare(&new), new.compare(&old)], [agreement; 2], "{new:?}");
    }
}
