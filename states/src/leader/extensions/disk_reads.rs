//! Buffers entries that the leader reads from disk for a lagging follower, because they are no
//! longer in memory.

use std::collections::VecDeque;

use messages::{Entry, LogIndex};

use crate::Log;

/// The state of the leader's disk read for one follower that needs entries which are no longer in
/// memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) enum DiskReadBuffer {
    /// No read is in progress, and no entries are buffered.
    #[default]
    Empty,
    /// A disk read is in progress.
    Reading,
    /// The read did not find the entry at this index on disk.
    Missing(LogIndex),
    /// The entries that were read. They are consecutive, and there is at least one.
    Entries(VecDeque<Entry>),
}

impl DiskReadBuffer {
    /// Buffers the result of a disk read that started at index `first`, keeping only the leading
    /// entries that are still part of `log`. Returns `Missing` if there are none.
    pub fn from_read_result(log: &Log, first: LogIndex, entries: Vec<Entry>) -> DiskReadBuffer {
        let entries = log.prefix_matching_log(first, entries);
        if entries.is_empty() {
            DiskReadBuffer::Missing(first)
        } else {
            DiskReadBuffer::Entries(entries.into())
        }
    }

    /// Returns the buffered entries from index `first` on: as many as fit into `bytes`, but at
    /// least one. Discards the earlier ones. Returns `None` if `first` is not buffered.
    pub fn batch_from(&mut self, first: LogIndex, bytes: usize) -> Option<Vec<Entry>> {
        let DiskReadBuffer::Entries(entries) = self else { return None };
        let place = entries.iter().position(|entry| entry.position.index == first)?;
        entries.drain(..place);
        Some(crate::log::take_within_bytes(entries.iter(), bytes).cloned().collect())
    }
}
