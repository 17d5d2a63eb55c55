//! The segment files of the write-ahead log: sizing, preallocating, starting and releasing them.

use messages::LogIndex;
use states::Space;

use super::Wal;
use crate::storage::files::disk::{Blank, is_no_space};
use crate::storage::format::record::mix;
use crate::storage::format::segment::{HEAD, Head, SegmentId, segment_length};
use crate::storage::recovery::Segment;
use crate::storage::{Disk, WalError};

/// Factor by which each segment is larger than the previous one, up to the configured size.
/// Pre-filling a new segment slows down every sync, so its cost must stay proportional to the data
/// logged, and it must finish before the current segment is full.
const GROWTH: u64 = 2;

impl<D: Disk> Wal<D> {
    /// Creates the next segment, large enough for a batch of `length` bytes, makes it the active
    /// one, and stages its header.
    pub(super) fn begin_segment(&mut self, length: u64) -> Result<(), WalError> {
        let sequence = self.segment.id.sequence + 1;
        let id = SegmentId { sequence, salt: mix(self.run ^ mix(self.chain ^ sequence)) };
        let mut head = Head {
            owner: self.owner,
            base: self.end(),
            synced: self.synced,
            chain: self.chain,
            length: self.next_length(length),
            hard_state: self.hard_state,
            last: self.last,
            blank: Blank::Zeros,
        };
        let name = id.name();
        head.blank =
            self.disk.create(&name, head.length).map_err(|error| match is_no_space(&error) {
                true => self.error(&name, "allocate space for", error),
                false => self.fail(&name, "create", error),
            })?;
        self.write()?;
        self.left.push(std::mem::replace(&mut self.name, name));
        self.row.push_back((id, LogIndex(0)));
        let Head { base, length, blank, .. } = head;
        self.segment = Segment { id, base, length, end: HEAD as u64, blank };
        self.staged.tail(0).extend_from_slice(&head.encode(id));
        Ok(())
    }

    /// Preallocates the next segment if that is due, and returns whether the log has enough disk
    /// space. Preallocation starts when the current segment is half full, or immediately if the
    /// next one is larger and so takes longer. If it fails, only the rest of the current segment is
    /// left.
    pub fn space(&mut self) -> Space {
        let Segment { length, end, .. } = self.segment;
        let (left, next) = (length - end, self.next_length(0));
        let is_half_used = left < length / 2;
        let is_made = (is_half_used || next > length) && self.disk.prepare(next);
        if is_made || !is_half_used {
            Space::Enough
        } else if left >= length / 8 {
            Space::Full
        } else {
            Space::Exhausted
        }
    }

    /// Returns the size of the next segment if it begins with a batch of `batch` bytes.
    pub(super) fn next_length(&self, batch: u64) -> u64 {
        let grown = self.segment.length.saturating_mul(GROWTH);
        segment_length(grown.min(self.options.segment), batch)
    }

    /// Closes and stops tracking the oldest segments that hold no entry above `covered`, except the
    /// active one. Returns their file names, but does not delete the files.
    pub(super) fn drop_segments(&mut self, covered: LogIndex) -> Vec<String> {
        let mut names = Vec::new();
        while self.row.len() > 1 && self.row[0].1 <= covered {
            let (id, _) = self.row.pop_front().expect("one of several");
            self.disk.close(&id.name());
            names.push(id.name());
        }
        names
    }
}
