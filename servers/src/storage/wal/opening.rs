//! The writes that repair a log when it is opened.

use super::Wal;
use crate::storage::recovery::{ExaminedLog, Segment};
use crate::storage::{Disk, TruncatedTail, WalError};

impl<D: Disk> Wal<D> {
    /// Makes the disk hold what was recovered, and nothing else. After a crash in here, the next
    /// recovery finds the same log, or less of the part that no acknowledgement or vote depends on.
    pub(super) fn persist_recovered_state(
        &mut self,
        examined: &ExaminedLog,
    ) -> Result<Option<TruncatedTail>, WalError> {
        for name in &examined.superfluous {
            self.disk.remove(name).map_err(|error| self.wrap_io_error(name, "remove", error))?;
        }
        let name = self.active_segment.id.name();
        // If a sync of zeros has failed before, old bytes may still lie below the zeros that can be
        // read. Should they appear again, the chain does not lead to them, since it includes the
        // number of this opening.
        let end = self.active_segment.end;
        self.zero(&name, end, self.active_segment.padded_end(end + examined.trailing) - end)?;
        for segment in &examined.segments {
            self.rewrite_unproven(segment)?;
        }
        self.disk.sync_dir().map_err(|error| self.wrap_io_error("", "sync", error))?;
        self.note_synced(examined.end);
        Ok(examined.tail_to_truncate(&self.disk))
    }

    fn zero(&mut self, name: &str, mut offset: u64, mut bytes: u64) -> Result<(), WalError> {
        let zeros = vec![0; bytes.min(1 << 20) as usize];
        while bytes > 0 {
            let chunk = bytes.min(zeros.len() as u64);
            self.disk
                .write_at(name, offset, &zeros[..chunk as usize])
                .map_err(|error| self.wrap_io_error(name, "write", error))?;
            offset += chunk;
            bytes -= chunk;
        }
        Ok(())
    }

    /// Rewrites and syncs the bytes that no header proves to be durable. Their sync may have failed
    /// or never have been called, so they may be readable only from the page cache.
    fn rewrite_unproven(&mut self, segment: &Segment) -> Result<(), WalError> {
        let current = segment.id == self.active_segment.id;
        if segment.base + segment.end <= self.synced_offset && !current {
            return Ok(());
        }
        let name = segment.id.name();
        let from = self.synced_offset.saturating_sub(segment.base).min(segment.end);
        if from < segment.end {
            let past = segment.padded_end(segment.end);
            let bytes =
                self.disk.read(&name).map_err(|error| self.wrap_io_error(&name, "read", error))?;
            self.disk
                .write_at(&name, from, &bytes[from as usize..past as usize])
                .map_err(|error| self.wrap_io_error(&name, "write", error))?;
        }
        self.disk.sync(&name).map_err(|error| self.wrap_io_error(&name, "sync", error))
    }
}
