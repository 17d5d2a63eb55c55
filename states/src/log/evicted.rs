//! Tracks the oldest entries of a log, which are only on disk: applied entries that were evicted
//! from memory, and entries that did not fit into memory at startup. Their terms stay in memory, so
//! that entries read back from disk can be validated.

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition, LogTime, Payload, Term};

/// A run of evicted entries that has reached this size in bytes is closed, and a new one begins.
const MAX_RUN_BYTES: usize = 256 << 10;

/// Summary of consecutive evicted entries of the same term. Compaction discards a run as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct EvictedRun {
    /// Index of the run's first entry.
    first: LogIndex,
    /// Index and term of the run's last entry. All entries of the run have this term.
    pub last: LogPosition,
    /// Log time of the run's last entry; `None` if the run was truncated.
    pub last_entry_time: Option<LogTime>,
    /// Total size of the run's entries in bytes. Only an upper bound if some have been removed.
    bytes: usize,
}

/// A range of evicted entries to read from disk in one operation. All have the same term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskReadRange {
    /// Position of the first entry to read.
    pub first: LogPosition,
    /// Index of the last entry that may be read. The size limit may end the read earlier.
    pub last: LogIndex,
    /// Soft size limit in bytes: once the entries read exceed it, no further batch is read.
    pub max_bytes: usize,
}

impl DiskReadRange {
    /// The default size limit for one read of evicted entries, in bytes.
    pub const DEFAULT_MAX_BYTES: usize = 2 << 20;
}

/// An in-memory summary of the log entries that are only on disk: their indexes, terms and sizes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EvictedEntries {
    /// The evicted entries, summarized in runs of consecutive entries of one term, oldest first.
    runs: VecDeque<EvictedRun>,
    /// Total size of all runs, in bytes.
    bytes: usize,
    /// Full copies of the evicted entries that change the membership, roles, feature level, clock
    /// offset or fences. Collected during recovery, and consumed when the [`Log`](super::Log) is
    /// created.
    pub(super) metadata_entries: Vec<Entry>,
}

impl EvictedEntries {
    /// Returns the total size of the evicted entries in bytes, or an upper bound after truncation.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the run that ends with the last evicted entry, if there is any.
    pub(super) fn last_run(&self) -> Option<&EvictedRun> {
        self.runs.back()
    }

    /// Returns the position of the first evicted entry, if there is any.
    pub fn first(&self) -> Option<LogPosition> {
        self.runs.front().map(|run| LogPosition { index: run.first, ..run.last })
    }

    /// Returns the position of the last evicted entry, if there is any.
    pub fn last(&self) -> Option<LogPosition> {
        self.last_run().map(|run| run.last)
    }

    /// Returns the number of evicted entries.
    pub fn count(&self) -> usize {
        self.runs.iter().map(|run| (run.last.index.0 - run.first.0) as usize + 1).sum()
    }

    /// Returns the entries collected during recovery that change the membership, roles, feature
    /// level, clock offset or fences.
    pub fn metadata_entries(&self) -> &[Entry] {
        &self.metadata_entries
    }

    /// Returns the term of the entry at `index`, or `None` if it is not among the evicted entries.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.run_at_or_after(index).filter(|run| run.first <= index).map(|run| run.last.term)
    }

    /// Returns the range to read from disk to get the evicted entries from `index` to the end of
    /// that entry's term, with the default size limit. Returns `None` if that entry is not evicted.
    pub fn read_range_from(&self, index: LogIndex) -> Option<DiskReadRange> {
        let first = LogPosition { term: self.term_at(index)?, index };
        Some(DiskReadRange {
            first,
            last: self.last_index_up_to_term(first)?,
            max_bytes: DiskReadRange::DEFAULT_MAX_BYTES,
        })
    }

    /// Records the next entry found during recovery as being on disk only. The entry itself is kept
    /// only if it changes metadata such as the membership, i.e. is neither a batch nor a no-op.
    pub fn add_entry_found_at_startup(&mut self, entry: Entry) {
        self.add(&entry, entry.size());
        if !matches!(entry.payload, Payload::NoOp | Payload::Batch(_)) {
            self.metadata_entries.push(entry);
        }
    }

    /// Records `entry`, of `size` bytes, as evicted. It must directly follow the last evicted
    /// entry.
    pub(super) fn add(&mut self, entry: &Entry, size: usize) {
        let last = entry.position;
        let run =
            self.runs.pop_back_if(|run| run.last.term == last.term && run.bytes < MAX_RUN_BYTES);
        let (first, bytes) = run.map_or((last.index, size), |run| (run.first, run.bytes + size));
        self.runs.push_back(EvictedRun { first, last, last_entry_time: Some(entry.time), bytes });
        self.bytes += size;
    }

    /// Removes the entries after `index` from this summary, for when the log is truncated.
    pub fn remove_after(&mut self, index: LogIndex) {
        while let Some(run) = self.runs.pop_back_if(|run| run.first > index) {
            self.bytes -= run.bytes;
        }
        if let Some(run) = self.runs.back_mut().filter(|run| run.last.index > index) {
            (run.last.index, run.last_entry_time) = (index, None);
        }
        self.metadata_entries
            .truncate(self.metadata_entries.partition_point(|entry| entry.position.index <= index));
    }

    /// Removes the entries up to and including `index` from this summary.
    pub fn remove_up_to(&mut self, index: LogIndex) {
        while self.pop_oldest_run_up_to(index).is_some() {}
        if let Some(run) = self.runs.front_mut() {
            run.first = run.first.max(index.next());
        }
        self.metadata_entries.retain(|entry| entry.position.index > index);
    }

    /// Returns the first run that ends at or after `index`. That is the run containing `index`, if
    /// that entry is evicted.
    pub(super) fn run_at_or_after(&self, index: LogIndex) -> Option<&EvictedRun> {
        self.runs.get(self.runs.partition_point(|run| run.last.index < index))
    }

    /// Returns the index of the last evicted entry whose term is at most `at.term`, if there is
    /// one.
    pub(super) fn last_index_up_to_term(&self, at: LogPosition) -> Option<LogIndex> {
        let count = self.runs.partition_point(|run| run.last.term <= at.term);
        Some(self.runs[count.checked_sub(1)?].last.index)
    }

    /// Removes and returns the oldest run, if it ends at or before `index`.
    pub(super) fn pop_oldest_run_up_to(&mut self, index: LogIndex) -> Option<EvictedRun> {
        let run = self.runs.pop_front_if(|run| run.last.index <= index)?;
        self.bytes -= run.bytes;
        Some(run)
    }
}
