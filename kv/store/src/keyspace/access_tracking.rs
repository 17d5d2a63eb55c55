//! Tells eviction what is read. Reads do not enter the log, so each node notes the keys that it has
//! read, and its server reports them in the log. Only then do they count, alike on all nodes.

use std::sync::atomic::Ordering::Relaxed;

use crate::capacity::First;
use crate::keyspace::database::{Database, Touch};
use crate::keyspace::pair::Pair;
use crate::keyspace::recent_reads::MOST_NOTED;
use crate::keyspace::state::Replicated;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::deadline::Clock;
use crate::memory::hasher::fold;
use crate::protocol::scope::DATABASES;

/// Size of a key in a report, in bytes: its database, and its hash.
const NOTED: usize = 1 + 8;

/// The higher a key's count, the more reads it takes to raise it: this many for each step so far.
const RISE: u64 = 2;

fn minute(now: Clock) -> u32 {
    (now.time.0 / 60_000_000) as u32
}

impl Touch {
    /// The count, which falls by one each minute.
    fn count_at(&self, now: Clock) -> u32 {
        self.count.saturating_sub(minute(now).saturating_sub(self.minute))
    }
}

impl Database {
    /// Returns how often a pair with this hash was read lately, and the revision of its last use.
    pub fn usage(&self, hash: u64, pair: &Pair, now: Clock) -> (u32, u64) {
        match self.touches.find(hash, |touch| touch.hash == hash) {
            Some(touch) => (touch.count_at(now), touch.revision.max(pair.version)),
            None => (0, pair.version),
        }
    }

    pub fn put_touch(&mut self, new: Touch) {
        match self.touches.find_mut(new.hash, |touch| touch.hash == new.hash) {
            Some(touch) => *touch = new,
            None => _ = self.touches.insert(new.hash, new, |touch| touch.hash),
        }
    }
}

impl View<'_> {
    /// Notes that a pair with this hash is read, unless that would hardly change its fate.
    pub(super) fn note_read(self, hash: u64, pair: &Pair) {
        let reads = &self.store.local.reads;
        if !reads.is_untouching.load(Relaxed)
            && (self.store.counts_uses()
                || self.database().usage(hash, pair, self.now).1 < reads.recent)
        {
            reads.note(self.scope.database, hash);
        }
    }
}

impl Store {
    /// Decides which reads are worth noting, after the data or the limit have changed.
    #[inline]
    pub(crate) fn review_reads(&mut self) {
        let follows = self.state.capacity.policy().follows_reads();
        self.local.reads.are_noted = follows && self.used() >= self.state.limits.data / 2;
        self.local.reads.recent =
            self.state.revision.saturating_sub(self.local.reads.age_of_victim / 8) + 1;
    }

    /// Notes a write to a key that was there. Its version tells when it was used, but not how often.
    #[inline]
    pub(super) fn note_write(&self, key: &[u8]) {
        if self.local.reads.are_noted && self.counts_uses() {
            self.local.reads.note(self.request.scope.database, self.state.hasher.hash(key));
        }
    }

    fn counts_uses(&self) -> bool {
        matches!(self.state.capacity.policy().victims(), Some((_, First::LeastFrequent)))
    }

    /// Applies a report of reads; `None` if it is invalid.
    pub(crate) fn touch(&mut self, report: &[u8]) -> Option<()> {
        let Replicated { hasher, revision, now, .. } = self.state;
        let (noted, []) = report.as_chunks::<NOTED>() else { return None };
        for &[number, ref hash @ ..] in noted.get(..noted.len().min(MOST_NOTED))? {
            let hash = u64::from_le_bytes(*hash);
            let database = self.state.databases.get(number % DATABASES);
            if let Some(pair) = database.pairs.find(hash, |pair| hasher.hash(pair.key()) == hash) {
                let (count, _) = database.usage(hash, pair, now);
                let rises = fold(hash, revision).is_multiple_of(1 + RISE * u64::from(count));
                let count = count + u32::from(rises);
                let touch = Touch { hash, revision, minute: minute(now), count };
                self.state.databases.get_mut(number % DATABASES).put_touch(touch);
            }
        }
        Some(())
    }
}
