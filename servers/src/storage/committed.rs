//! Reads committed entries from the files of a running node, even those that its log has forgotten.
//! The files also hold entries that were never committed, which this must never return.
//!
//! Two logs that end in the same term are both prefixes of that leader's log. So once the files
//! reach the term of a committed entry, their log at that point agrees with the committed one.

use messages::{Entry, LogIndex, LogPosition};
use states::DiskReadRange;

use crate::storage::recovery::segment_ids;
use crate::storage::segment_reader::BatchReader;
use crate::storage::{Disk, Fetcher};

/// A reader, which remembers enough that consecutive reads scan no file twice.
#[derive(Default)]
pub struct CommittedLog {
    fetcher: Fetcher,
    /// The earliest known position of each term, in order.
    starts: Vec<LogPosition>,
    /// The index up to which `starts` describes the committed log.
    known: LogIndex,
}

impl CommittedLog {
    /// Returns the position at `after`, and about `max_bytes` of the entries that follow it, up to
    /// `commit`, which must be committed and durable. Returns `None` if the files lack the first
    /// of them, or do not prove that it was committed.
    pub fn read(
        &mut self,
        disk: &impl Disk,
        after: LogIndex,
        commit: LogPosition,
        max_bytes: usize,
    ) -> Option<(LogPosition, Vec<Entry>)> {
        if after >= self.known || self.position(after).is_none() {
            (self.starts, self.known) = (term_starts(disk, after, commit)?, commit.index);
        }
        let (after, first) = (self.position(after)?, self.position(after.next())?);
        let next_term = self.starts.iter().find(|start| start.index > first.index);
        let last = next_term.map_or(self.known, |start| LogIndex(start.index.0 - 1));
        Some((after, self.fetcher.read(disk, DiskReadRange { first, last, max_bytes }).ok()?))
    }

    fn position(&self, index: LogIndex) -> Option<LogPosition> {
        let start = self.starts.iter().rfind(|start| start.index <= index)?;
        (index <= self.known).then_some(LogPosition { index, ..*start })
    }
}

/// Finds where the terms begin between two entries. Scans only segments in which the term changes.
fn term_starts(disk: &impl Disk, after: LogIndex, commit: LogPosition) -> Option<Vec<LogPosition>> {
    let ids = segment_ids(disk).ok()?.into_iter();
    let segments = Vec::from_iter(ids.filter_map(|id| BatchReader::open(disk, id, || true).ok()));
    let first = segments.iter().rposition(|segment| segment.head.last.index <= after)?;
    let (mut segments, mut starts) = (segments.into_iter().skip(first).peekable(), Vec::new());
    // Notes where the log ends, and returns whether that is in the last term. After a jump to another
    // term, nothing shows which of the earlier entries were replaced.
    let mut reaches = |end: LogPosition, is_jump: bool| {
        if starts.last().is_none_or(|start: &LogPosition| start.term != end.term) {
            starts.retain(|start| !is_jump && start.index < end.index);
            starts.push(end);
        }
        end.term == commit.term
    };
    while let Some(mut segment) = segments.next() {
        if reaches(segment.head.last, true) {
            return Some(starts);
        }
        if segments.peek().is_some_and(|next| next.head.last.term == segment.head.last.term) {
            continue;
        }
        while let Ok((reset, entries)) = segment.read_with_reset() {
            if reset.is_some_and(|reset| reaches(reset, true))
                || entries.iter().any(|entry| reaches(entry.position, false))
            {
                return Some(starts);
            }
        }
    }
    None
}
