//! Removes keys at the memory limit, the same ones on every node. It runs between requests, never
//! inside a transaction or a script.

use messages::Level;

use crate::capacity::{EvictionOrder, EvictionScope, MIN_OVERSHOOT};
use crate::events::keys::KeyEvent;
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::hasher::fold;

/// Number of keys among which a victim is chosen.
const CANDIDATES: usize = 16;

/// Minimum number of candidates from each database that has evictable keys, from level 11 on.
const MIN_CANDIDATES_PER_DATABASE: usize = 2;

/// Maximum number of neighbouring keys in the table that are visited to find the candidates.
const MAX_VISITED: usize = 8 * CANDIDATES;

/// From level 13 on, the excess in bytes above which one sample yields several victims, and the
/// number of candidates for each of them. Drawing a sample costs far more than removing a key.
const BULK_THRESHOLD: usize = 64 << 10;
const CANDIDATES_IN_BULK: usize = 4;

/// Number of keys that each log entry evicts while the store is above its limit. From level 12 on,
/// the entry's requests may together evict as many again, in addition to [`EVICTIONS_PER_REQUEST`]
/// each.
const EVICTIONS_PER_ENTRY: usize = 512;

/// Number of keys that any request may evict.
const EVICTIONS_PER_REQUEST: usize = 8;

/// The steps charged for evicting one key.
const EVICTION_STEPS: usize = 200;

/// A key that may be evicted.
struct Candidate<'a> {
    /// The sort key. The candidate with the lowest one is evicted first.
    order: (u64, u64),
    database: u8,
    key: &'a [u8],
    last_use: u64,
}

fn count(database: &Database, among: EvictionScope) -> usize {
    match among {
        EvictionScope::All => database.pairs.len(),
        EvictionScope::Expiring => database.deadlines.count(),
    }
}

impl Store {
    /// Returns whether there is a key that the policy may evict now.
    pub(crate) fn can_evict(&self) -> bool {
        let has_any = |(among, _)| self.state.databases.iter().any(|each| count(each, among) > 0);
        self.state.capacity.policy().eviction_rule().is_some_and(has_any)
            && !self.state.link.is_open()
    }

    /// Returns how many of the [used](Store::used_memory) bytes the policy may evict.
    pub(crate) fn evictable(&self) -> usize {
        let databases = &self.state.databases;
        match self.state.capacity.policy().eviction_rule() {
            None => 0,
            Some((EvictionScope::All, _)) => databases.memory(self.state.level),
            Some((EvictionScope::Expiring, _)) => {
                databases.iter().map(Database::memory_of_expiring).sum()
            }
        }
    }

    pub(crate) fn must_evict(&self) -> bool {
        self.used_memory() > self.state.limits.data && self.can_evict()
    }

    /// Records the size of the data before a request, or before an entry's own expiry and eviction.
    #[inline]
    pub(crate) fn record_memory_baseline(&mut self) {
        let debt = self.state.capacity.debt as usize;
        self.request.used_before =
            if self.can_evict() { self.used_memory().saturating_sub(debt) } else { 0 };
    }

    /// Returns the size down to which eviction shrinks the data after a request. After the limit
    /// was lowered, the target is above it, so that writes continue while the data shrink
    /// gradually.
    #[inline]
    pub(super) fn eviction_target(&self) -> usize {
        self.state.limits.data.max(self.request.used_before)
    }

    /// Evicts keys to free what a request has added above the limit. From level 12 on, the number
    /// of keys is bounded, and the rest becomes debt.
    #[inline]
    pub(crate) fn evict_after_request(&mut self) {
        let mut count = 0;
        while self.used_memory() > self.eviction_target()
            && (count < EVICTIONS_PER_REQUEST
                || self.request.shared_evictions < EVICTIONS_PER_ENTRY
                || !self.has_strict_limits())
            && self.evict().is_some()
        {
            self.request.shared_evictions += usize::from(count >= EVICTIONS_PER_REQUEST);
            count += 1;
            self.view().charge(EVICTION_STEPS);
        }
        if self.state.level >= Level::THIRTEENTH && self.used_memory() > self.eviction_target() {
            self.keep_debt_bounded();
        }
        self.update_eviction_debt();
    }

    /// Makes a request evict at once what it adds beyond the tolerated debt. That slows writers
    /// down to the pace of eviction, in the order of the log, so none is refused or overtaken. A
    /// request that adds more than the whole tolerance would block the node for too long, and
    /// leaves its debt.
    #[cold]
    fn keep_debt_bounded(&mut self) {
        let (before, tolerated) = (self.state.capacity.debt as usize, MIN_OVERSHOOT as usize);
        let target = self.eviction_target();
        if self.used_memory() > target + before + tolerated {
            return;
        }
        let count = self.evict_down_to(target + before.max(tolerated), usize::MAX);
        self.view().charge(count * EVICTION_STEPS);
    }

    /// Records the bytes above the eviction target as debt, which later entries evict.
    #[inline]
    pub(crate) fn update_eviction_debt(&mut self) {
        let owes = self.has_strict_limits() && self.can_evict();
        let debt = if owes { self.used_memory().saturating_sub(self.eviction_target()) } else { 0 };
        self.state.capacity.debt = debt as u64;
    }

    /// Evicts some keys, if the store is above its limit.
    pub(crate) fn evict_batch(&mut self) {
        self.evict_down_to(self.state.limits.data, EVICTIONS_PER_ENTRY);
    }

    /// Evicts until the data fit in `size`, but at most `most` keys. Returns the number of evicted
    /// keys.
    fn evict_down_to(&mut self, size: usize, most: usize) -> usize {
        let mut count = 0;
        while count < most && self.used_memory() > size {
            let is_bulk =
                self.state.level >= Level::THIRTEENTH && self.used_memory() - size > BULK_THRESHOLD;
            count += match is_bulk.then(|| self.evict_from_one_sample(size, most - count)) {
                Some(several @ 1..) => several,
                _ if self.evict().is_some() => 1,
                _ => break,
            };
        }
        count
    }

    /// Evicts the best few candidates of one sample, stopping once the data fit in `size`. Returns
    /// the number of evicted keys, which is zero if an expired key must go first or the policy does
    /// not sample.
    fn evict_from_one_sample(&mut self, size: usize, most: usize) -> usize {
        let policy =
            self.state.capacity.policy().eviction_rule().filter(|_| !self.state.link.is_open());
        let Some((among, first)) =
            policy.filter(|(_, first)| *first != EvictionOrder::NextToExpire)
        else {
            return 0;
        };
        if self.first_deadline().is_some_and(|(deadline, ..)| deadline.is_over(self.state.now)) {
            return 0;
        }
        let mut sample = Vec::from_iter(self.candidates(among, first, 4 * CANDIDATES));
        sample.sort_by_key(|candidate| candidate.order);
        sample.dedup_by_key(|candidate| (candidate.database, candidate.key));
        sample.truncate((sample.len() / CANDIDATES_IN_BULK).min(most));
        let victims =
            Vec::from_iter(sample.iter().map(|it| (it.database, it.key.to_vec(), it.last_use)));
        let mut count = 0;
        for (database, key, last_use) in victims {
            if self.used_memory() <= size {
                break;
            }
            self.local.reads.last_victim_age = self.state.revision.saturating_sub(last_use);
            let removed =
                self.in_database(database, |store| store.remove_as(&key, KeyEvent::EVICTED));
            count += usize::from(removed.is_some());
        }
        self.state.capacity.evicted += count as u64;
        count
    }

    /// Evicts one key. Returns `None` if the policy allows none to be evicted.
    fn evict(&mut self) -> Option<()> {
        let (among, first) =
            self.state.capacity.policy().eviction_rule().filter(|_| !self.state.link.is_open())?;
        let expiring = self.first_deadline();
        let is_over = expiring.is_some_and(|(deadline, ..)| deadline.is_over(self.state.now));
        let drawn =
            (!is_over && first != EvictionOrder::NextToExpire).then(|| self.victim(among, first));
        let (database, key, last_use) =
            drawn.flatten().or(expiring.map(|(_, database, key)| (database, key, None)))?;
        let key = key.to_vec();
        if let Some(last_use) = last_use {
            self.local.reads.last_victim_age = self.state.revision.saturating_sub(last_use);
        }
        self.state.capacity.evicted += u64::from(!is_over);
        self.in_database(database, |store| store.remove_as(&key, KeyEvent::EVICTED));
        Some(())
    }

    /// Samples some keys, and returns the one to evict, with its database and the revision of its
    /// last use. Returns `None` if the policy may evict none of them.
    fn victim(
        &self,
        among: EvictionScope,
        first: EvictionOrder,
    ) -> Option<(u8, &[u8], Option<u64>)> {
        let worst =
            self.candidates(among, first, CANDIDATES).min_by_key(|candidate| candidate.order)?;
        Some((worst.database, worst.key, Some(worst.last_use)))
    }

    /// Samples about `wanted` keys that the policy may evict.
    fn candidates(
        &self,
        among: EvictionScope,
        first: EvictionOrder,
        wanted: usize,
    ) -> impl Iterator<Item = Candidate<'_>> {
        let seed = fold(
            fold(self.state.now.time.0, self.state.capacity.evicted),
            self.used_memory() as u64,
        );
        let drawn = self.state.hasher.hash(&seed.to_le_bytes());
        let counts = self.state.databases.iter().map(move |database| count(database, among));
        let total: usize = counts.clone().sum();
        let mut place = (seed as usize).checked_rem(total).unwrap_or(0);
        let chosen = counts
            .clone()
            .take_while(|count| place.checked_sub(*count).map(|left| place = left).is_some())
            .count() as u8;
        let is_single_database = self.state.level < Level::ELEVENTH || first == EvictionOrder::Any;
        let filled = counts.zip(0..).filter(move |(count, number)| {
            *count > 0 && (*number == chosen || !is_single_database)
        });
        filled.flat_map(move |(count, number)| {
            let share = if is_single_database {
                wanted
            } else {
                (wanted * count / total).max(MIN_CANDIDATES_PER_DATABASE)
            };
            let view = self.view().of_database(number);
            view.sample(among, drawn, wanted).take(share).map(move |(rank, pair)| {
                let (uses, last_use) = view.database().usage(rank.reverse_bits(), pair, view.now);
                let order = match first {
                    EvictionOrder::LeastFrequent => (uses.into(), last_use),
                    EvictionOrder::LeastRecent => (0, last_use),
                    EvictionOrder::Any | EvictionOrder::NextToExpire => (0, fold(rank, drawn)),
                };
                Candidate { order, database: number, key: pair.key(), last_use }
            })
        })
    }
}

impl<'a> View<'a> {
    /// Samples keys that a policy may evict, each with its [rank](View::pairs_from).
    fn sample(
        self,
        among: EvictionScope,
        drawn: u64,
        wanted: usize,
    ) -> Box<dyn Iterator<Item = (u64, &'a Pair)> + 'a> {
        if among == EvictionScope::All || self.store.state.level < Level::ELEVENTH {
            let visited = self.pairs_wrapping_from(drawn).take(MAX_VISITED);
            return Box::new(visited.filter(move |(_, pair)| {
                among == EvictionScope::All || pair.deadline().is_some()
            }));
        }
        let Database { pairs, deadlines, .. } = self.database();
        Box::new((0..wanted as u64).filter_map(move |turn| {
            let key = deadlines.key((fold(drawn, turn) as usize).checked_rem(deadlines.count())?);
            let hash = self.store.state.hasher.hash(key);
            Some((hash.reverse_bits(), pairs.find(hash, |pair| pair.key() == key)?))
        }))
    }
}
