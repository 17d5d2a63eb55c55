//! Tracks reads for LRU and LFU eviction. Reads do not enter the log, so each node collects the
//! keys that it has read, and its server reports them in a log entry. They count only once that
//! entry is applied, so all nodes evict the same keys.

use std::sync::atomic::Ordering::Relaxed;

use crate::capacity::EvictionOrder;
use crate::keyspace::database::{AccessRecord, Database};
use crate::keyspace::pair::Pair;
use crate::keyspace::recent_reads::MAX_REPORTED_KEYS;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::deadline::Clock;
use crate::memory::hasher::fold;
use crate::protocol::scope::DATABASES;

/// Size of a key in a report, in bytes: its database, and its hash.
const REPORT_ITEM_SIZE: usize = 1 + 8;

/// Makes the access count logarithmic: each increment takes this many more reads than the previous
/// one, on average.
const LFU_LOG_FACTOR: u64 = 2;

fn minute(now: Clock) -> u32 {
    (now.time.0 / 60_000_000) as u32
}

impl AccessRecord {
    /// Returns the access count, which decays by one each minute.
    fn count_at(&self, now: Clock) -> u32 {
        self.count.saturating_sub(minute(now).saturating_sub(self.minute))
    }
}

impl Database {
    /// Returns how often a pair with this hash was read lately, and the revision of its last use.
    pub fn usage(&self, hash: u64, pair: &Pair, now: Clock) -> (u32, u64) {
        match self.access_records.find(hash, |touch| touch.hash == hash) {
            Some(touch) => (touch.count_at(now), touch.revision.max(pair.version)),
            None => (0, pair.version),
        }
    }

    pub fn put_access_record(&mut self, new: AccessRecord) {
        match self.access_records.find_mut(new.hash, |touch| touch.hash == new.hash) {
            Some(touch) => *touch = new,
            None => _ = self.access_records.insert(new.hash, new, |touch| touch.hash),
        }
    }
}

impl View<'_> {
    /// Records a read of the pair with this hash, unless that would hardly affect when it is
    /// evicted.
    pub(super) fn track_read(self, hash: u64, pair: &Pair) {
        let reads = &self.store.local.reads;
        if !reads.is_suspended.load(Relaxed)
            && (self.store.is_lfu_policy()
                || self.database().usage(hash, pair, self.now).1 < reads.recent)
        {
            reads.note(self.scope.database, hash);
        }
    }
}

impl Store {
    /// Decides which reads are worth tracking, after the data or the limit have changed.
    #[inline]
    pub(crate) fn update_read_tracking(&mut self) {
        let follows = self.state.capacity.policy().needs_read_tracking();
        self.local.reads.is_tracking = follows && self.used_memory() >= self.state.limits.data / 2;
        self.local.reads.recent =
            self.state.revision.saturating_sub(self.local.reads.last_victim_age / 8) + 1;
    }

    /// Records a write to an existing key for LFU. The key's version shows when it was last used,
    /// but not how often.
    #[inline]
    pub(super) fn track_write(&self, key: &[u8]) {
        if self.local.reads.is_tracking && self.is_lfu_policy() {
            self.local.reads.note(self.request.scope.database, self.state.hasher.hash(key));
        }
    }

    fn is_lfu_policy(&self) -> bool {
        matches!(
            self.state.capacity.policy().eviction_rule(),
            Some((_, EvictionOrder::LeastFrequent))
        )
    }

    /// Applies a report of reads; `None` if it is invalid.
    pub(crate) fn apply_read_report(&mut self, report: &[u8]) -> Option<()> {
        let Replicated { hasher, revision, now, .. } = self.state;
        let (noted, []) = report.as_chunks::<REPORT_ITEM_SIZE>() else { return None };
        for &[number, ref hash @ ..] in noted.get(..noted.len().min(MAX_REPORTED_KEYS))? {
            let hash = u64::from_le_bytes(*hash);
            let database = self.state.databases.get(number % DATABASES);
            if let Some(pair) = database.pairs.find(hash, |pair| hasher.hash(pair.key()) == hash) {
                let (count, _) = database.usage(hash, pair, now);
                let rises =
                    fold(hash, revision).is_multiple_of(1 + LFU_LOG_FACTOR * u64::from(count));
                let count = count + u32::from(rises);
                let touch = AccessRecord { hash, revision, minute: minute(now), count };
                self.state.databases.get_mut(number % DATABASES).put_access_record(touch);
            }
        }
        Some(())
    }
}
