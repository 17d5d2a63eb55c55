//! The segment files of the write-ahead log: sizing, preallocating, starting and releasing them.

use messages::LogIndex;
use states::Space;

use super::Wal;
use crate::storage::files::disk::{InitialContent, is_no_space};
use crate::storage::format::record::mix;
use crate::storage::format::segment::{HEAD_BYTES, Head, SegmentId, segment_length};
use crate::storage::recovery::Segment;
use crate::storage::{Disk, WalError};

/// Factor by which each segment is larger than the previous one, up to the configured size.
/// Pre-filling a new segment slows down every sync, so its cost must stay proportional to the data
/// logged, and it must finish before the current segment is full.
const SEGMENT_GROWTH_FACTOR: u64 = 2;

impl<D: Disk> Wal<D> {
    /// Creates the next segment, large enough for a batch of `length` bytes, makes it the active
    /// one, and stages its header.
    pub(super) fn begin_segment(&mut self, length: u64) -> Result<(), WalError> {
        let sequence = self.active_segment.id.sequence + 1;
        let id =
            SegmentId { sequence, salt: mix(self.open_nonce ^ mix(self.chain_hash ^ sequence)) };
        let mut head = Head {
            owner: self.owner,
            base: self.end_offset(),
            synced: self.synced_offset,
            chain: self.chain_hash,
            length: self.next_segment_length(length),
            hard_state: self.hard_state,
            last: self.last_position,
            blank: InitialContent::Zeros,
        };
        let name = id.name();
        head.blank =
            self.disk.create(&name, head.length).map_err(|error| match is_no_space(&error) {
                true => self.wrap_io_error(&name, "allocate space for", error),
                false => self.fail_permanently(&name, "create", error),
            })?;
        self.write_staged()?;
        self.unsynced_segments.push(std::mem::replace(&mut self.active_segment_name, name));
        self.segments_with_max_index.push_back((id, LogIndex(0)));
        let Head { base, length, blank, .. } = head;
        self.active_segment = Segment { id, base, length, end: HEAD_BYTES as u64, blank };
        self.staged.tail(0).extend_from_slice(&head.encode(id));
        Ok(())
    }

    /// Preallocates the next segment if that is due, and returns whether the log has enough disk
    /// space. Preallocation starts when the current segment is half full, or immediately if the
    /// next one is larger and so takes longer. If it fails, only the rest of the current segment is
    /// left.
    pub fn preallocate_and_check_space(&mut self) -> Space {
        let Segment { length, end, .. } = self.active_segment;
        let (left, next) = (length - end, self.next_segment_length(0));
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
    pub(super) fn next_segment_length(&self, batch: u64) -> u64 {
        let grown = self.active_segment.length.saturating_mul(SEGMENT_GROWTH_FACTOR);
        segment_length(grown.min(self.options.segment), batch)
    }

    /// Closes and stops tracking the oldest segments that hold no entry above `covered`, except the
    /// active one. Returns their file names, but does not delete the files.
    pub(super) fn release_segments_up_to(&mut self, covered: LogIndex) -> Vec<String> {
        let mut names = Vec::new();
        while self.segments_with_max_index.len() > 1 && self.segments_with_max_index[0].1 <= covered
        {
            let (id, _) = self.segments_with_max_index.pop_front().expect("one of several");
            self.disk.close(&id.name());
            names.push(id.name());
        }
        names
    }
}
