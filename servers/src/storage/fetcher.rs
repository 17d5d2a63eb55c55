//! Finds evicted entries in the files of a log, to replay them or for followers that are far
//! behind. The files also hold entries that were replaced later, which have other terms.

use std::collections::VecDeque;
use std::io;

use messages::{Entry, LogIndex};
use states::{DiskReadRange, EvictedEntries};

use crate::storage::format::segment::SegmentId;
use crate::storage::recovery::segment_ids;
use crate::storage::segment_reader::{BatchReader, BatchStart};
use crate::storage::{Disk, WalError};

/// Number of read positions that are remembered: enough for several followers, each of which may go
/// back.
const MAX_BOOKMARKS: usize = 64;

/// A reader of evicted entries.
#[derive(Default)]
pub struct Fetcher {
    /// Number of the last segment that counts, in a log that may be damaged after it.
    last_segment: Option<u64>,
    /// Where earlier reads have ended, each with the lowest index that can be read from there.
    bookmarks: VecDeque<(LogIndex, SegmentId, BatchStart)>,
}

impl Fetcher {
    pub(super) fn up_to(last_segment: Option<u64>) -> Fetcher {
        Fetcher { last_segment, bookmarks: VecDeque::new() }
    }

    /// Calls `show` for all evicted entries in order, and then for the entries in `after`.
    ///
    /// # Errors
    /// If an entry cannot be read, or `show` fails.
    pub fn visit<'a, E: From<WalError>>(
        &mut self,
        disk: &impl Disk,
        evicted: &EvictedEntries,
        after: impl IntoIterator<Item = &'a Entry>,
        mut show: impl FnMut(&Entry) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut next = evicted.first().map(|first| first.index);
        while let Some(piece) = next.and_then(|index| evicted.read_range_from(index)) {
            let entries = self.read(disk, piece)?;
            entries.iter().try_for_each(&mut show)?;
            next = entries.last().map(|entry| entry.position.index.next());
        }
        after.into_iter().try_for_each(show)
    }

    /// Returns the entries of a range: at least the first, but possibly not all.
    pub(crate) fn read(
        &mut self,
        disk: &impl Disk,
        piece: DiskReadRange,
    ) -> Result<Vec<Entry>, WalError> {
        Some(self.fetch(disk, piece)).filter(|entries| !entries.is_empty()).ok_or_else(|| {
            let why = io::Error::other(format!("entry {} is no longer readable", piece.first));
            WalError::new(disk.describe(""), "read the log in", why)
        })
    }

    /// Like [`read`](Self::read), but returns no entries instead of an error.
    pub(super) fn fetch(&mut self, disk: &impl Disk, piece: DiskReadRange) -> Vec<Entry> {
        let DiskReadRange { first: mut next, last, max_bytes } = piece;
        let (mut ids, mut found, mut size) = (segment_ids(disk).unwrap_or_default(), Vec::new(), 0);
        ids.retain(|id| self.last_segment.is_none_or(|last| id.sequence <= last));
        let open = |id: &SegmentId| BatchReader::open(disk, *id, || true).ok();
        // Once an entry is written for the last time, the log never ends before it again.
        let is_before = |id| open(id).is_some_and(|it| it.head.last.index < next.index);
        for id in &ids[ids.iter().rposition(is_before).unwrap_or(0)..] {
            let Some(mut batches) = open(id) else { break };
            let bookmarks =
                self.bookmarks.iter().filter(|(index, of, _)| of == id && *index <= next.index);
            batches.next = bookmarks.map(|(.., place)| *place).max().unwrap_or(batches.next);
            while let (place, Ok(entries)) = (batches.next, batches.read()) {
                let mut is_passed = false;
                let end = entries.last().map(|entry| entry.position);
                for entry in entries {
                    if entry.position == next && next.index <= last {
                        (size, next.index) = (size + entry.size(), next.index.next());
                        found.push(entry);
                    } else {
                        is_passed |= entry.position.term == next.term && entry.position > next;
                    }
                }
                if size > max_bytes || next.index > last {
                    let is_used_up = end == found.last().map(|entry| entry.position);
                    let place = if is_used_up { batches.next } else { place };
                    self.bookmarks.truncate(MAX_BOOKMARKS);
                    self.bookmarks.push_front((next.index, *id, place));
                    return found;
                } else if is_passed {
                    return found;
                }
            }
        }
        found
    }
}
