//! The file of outcomes.

use bytes::Bytes;
use messages::{ClusterId, LogIndex};
use servers::group::outcomes::records::Records;

const CLUSTER: ClusterId = ClusterId(7);
const END: LogIndex = LogIndex(u64::MAX);

fn replies(index: u64) -> Bytes {
    vec![1, index as u8].into()
}

/// Returns a file with a frame for each of the entries 1 to 3.
fn file() -> Vec<u8> {
    let mut records = Records::default();
    let frame = |index| {
        records.decide(LogIndex(index), 1, replies(index));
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
            let outcome = records.get(last).map(|record| record.replies.clone());
            assert_eq!(outcome, (last.0 > 0).then(|| replies(last.0)));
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
fn replies_count_towards_the_log_and_only_the_latest_are_kept() {
    let mut records = Records::default();
    (1..=100).for_each(|index| records.decide(LogIndex(index), 1, vec![0; 10_000].into()));
    assert_eq!(records.first_within(105_000), LogIndex(91));
    assert_eq!(records.take_growth(), 100 * 10_024);
}
