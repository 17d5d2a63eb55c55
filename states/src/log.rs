//! The in-memory view of the Raft log: the entries after the compacted prefix, and how many of them
//! are durable.
//!
//! This module never reads a disk. It also never decides *whether* entries may be overwritten or
//! compacted: those rules belong to the leader, follower and candidate.
//!
//! Invariants: indexes are contiguous from the base on; terms and log times never decrease; and
//! base ≤ last evicted index ≤ durable index ≤ last index submitted for writing ≤ last index.

mod evicted;
mod fences;
mod metadata;

use std::collections::VecDeque;
use std::sync::Arc;

use messages::{
    Entry, FenceRecord, Level, LogIndex, LogPosition, LogTime, MemberRoles, Membership, Payload,
    SnapshotMeta, Term,
};

pub use self::evicted::{DiskReadRange, EvictedEntries};
use crate::WriteId;

/// Estimated memory overhead in bytes of each item (command) in a batch entry, on top of its size.
/// For short commands, the overhead is most of the memory used.
const ITEM_OVERHEAD_BYTES: usize = 64;

/// A node's Raft log, as held in memory. It does no I/O.
///
/// The log starts after its *base*, up to which a snapshot has replaced the entries. The oldest
/// entries may be *evicted*: they are only on disk, and just a summary stays here. The log also
/// tracks which entries are durable, and the membership and other settings that entries establish.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log {
    /// Position before the first entry. A snapshot covers everything up to it.
    base: LogPosition,
    /// Log time (the replicated clock) of the entry at `base`. `None` at index zero, and if that
    /// time was lost because the entries after it were truncated while they were evicted.
    base_time: Option<LogTime>,
    /// The feature level (version of the rules for applying entries) in effect at `base`.
    base_feature_level: Level,
    /// The index of each entry that raises the feature level, with the level from there on.
    feature_level_changes: Vec<(LogIndex, Level)>,
    /// Wall-clock time minus log time as of `base`, in microseconds; zero if unknown.
    base_wall_clock_offset: i64,
    /// The index of each entry that records the wall-clock time, with that time minus the entry's
    /// log time, in microseconds.
    wall_clock_offsets: Vec<(LogIndex, i64)>,
    /// The cluster membership in effect at `base`, before the first entry.
    base_membership: Arc<Membership>,
    /// The index of each membership entry, with the membership that it establishes.
    membership_changes: Vec<(LogIndex, Arc<Membership>)>,
    /// The members' special roles (such as witness or standby) in effect at `base`.
    base_roles: Arc<MemberRoles>,
    /// The index of each entry that changes the members' special roles (such as witness or
    /// standby), with the new roles.
    roles: Vec<(LogIndex, Arc<MemberRoles>)>,
    /// The fence entries, each of which excludes a node's earlier data directories from quorums.
    /// Oldest first, including those that a snapshot covers.
    fences: Vec<FenceRecord>,
    /// Summary of the entries right after `base` that are only on disk.
    evicted: EvictedEntries,
    /// The entries held in memory. They follow the evicted ones, which are only on disk.
    entries: VecDeque<Entry>,
    /// Size of the entries in memory, in bytes.
    in_memory_bytes: usize,
    /// Total number of batch items (commands) in the in-memory entries, to estimate memory use.
    in_memory_item_count: usize,
    /// Entries up to this index have been submitted to the server for writing to disk.
    submitted_index: LogIndex,
    /// The log's current entries are durable up to this index. Truncation lowers it.
    durable_index: LogIndex,
    /// Disk writes that have not completed, oldest first, each with the index up to which the log
    /// is durable once it completes. Truncation lowers these indexes.
    pending_writes: VecDeque<(WriteId, LogIndex)>,
}

impl Log {
    /// Creates a log that starts at index 1, without a snapshot, from entries recovered from disk.
    /// They count as durable.
    pub fn recovered(entries: Vec<Entry>) -> Log {
        Log::recovered_with_evicted(None, EvictedEntries::default(), entries)
    }

    /// Creates a log that begins after a snapshot, from entries recovered from disk, which are
    /// durable.
    pub fn recovered_after_snapshot(meta: &SnapshotMeta, entries: Vec<Entry>) -> Log {
        Log::recovered_with_evicted(Some(meta), EvictedEntries::default(), entries)
    }

    /// Creates an empty log whose base, membership and other settings come from a snapshot.
    fn empty_after_snapshot(meta: &SnapshotMeta) -> Log {
        Log {
            base: meta.position,
            base_time: Some(meta.time),
            base_feature_level: meta.level,
            base_wall_clock_offset: meta.wall_ahead(),
            base_membership: Arc::clone(&meta.membership),
            base_roles: Arc::clone(&meta.roles),
            fences: meta.fences.clone(),
            ..Log::default()
        }
    }

    /// Creates a log from the state recovered from disk: an optional snapshot, then the `evicted`
    /// entries that stay on disk only, then the `entries` loaded into memory. All count as durable.
    pub fn recovered_with_evicted(
        snapshot: Option<&SnapshotMeta>,
        evicted: EvictedEntries,
        entries: Vec<Entry>,
    ) -> Log {
        let mut log =
            Log { evicted, ..snapshot.map_or_else(Log::default, Log::empty_after_snapshot) };
        std::mem::take(&mut log.evicted.metadata_entries)
            .iter()
            .for_each(|entry| log.record_metadata(entry));
        entries.into_iter().for_each(|entry| log.append(entry));
        (log.submitted_index, log.durable_index) = (log.last().index, log.last().index);
        log
    }

    /// Returns an estimate of the memory that an entry occupies in a log, in bytes.
    pub fn entry_memory_bytes(entry: &Entry) -> usize {
        entry.size() + batch_item_count(entry) * ITEM_OVERHEAD_BYTES
    }

    /// Returns the summary of the entries that were evicted from memory and are only on disk.
    pub fn evicted(&self) -> &EvictedEntries {
        &self.evicted
    }

    /// Returns the position just before the log's first entry. A snapshot covers everything up to
    /// there. Its index is zero if the log has never been compacted.
    pub fn base(&self) -> LogPosition {
        self.base
    }

    /// Returns the size of the entries in memory, in bytes.
    pub fn in_memory_bytes(&self) -> usize {
        self.in_memory_bytes
    }

    /// Returns the total size in bytes of all entries, both in memory and evicted to disk.
    pub fn total_bytes(&self) -> usize {
        self.evicted.bytes() + self.in_memory_bytes
    }

    /// Returns the position just before the first in-memory entry: that of the last entry evicted
    /// from memory, or the log's base if none is evicted.
    pub fn last_evicted(&self) -> LogPosition {
        self.evicted.last().unwrap_or(self.base)
    }

    /// Returns the last index of the oldest run of evicted entries, or `None` if none are evicted.
    /// Runs are discarded whole, so compaction has no effect until it reaches this index.
    pub(crate) fn first_evicted_run_end(&self) -> Option<LogIndex> {
        self.evicted.run_at_or_after(self.base.index).map(|run| run.last.index)
    }

    /// Returns the position of the last entry, or the base if there is none.
    pub fn last(&self) -> LogPosition {
        self.entries.back().map_or_else(|| self.last_evicted(), |entry| entry.position)
    }

    /// Returns the log time of the last entry, or the base's if there is none.
    pub fn last_entry_time(&self) -> LogTime {
        let last_evicted = || self.time_at(self.last_evicted().index).unwrap_or_default();
        self.entries.back().map_or_else(last_evicted, |entry| entry.time)
    }

    /// Returns the index up to which the log's current entries are durable on this node's disk.
    pub fn durable_index(&self) -> LogIndex {
        self.durable_index
    }

    /// Converts a log index to an offset in `entries`, which may be past the end. Returns `None` if
    /// the entry is evicted or compacted.
    fn offset_in_memory(&self, index: LogIndex) -> Option<usize> {
        usize::try_from(index.0.checked_sub(self.last_evicted().index.0)?.checked_sub(1)?).ok()
    }

    /// Returns the entry at `index`, if it is in memory.
    pub fn entry_in_memory(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.get(self.offset_in_memory(index)?)
    }

    /// Returns the term at `index`; `None` after the end and before the base.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index <= self.base.index {
            return (index == self.base.index).then_some(self.base.term);
        }
        let last_evicted = || self.evicted.term_at(index);
        self.entry_in_memory(index).map(|entry| entry.position.term).or_else(last_evicted)
    }

    /// Returns the log time (the replicated clock) of the entry at `index`. Returns `None` outside
    /// the log, and for evicted entries other than the last.
    pub fn time_at(&self, index: LogIndex) -> Option<LogTime> {
        if index == self.base.index {
            return self.base_time.or((index == LogIndex(0)).then(LogTime::default));
        }
        let last_evicted =
            || self.evicted.last_run().filter(|run| run.last.index == index)?.last_entry_time;
        self.entry_in_memory(index).map(|entry| entry.time).or_else(last_evicted)
    }

    /// Returns the log time of the entry at `index` if it is known, and otherwise, for an evicted
    /// entry, an upper bound on it. Returns `None` if neither is available.
    pub(crate) fn time_upper_bound_at(&self, index: LogIndex) -> Option<LogTime> {
        self.time_at(index).or_else(|| self.evicted.run_at_or_after(index)?.last_entry_time)
    }

    /// Returns whether the log has an entry with this index and term (paper, section 5.3: the
    /// consistency check).
    pub fn contains_position(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// Validates entries read back from disk: returns the longest prefix of `entries` that is
    /// contiguous from index `first` and matches this log. The disk may also hold entries that were
    /// since overwritten. Comparing index and term is enough to detect them (paper, section 5.3).
    pub(crate) fn prefix_matching_log(
        &self,
        first: LogIndex,
        mut entries: Vec<Entry>,
    ) -> Vec<Entry> {
        let positions = entries.iter().map(|entry| entry.position).zip(first.0..);
        let held =
            positions.take_while(|(at, index)| at.index.0 == *index && self.contains_position(*at));
        entries.truncate(held.count());
        entries
    }

    /// Returns the position of the last entry whose index is at most `at.index` and whose term is
    /// at most `at.term`, or the base, which is committed, if there is none. Used after a rejected
    /// AppendEntries to skip entries that cannot match.
    pub fn last_possible_match(&self, at: LogPosition) -> LogPosition {
        let end =
            self.offset_in_memory(at.index.min(self.last().index)).map_or(0, |place| place + 1);
        let count = self.entries.partition_point(|entry| entry.position.term <= at.term).min(end);
        let last_evicted = || {
            let index = self.evicted.last_index_up_to_term(at)?.min(at.index);
            Some(LogPosition { term: self.term_at(index)?, index })
        };
        let in_memory = count.checked_sub(1).map(|place| self.entries[place].position);
        in_memory.or_else(last_evicted).unwrap_or(self.base)
    }

    /// Returns the entries from `first` on: as many as fit into `bytes`, but at least one. Returns
    /// none if `first` is not in memory.
    pub fn entries_within_bytes(
        &self,
        first: LogIndex,
        bytes: usize,
    ) -> impl Iterator<Item = &Entry> {
        let start =
            self.offset_in_memory(first).unwrap_or(self.entries.len()).min(self.entries.len());
        take_within_bytes(self.entries.range(start..), bytes)
    }

    /// Returns the index up to which the log can be compacted for a snapshot at `index`, while
    /// retaining up to `bytes` bytes of the newest entries that the snapshot covers. Only in-memory
    /// entries are retained.
    pub fn compactable_index_retaining(&self, index: LogIndex, bytes: usize) -> LogIndex {
        let end =
            self.offset_in_memory(index).map_or(0, |place| (place + 1).min(self.entries.len()));
        let mut size = 0;
        let stays = |entry: &&Entry| {
            size += entry.size();
            size <= bytes
        };
        let stay = self.entries.range(..end).rev().take_while(stays).count();
        LogIndex(self.last_evicted().index.0 + (end - stay) as u64).min(index.max(self.base.index))
    }

    /// Appends an entry to the in-memory log. Panics if its index is not the next one, or if its
    /// term or log time is lower than the last entry's.
    pub fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.position.index, last.index.next(), "no gap in the log");
        assert!(entry.position.term >= last.term, "terms never fall along the log");
        assert!(entry.time >= self.last_entry_time(), "log time never falls");
        self.record_metadata(&entry);
        self.in_memory_bytes += entry.size();
        self.in_memory_item_count += batch_item_count(&entry);
        self.entries.push_back(entry);
    }

    /// Removes the entries from index `first` on, and undoes their effects on the membership and
    /// other settings. Pending disk writes no longer make those indexes durable when they complete,
    /// so the write of a removed entry is never mistaken for the write of its replacement.
    pub fn truncate(&mut self, first: LogIndex) {
        assert!(first > self.base.index, "what a snapshot covers is committed");
        let kept = LogIndex(first.0 - 1);
        while let Some(last) = self.entries.pop_back_if(|entry| entry.position.index > kept) {
            self.subtract_from_memory_usage(&last);
        }
        self.evicted.remove_after(kept);
        self.fences.retain(|fence| fence.index <= kept);
        self.feature_level_changes.retain(|(index, _)| *index <= kept);
        self.wall_clock_offsets.retain(|(index, _)| *index <= kept);
        self.membership_changes.retain(|(index, _)| *index <= kept);
        self.roles.retain(|(index, _)| *index <= kept);
        self.submitted_index = self.submitted_index.min(kept);
        self.durable_index = self.durable_index.min(kept);
        for (_, last) in &mut self.pending_writes {
            *last = (*last).min(kept);
        }
    }

    /// Subtracts an entry that was removed from memory from the byte and item counters. Returns the
    /// entry's size in bytes.
    fn subtract_from_memory_usage(&mut self, entry: &Entry) -> usize {
        let size = entry.size();
        (self.in_memory_bytes, self.in_memory_item_count) =
            (self.in_memory_bytes - size, self.in_memory_item_count - batch_item_count(entry));
        size
    }

    /// Evicts the oldest entries from memory until the rest occupy at most `bytes` bytes. Only
    /// durable entries up to `index` are evicted. They remain part of the log, on disk.
    pub fn evict_to_memory_limit(&mut self, index: LogIndex, bytes: usize) {
        let index = index.min(self.durable_index);
        while self.in_memory_bytes + self.in_memory_item_count * ITEM_OVERHEAD_BYTES > bytes
            && let Some(first) = self.entries.pop_front_if(|entry| entry.position.index <= index)
        {
            let size = self.subtract_from_memory_usage(&first);
            self.evicted.add(&first, size);
        }
    }

    /// Discards entries from the start of the log up to `index`, and advances the base. Stops early
    /// once `bytes` bytes of in-memory entries are freed. Evicted entries are discarded only in
    /// whole runs. Panics unless the entries up to `index` are durable.
    pub fn compact(&mut self, index: LogIndex, bytes: usize) {
        assert!(index <= self.durable_index, "base ≤ durable");
        while let Some(run) = self.evicted.pop_oldest_run_up_to(index) {
            (self.base, self.base_time) = (run.last, run.last_entry_time);
        }
        let most = self.in_memory_bytes.saturating_sub(bytes);
        while let Some(first) = self.entries.pop_front_if(|entry| entry.position.index <= index) {
            self.subtract_from_memory_usage(&first);
            (self.base, self.base_time) = (first.position, Some(first.time));
            if self.in_memory_bytes <= most {
                break;
            }
        }
        let base = self.base.index;
        for (_, level) in self.feature_level_changes.extract_if(.., |(index, _)| *index <= base) {
            self.base_feature_level = level;
        }
        for (_, ahead) in self.wall_clock_offsets.extract_if(.., |(index, _)| *index <= base) {
            self.base_wall_clock_offset = ahead;
        }
        for (_, members) in self.membership_changes.extract_if(.., |(index, _)| *index <= base) {
            self.base_membership = members;
        }
        for (_, roles) in self.roles.extract_if(.., |(index, _)| *index <= base) {
            self.base_roles = roles;
        }
    }

    /// Discards the whole log and restarts it after a snapshot received from the leader. Used when
    /// the log does not contain the snapshot's last entry.
    pub fn reset_to_snapshot(&mut self, meta: &SnapshotMeta) {
        let index = meta.position.index;
        *self = Log::empty_after_snapshot(meta);
        (self.submitted_index, self.durable_index) = (index, index);
    }

    /// Returns whether some entries have not yet been submitted for writing to disk.
    pub fn has_unwritten(&self) -> bool {
        self.submitted_index < self.last().index
    }

    /// Returns the entries that have not yet been submitted for writing to disk, and records them
    /// as part of the pending write `id`.
    pub fn submit_unwritten(&mut self, id: WriteId) -> Vec<Entry> {
        let unwritten =
            self.entries_within_bytes(self.submitted_index.next(), usize::MAX).cloned().collect();
        self.submitted_index = self.last().index;
        self.pending_writes.push_back((id, self.submitted_index));
        unwritten
    }

    /// Records that the disk write `id` and all earlier ones have completed, and advances the
    /// durable index accordingly.
    pub fn on_write_completed(&mut self, id: WriteId) {
        while let Some((_, last)) = self.pending_writes.pop_front_if(|(write, _)| *write <= id) {
            self.durable_index = self.durable_index.max(last);
        }
        assert!(self.durable_index <= self.submitted_index, "durable ≤ handed out");
    }
}

/// Returns the number of items (commands) in a batch entry, or zero for any other entry.
fn batch_item_count(entry: &Entry) -> usize {
    if let Payload::Batch(items) = &entry.payload { items.len() } else { 0 }
}

/// Returns the longest prefix of `entries` whose total size is at most `bytes`, but always includes
/// the first entry.
pub(crate) fn take_within_bytes<'a>(
    entries: impl Iterator<Item = &'a Entry>,
    bytes: usize,
) -> impl Iterator<Item = &'a Entry> {
    let mut size = 0;
    entries.take_while(move |entry| {
        let is_first = size == 0;
        size += entry.size();
        is_first || size <= bytes
    })
}
