//! What the log promises to the rules.

use messages::{Entry, Item, LogIndex, LogPosition, LogTime, Payload};
use states::{EvictedEntries, Log, WriteId};

fn at(index: u64, term: u64) -> LogPosition {
    LogPosition::new(index, term)
}

fn entry(position: LogPosition) -> Entry {
    let payload = Payload::Batch([Item::Command(position.to_string().into())].into());
    Entry { position, time: LogTime(1), payload }
}

fn a_log(terms: &[u64]) -> Log {
    Log::recovered((1..).zip(terms).map(|(index, term)| entry(at(index, *term))).collect())
}

#[test]
fn the_last_position_not_above_another() {
    let log = a_log(&[1, 1, 2, 2, 4, 4]);
    for (above, expected) in [
        (at(6, 4), at(6, 4)),
        (at(6, 3), at(4, 2)),
        (at(6, 2), at(4, 2)),
        (at(6, 1), at(2, 1)),
        (at(6, 0), LogPosition::ZERO),
        (at(5, 9), at(5, 4)),
        (at(3, 3), at(3, 2)),
        (at(1, 9), at(1, 1)),
        (at(0, 9), LogPosition::ZERO),
        (at(99, 9), at(6, 4)),
        (at(u64::MAX, u64::MAX), at(6, 4)),
    ] {
        assert_eq!(log.last_possible_match(above), expected, "not above {above}");
    }
    assert_eq!(a_log(&[]).last_possible_match(at(3, 3)), LogPosition::ZERO);
}

#[test]
fn a_log_holds_its_positions_and_zero() {
    let log = a_log(&[1, 1, 2]);
    for (position, holds) in [
        (at(0, 0), true),
        (at(1, 1), true),
        (at(3, 2), true),
        (at(3, 1), false),
        (at(4, 2), false),
        (at(0, 1), false),
        (at(u64::MAX, 2), false),
    ] {
        assert_eq!(log.contains_position(position), holds, "{position}");
    }
}

/// A slice is limited in bytes, but always contains at least one entry. An entry here counts as 35
/// bytes: 3 for its command, like `1@1`, and 32 for the rest.
#[test]
fn a_slice_is_limited_in_bytes_and_never_empty() {
    let log = a_log(&[1, 1, 1, 1]);
    for (first, bytes, count) in [
        (1, 0, 1),
        (1, 34, 1),
        (1, 69, 1),
        (1, 70, 2),
        (1, 104, 2),
        (1, 105, 3),
        (1, usize::MAX, 4),
        (3, usize::MAX, 2),
        (4, 0, 1),
        (5, usize::MAX, 0),
        (99, 0, 0),
    ] {
        let slice: Vec<&Entry> = log.entries_within_bytes(LogIndex(first), bytes).collect();
        assert_eq!(slice.len(), count, "from {first}, {bytes} bytes");
        let starts_there = slice.first().is_none_or(|entry| entry.position.index.0 == first);
        assert!(starts_there);
    }
}

/// The part of the log that counts as durable, step by step. Always `durable ≤ handed out ≤ last`,
/// and a finished write counts only for entries that have not been replaced since.
#[test]
fn only_what_stands_as_it_was_written_is_durable() {
    enum Step {
        Append(LogPosition),
        Truncate(u64),
        /// A write with this number of entries.
        HandOut(u64, usize),
        Written(u64),
    }
    use Step::*;
    let steps = [
        (Append(at(1, 1)), 0),
        (Append(at(2, 1)), 0),
        (HandOut(1, 2), 0),
        (Append(at(3, 1)), 0),
        (Written(1), 2),    // 3@1 was never handed out
        (HandOut(2, 1), 2), // 3@1
        (Append(at(4, 1)), 2),
        (HandOut(3, 1), 2), // 4@1
        (Truncate(3), 2),   // removes both
        (Append(at(3, 2)), 2),
        (HandOut(4, 1), 2), // 3@2
        (Append(at(4, 2)), 2),
        (Written(2), 2),    // of the old 3@1
        (Written(3), 2),    // of the old 4@1
        (HandOut(5, 1), 2), // 4@2
        (Written(4), 3),
        (Written(4), 3), // a second time
        (Written(5), 4),
        (Truncate(2), 1), // removes durable entries
        (Append(at(2, 3)), 1),
        (Append(at(3, 3)), 1),
        (Truncate(3), 1), // removes 3@3 before it was handed out
        (Append(at(3, 4)), 1),
        (HandOut(6, 2), 1), // 2@3 3@4
        (HandOut(7, 0), 1), // a vote alone
        (Written(7), 3),    // includes all earlier writes
    ];
    let mut log = Log::default();
    for (number, (step, durable)) in steps.into_iter().enumerate() {
        match step {
            Append(position) => log.append(entry(position)),
            Truncate(first) => log.truncate(LogIndex(first)),
            HandOut(id, count) => assert_eq!(log.submit_unwritten(WriteId(id)).len(), count),
            Written(id) => log.on_write_completed(WriteId(id)),
        }
        assert_eq!(log.durable_index(), LogIndex(durable), "after step {number}");
    }
}

#[test]
fn entries_that_have_left_the_memory_keep_their_terms() {
    let whole = a_log(&[1, 1, 2, 2, 4, 4]);
    for (base, last_evicted) in (0..=6).flat_map(|last| (0..=last).map(move |base| (base, last))) {
        let mut plain = whole.clone();
        plain.compact(LogIndex(base), usize::MAX);
        let mut log = plain.clone();
        log.evict_to_memory_limit(LogIndex(last_evicted), 0);
        assert_eq!((log.last(), log.total_bytes()), (plain.last(), plain.in_memory_bytes()));
        for (index, term) in (0..8).flat_map(|index| (0..6).map(move |term| (index, term))) {
            assert_eq!(
                log.entry_in_memory(LogIndex(index)).is_some(),
                (last_evicted + 1..=6).contains(&index)
            );
            assert_eq!(
                log.contains_position(at(index, term)),
                plain.contains_position(at(index, term))
            );
            assert_eq!(
                log.last_possible_match(at(index, term)),
                plain.last_possible_match(at(index, term))
            );
        }
        log.compact(LogIndex(6), usize::MAX);
        assert_eq!((log.base(), log.total_bytes()), (at(6, 4), 0));
    }
}

#[test]
fn entries_that_a_start_has_left_on_disk_can_be_replaced() {
    let timed = |(index, term)| Entry { time: LogTime(index), ..entry(at(index, term)) };
    let all = Vec::from_iter((1..).zip([1, 1, 2, 2, 2, 4]).map(timed));
    let whole = Log::recovered(all.clone());
    for (last_evicted, first) in (0..=6).flat_map(|count| (1..=6).map(move |first| (count, first)))
    {
        let (mut evicted, mut entries) = (EvictedEntries::default(), all.clone());
        entries.drain(..last_evicted).for_each(|entry| evicted.add_entry_found_at_startup(entry));
        let (mut log, mut plain) =
            (Log::recovered_with_evicted(None, evicted, entries), whole.clone());
        for log in [&mut log, &mut plain] {
            log.truncate(LogIndex(first));
            log.append(timed((first, 5)));
        }
        assert_eq!((log.last(), log.durable_index()), (plain.last(), plain.durable_index()));
        for index in (0..8).map(LogIndex) {
            assert_eq!(log.term_at(index), plain.term_at(index));
            assert!([None, plain.time_at(index)].contains(&log.time_at(index)));
        }
    }
}
