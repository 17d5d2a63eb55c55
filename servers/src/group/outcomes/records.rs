//! The outcomes and digests of the entries in a node's log, and the file that keeps them.
//!
//! The file is a sequence of frames: a CRC-32C of the rest, the length of the body (both four bytes,
//! little-endian), and as the body the cluster's id (eight bytes) and an [`OutcomeRange`], which
//! replaces the records in that range. It is never synced, so it may end anywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

use bytes::Bytes;
use messages::digests::StateSummary;
use messages::outcomes::{DigestKind, OutcomeRange, OutcomeRecord};
use messages::{ClusterId, LogIndex, wire};

use crate::storage::FileUpdate;

/// Size of the records in one message or frame after which no more are added, in bytes.
const PAGE_BYTES: usize = 256 << 10;

/// The outcome records that a node holds, by log index.
#[derive(Debug, Default)]
pub struct Records {
    by_index: BTreeMap<LogIndex, OutcomeRecord>,
    /// The entries whose records have a digest.
    digests: BTreeSet<LogIndex>,
    /// The last entry after which a check has begun, and the last one after which one has finished.
    last_check: LogIndex,
    last_finished_check: LogIndex,
    /// The index up to which a leader has applied the log. An entry up to here that has no record
    /// either had no command, or its record was lost.
    decided: LogIndex,
    /// The ranges that have changed since [`take_changes`](Self::take_changes), as `after` and `through`.
    changed: Vec<(LogIndex, LogIndex)>,
    must_rewrite: bool,
    /// Size of the records that were added since [`take_growth`](Self::take_growth), in bytes.
    growth: usize,
}

impl Records {
    /// Reads a file up to its first damaged frame. Records beyond the `last` entry of the log are
    /// dropped, since a node that runs alone may append other entries there.
    pub fn read(mut file: &[u8], cluster: ClusterId, last: LogIndex) -> Records {
        let mut records = Records::default();
        while let Some(range) = take_frame(&mut file, cluster) {
            records.replace(range);
        }
        records.truncate(last);
        records.growth = 0;
        records
    }

    /// Returns the last entry whose outcome is decided.
    pub fn last_decided(&self) -> LogIndex {
        self.decided
    }

    /// Returns the record of an entry.
    pub fn get(&self, index: LogIndex) -> Option<&OutcomeRecord> {
        self.by_index.get(&index)
    }

    /// Returns the last entry from `first` to `last` whose record has a digest.
    pub fn last_digest(&self, first: LogIndex, last: LogIndex) -> Option<&OutcomeRecord> {
        self.digests
            .range(..=last)
            .next_back()
            .filter(|it| **it >= first)
            .and_then(|it| self.get(*it))
    }

    /// Returns the last entry after which a check has begun, or zero.
    pub fn last_check(&self) -> LogIndex {
        self.last_check
    }

    /// Returns the last entry after which a check has finished, or zero.
    pub fn last_finished_check(&self) -> LogIndex {
        self.last_finished_check
    }

    /// Returns whether commands follow both the last digest and the entry `snapshot`, so that a
    /// replay cannot prove the whole state.
    pub fn ends_unchecked(&self, snapshot: LogIndex) -> bool {
        let last = self.by_index.values().next_back();
        last.is_some_and(|it| it.index > snapshot && !it.has_digest())
    }

    /// Records that this node has decided the next entry.
    pub fn decide(&mut self, index: LogIndex, version: u32, replies: Bytes) {
        if !replies.is_empty() {
            self.insert(OutcomeRecord { index, version, replies, ..OutcomeRecord::default() });
        }
        self.extend(self.decided, index);
    }

    /// Sets the digest of a decided entry, which the program `version` has computed.
    pub fn set_digest(
        &mut self,
        index: LogIndex,
        version: u32,
        kind: DigestKind,
        state: &StateSummary,
    ) {
        self.update(index, |record| {
            (record.kind, record.digest, record.fields) =
                (kind, state.digest, state.field_hashes());
            (record.version, record.is_finished) = (version, false);
        });
    }

    /// Records that the check after an entry has finished.
    pub fn finish_check(&mut self, index: LogIndex) {
        self.update(index, |record| record.is_finished = true);
    }

    fn update(&mut self, index: LogIndex, change: impl FnOnce(&mut OutcomeRecord)) {
        let known = self.by_index.remove(&index);
        self.growth = self.growth.saturating_sub(known.as_ref().map_or(0, OutcomeRecord::size));
        let mut record = known.unwrap_or(OutcomeRecord { index, ..OutcomeRecord::default() });
        change(&mut record);
        self.insert(record);
        self.extend(before(index), index);
    }

    /// Counts the entries up to `index` as decided, although they have no records.
    pub fn skip_to(&mut self, index: LogIndex) {
        if index > self.decided {
            self.extend(self.decided, index);
        }
    }

    /// Replaces the records of a range. Returns false, and does nothing, if a gap would remain.
    pub fn replace(&mut self, range: OutcomeRange) -> bool {
        let OutcomeRange { after, through, .. } = range;
        if after < through && after <= self.decided {
            let bounds = (Excluded(after), Included(through));
            self.by_index.extract_if(bounds, |_, _| true).for_each(drop);
            self.digests.extract_if(bounds, |_| true).for_each(drop);
            self.forget_checks(|check| after < check && check <= through);
        }
        self.complete(range)
    }

    /// Like [`replace`](Self::replace), but only adds the records and digests that are missing.
    pub fn complete(&mut self, OutcomeRange { after, through, records }: OutcomeRange) -> bool {
        if after > self.decided {
            return false;
        }
        let progress = |it: &OutcomeRecord| (it.is_finished, it.has_digest());
        for mut record in records.into_iter().filter(|it| after < it.index && it.index <= through) {
            match self.by_index.get(&record.index) {
                Some(known) if progress(known) >= progress(&record) => continue,
                Some(known) => record.replies.clone_from(&known.replies),
                None => {}
            }
            // A slice would keep the whole frame alive in which it has arrived.
            record.replies = Bytes::copy_from_slice(&record.replies);
            self.insert(record);
        }
        if after < through {
            self.extend(after, through);
        }
        true
    }

    /// Drops the records after this entry, whose outcomes are to be decided again.
    pub fn truncate(&mut self, last: LogIndex) {
        self.by_index.retain(|index, _| *index <= last);
        self.digests.retain(|index| *index <= last);
        self.forget_checks(|check| check > last);
        self.changed.clear();
        (self.decided, self.must_rewrite) = (self.decided.min(last), true);
    }

    /// Drops the records before this entry.
    pub fn compact(&mut self, first: LogIndex) {
        self.by_index = self.by_index.split_off(&first);
        self.digests = self.digests.split_off(&first);
        (self.decided, self.must_rewrite) = (self.decided.max(first), true);
    }

    /// Returns the first entry from which on the records take at most `bytes` of memory.
    pub fn first_within(&self, bytes: usize) -> LogIndex {
        let mut size = 0;
        let too_old = self.by_index.values().rev().find(|record| {
            size += size_of::<OutcomeRecord>() + record.size();
            size > bytes
        });
        too_old.map_or(LogIndex(0), |record| record.index.next())
    }

    /// Drops all but the latest records that take `bytes`, whenever a quarter of that was added.
    pub fn keep_latest(&mut self, bytes: usize) {
        if self.growth > bytes / 4 {
            self.compact(self.first_within(bytes));
            self.growth = 0;
        }
    }

    fn insert(&mut self, record: OutcomeRecord) {
        if record.kind != DigestKind::Absent {
            self.digests.insert(record.index);
        }
        if record.has_check() {
            self.last_check = self.last_check.max(record.index);
        }
        if record.is_finished {
            self.last_finished_check = self.last_finished_check.max(record.index);
        }
        self.growth += record.size();
        self.by_index.insert(record.index, record);
    }

    /// Goes back to earlier checks if the records of the last ones were removed.
    fn forget_checks(&mut self, is_removed: impl Fn(LogIndex) -> bool) {
        let last = |is_wanted: fn(&OutcomeRecord) -> bool| {
            let records = self.digests.iter().rev().filter_map(|it| self.by_index.get(it));
            records.filter(|it| is_wanted(it)).map(|it| it.index).next().unwrap_or_default()
        };
        if is_removed(self.last_check) || is_removed(self.last_finished_check) {
            (self.last_check, self.last_finished_check) =
                (last(OutcomeRecord::has_check), last(|it| it.is_finished));
        }
    }

    fn extend(&mut self, after: LogIndex, through: LogIndex) {
        self.decided = self.decided.max(through);
        match self.changed.last_mut() {
            Some((first, last)) if (*first..=*last).contains(&after) => *last = through.max(*last),
            _ => self.changed.push((after, through)),
        }
    }

    /// Returns the records after an entry, up to `through` or as many as fit into a message.
    pub fn page(&self, after: LogIndex, through: LogIndex) -> OutcomeRange {
        let mut page = OutcomeRange { after, through: through.max(after), records: Vec::new() };
        let mut size = 0;
        for (_, record) in self.by_index.range((Excluded(after), Included(page.through))) {
            size += record.size();
            page.records.push(record.clone());
            if size >= PAGE_BYTES {
                page.through = record.index;
                break;
            }
        }
        page
    }

    fn pages(
        &self,
        (mut after, through): (LogIndex, LogIndex),
    ) -> impl Iterator<Item = OutcomeRange> {
        std::iter::from_fn(move || {
            (after < through)
                .then(|| self.page(after, through))
                .inspect(|page| after = page.through)
        })
    }

    /// Returns the ranges that have changed since the last call, and the update of the file.
    pub fn take_changes(&mut self, cluster: ClusterId) -> (Vec<OutcomeRange>, Option<FileUpdate>) {
        let changed = std::mem::take(&mut self.changed);
        let ranges = Vec::from_iter(changed.into_iter().flat_map(|range| self.pages(range)));
        let mut update =
            FileUpdate { replaces: std::mem::take(&mut self.must_rewrite), bytes: Vec::new() };
        if update.replaces {
            let all = self.pages((LogIndex(0), self.decided));
            all.for_each(|page| append_frame(&page, cluster, &mut update.bytes));
        } else {
            ranges.iter().for_each(|range| append_frame(range, cluster, &mut update.bytes));
        }
        (ranges, (update.replaces || !update.bytes.is_empty()).then_some(update))
    }

    /// Returns whether [`take_changes`](Self::take_changes) would return anything.
    pub fn has_changes(&self) -> bool {
        self.must_rewrite || !self.changed.is_empty()
    }

    /// Returns the size of the records that were added since the last call. They count towards the
    /// log's size, since only a snapshot frees them.
    pub fn take_growth(&mut self) -> u64 {
        std::mem::take(&mut self.growth) as u64
    }
}

/// Returns the index before this one.
pub fn before(index: LogIndex) -> LogIndex {
    LogIndex(index.0.saturating_sub(1))
}

fn append_frame(range: &OutcomeRange, cluster: ClusterId, file: &mut Vec<u8>) {
    let start = file.len();
    file.extend([0; 8]);
    file.extend(cluster.0.to_le_bytes());
    wire::encode(range, file);
    let length = (file.len() - start - 8) as u32;
    file[start + 4..start + 8].copy_from_slice(&length.to_le_bytes());
    let checksum = crc32c::crc32c(&file[start + 4..]);
    file[start..start + 4].copy_from_slice(&checksum.to_le_bytes());
}

fn take_frame(file: &mut &[u8], cluster: ClusterId) -> Option<OutcomeRange> {
    let (checksum, rest) = file.split_first_chunk()?;
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let (checked, rest) = rest.split_at_checked(length.checked_add(4)?)?;
    *file = rest;
    let is_intact = crc32c::crc32c(checked) == u32::from_le_bytes(*checksum);
    let body = checked[4..].strip_prefix(&cluster.0.to_le_bytes()).filter(|_| is_intact)?;
    wire::decode(body).ok()
}
