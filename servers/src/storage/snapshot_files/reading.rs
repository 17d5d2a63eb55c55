//! Reads parts of this node's snapshots, for followers and for backups.

use std::io;

use messages::LogPosition;

use super::SnapshotFiles;
use crate::storage::{Disk, WalError};

impl<D: Disk> SnapshotFiles<D> {
    /// Returns whether the snapshot at `position` is being taken, and has fewer than `size` bytes.
    pub(crate) fn is_growing_to(&self, position: LogPosition, size: u64) -> bool {
        self.taking
            .as_ref()
            .is_some_and(|it| it.draft.meta.position == position && it.draft.end < size)
    }

    /// Like [`read`](Self::read), but the snapshot need not be installed yet.
    pub(crate) fn read_taken(
        &self,
        position: LogPosition,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, WalError> {
        // In this order, since the log's owner may rename the file at any moment.
        if let Some((_, name)) = self.last_taken.as_ref().filter(|(at, _)| *at == position)
            && let Some(bytes) = self.read_file(name, offset, length)?
        {
            return Ok(Some(bytes));
        }
        self.read(position, offset, length)
    }

    /// Reads at most `length` bytes at `offset` of the installed snapshot at `position`. Returns
    /// `None` if it no longer exists.
    pub fn read(
        &self,
        position: LogPosition,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, WalError> {
        self.read_file(&self.name_for_others(position), offset, length)
    }

    fn read_file(
        &self,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>, WalError> {
        match self.disk.read_at(name, offset, length) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(WalError::new(self.disk.describe(name), "read", error)),
        }
    }
}
