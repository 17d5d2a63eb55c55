//! The notes by which a node recognizes the database of a state machine on disk.

use messages::{ClusterId, Entry, LogIndex, LogPosition, LogTime, NodeId, Payload, Term};
use servers::group::apply::disk_machine::metadata::{
    AHEAD, BEHIND, CORRUPT, DatabaseMismatch, INCOMPLETE, Record, check,
};
use servers::machine::Applied;
use states::Log;

fn at(index: u64) -> LogPosition {
    LogPosition { term: Term(1), index: LogIndex(index) }
}

/// Notes of the entries 1 to 4, each but the last with a reply.
fn notes() -> Vec<Vec<u8>> {
    let mut record = Record::first(ClusterId(5), NodeId(6), LogPosition::ZERO, LogTime(0));
    let note = |index| {
        if index < 4 {
            record.add(Applied { index: LogIndex(index), place: 0, time: LogTime(9) }, b"ok");
        }
        record.close(at(index), LogTime(9)).encode()
    };
    (1..=4).map(note).collect()
}

fn log(checkpoint: u64, last: u64, time: u64) -> Log {
    let entry = |index| Entry { position: at(index), time: LogTime(time), payload: Payload::NoOp };
    let mut log = Log::recovered((1..=last).map(entry).collect::<Vec<_>>());
    log.compact(LogIndex(checkpoint), usize::MAX);
    log
}

fn revisions(notes: Vec<Vec<u8>>, log: &Log) -> Result<Vec<u64>, DatabaseMismatch> {
    let (_, replies) = check(notes, ClusterId(5), Some(NodeId(6)), log)?;
    Ok(replies.into_iter().map(|(revision, _)| revision).collect())
}

#[test]
fn a_database_must_lie_between_the_checkpoint_and_the_end_of_the_log() {
    assert_eq!(revisions(notes(), &log(1, 4, 9)), Ok(vec![2048, 3072]));
    assert_eq!(revisions(notes(), &log(4, 6, 9)), Ok(vec![]));
    assert_eq!(revisions(notes(), &log(5, 6, 9)), Err(BEHIND));
    assert_eq!(revisions(notes(), &log(1, 3, 9)), Err(AHEAD));
    assert_eq!(revisions(notes(), &log(1, 4, 8)), Err(AHEAD));
}

#[test]
fn only_notes_before_the_checkpoint_may_be_missing() {
    let without = |place| {
        let mut notes = notes();
        notes.remove(place);
        revisions(notes, &log(1, 4, 9)).err()
    };
    assert_eq!([0, 1, 2].map(without), [None, Some(INCOMPLETE), Some(INCOMPLETE)]);
}

#[test]
fn a_changed_or_truncated_note_is_corrupt() {
    let note = notes().remove(0);
    for place in 0..note.len() {
        let mut changed = note.clone();
        changed[place] ^= 1;
        assert_eq!(Record::decode(&changed), Err(CORRUPT));
        assert_eq!(Record::decode(&note[..place]), Err(CORRUPT));
    }
}
