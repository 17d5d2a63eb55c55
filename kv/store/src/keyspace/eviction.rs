//! Removes keys at the memory limit, the same ones on every node. It runs between requests, never
//! inside a transaction or a script.

use messages::Level;

use crate::capacity::{Among, First, LEAST_OVERSHOOT};
use crate::events::keys::KeyEvent;
use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::hasher::fold;

/// Number of keys among which a victim is chosen.
const CANDIDATES: usize = 16;

/// Minimum number of these from each database that has any, from level 11 on.
const OF_EACH: usize = 2;

/// Maximum number of neighbours in the table that are looked at to find them.
const VISITED: usize = 8 * CANDIDATES;

/// From level 13 on, the excess in bytes above which one sample yields several victims, and the number
/// of candidates for each of them. Drawing a sample costs far more than removing a key.
const BULK_FROM: usize = 64 << 10;
const CANDIDATES_IN_BULK: usize = 4;

/// Number of keys that each entry evicts while the store is above its limit. From level 12 on, its
/// requests together may evict as many again, besides their own shares.
const AT_A_TIME: usize = 512;

/// Number of keys that any request may evict.
const OWN_SHARE: usize = 8;

/// The price of an eviction, in steps.
const OF_EVICTION: usize = 200;

/// A key that may be evicted.
struct Candidate<'a> {
    /// The policy evicts the least first.
    order: (u64, u64),
    database: u8,
    key: &'a [u8],
    last_use: u64,
}

fn count(database: &Database, among: Among) -> usize {
    match among {
        Among::All => database.pairs.len(),
        Among::Expiring => database.deadlines.count(),
    }
}

impl Store {
    /// Returns whether the policy may take a key that is there.
    pub(crate) fn can_evict(&self) -> bool {
        let has_any = |(among, _)| self.state.databases.iter().any(|each| count(each, among) > 0);
        self.state.capacity.policy().victims().is_some_and(has_any) && !self.state.link.is_open()
    }

    /// Returns how many of the [used](Store::used) bytes the policy may evict.
    pub(crate) fn evictable(&self) -> usize {
        let databases = &self.state.databases;
        match self.state.capacity.policy().victims() {
            None => 0,
            Some((Among::All, _)) => databases.memory(self.state.level),
            Some((Among::Expiring, _)) => databases.iter().map(Database::memory_of_expiring).sum(),
        }
    }

    pub(crate) fn must_evict(&self) -> bool {
        self.used() > self.state.limits.data && self.can_evict()
    }

    /// Notes the size of the data before a request, or before what an entry does by itself.
    #[inline]
    pub(crate) fn note_used(&mut self) {
        let debt = self.state.capacity.debt as usize;
        self.request.used_before =
            if self.can_evict() { self.used().saturating_sub(debt) } else { 0 };
    }

    /// The size to which eviction takes the data back after a request. It is above a limit that was
    /// lowered, so that writes go on while that is approached.
    #[inline]
    pub(super) fn eviction_target(&self) -> usize {
        self.state.limits.data.max(self.request.used_before)
    }

    /// Makes up for what a request has added above the limit; from level 12 on, for a part of it.
    #[inline]
    pub(crate) fn evict_added(&mut self) {
        let mut count = 0;
        while self.used() > self.eviction_target()
            && (count < OWN_SHARE
                || self.request.evicted_in_common < AT_A_TIME
                || !self.is_strict())
            && self.evict().is_some()
        {
            self.request.evicted_in_common += usize::from(count >= OWN_SHARE);
            count += 1;
            self.view().charge(OF_EVICTION);
        }
        if self.state.level >= Level::THIRTEENTH && self.used() > self.eviction_target() {
            self.keep_debt_bounded();
        }
        self.note_debt();
    }

    /// Makes a request evict at once what it adds beyond the tolerated debt. That slows writers down to
    /// the pace of eviction, in the order of the log, so none is refused or overtaken. A request that
    /// adds more than the whole tolerance would block the node for too long, and leaves its debt.
    #[cold]
    fn keep_debt_bounded(&mut self) {
        let (before, tolerated) = (self.state.capacity.debt as usize, LEAST_OVERSHOOT as usize);
        let target = self.eviction_target();
        if self.used() > target + before + tolerated {
            return;
        }
        let count = self.evict_down_to(target + before.max(tolerated), usize::MAX);
        self.view().charge(count * OF_EVICTION);
    }

    /// Leaves to later entries what is above the target.
    #[inline]
    pub(crate) fn note_debt(&mut self) {
        let owes = self.is_strict() && self.can_evict();
        let debt = if owes { self.used().saturating_sub(self.eviction_target()) } else { 0 };
        self.state.capacity.debt = debt as u64;
    }

    /// Evicts some keys, if the store is above its limit.
    pub(crate) fn evict_some(&mut self) {
        self.evict_down_to(self.state.limits.data, AT_A_TIME);
    }

    /// Evicts until the data fit in `size`, but at most `most` keys. Returns their number.
    fn evict_down_to(&mut self, size: usize, most: usize) -> usize {
        let mut count = 0;
        while count < most && self.used() > size {
            let is_bulk = self.state.level >= Level::THIRTEENTH && self.used() - size > BULK_FROM;
            count += match is_bulk.then(|| self.evict_from_one_sample(size, most - count)) {
                Some(several @ 1..) => several,
                _ if self.evict().is_some() => 1,
                _ => break,
            };
        }
        count
    }

    /// Evicts the worst few of one sample, as far as that is needed. Returns their number, which is
    /// zero if an expired key must go first or the policy draws no samples.
    fn evict_from_one_sample(&mut self, size: usize, most: usize) -> usize {
        let policy = self.state.capacity.policy().victims().filter(|_| !self.state.link.is_open());
        let Some((among, first)) = policy.filter(|(_, first)| *first != First::NextToExpire) else {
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
            if self.used() <= size {
                break;
            }
            self.local.reads.age_of_victim = self.state.revision.saturating_sub(last_use);
            let removed =
                self.in_database(database, |store| store.remove_as(&key, KeyEvent::EVICTED));
            count += usize::from(removed.is_some());
        }
        self.state.capacity.evicted += count as u64;
        count
    }

    /// Removes one key; `None` if the policy has none.
    fn evict(&mut self) -> Option<()> {
        let (among, first) =
            self.state.capacity.policy().victims().filter(|_| !self.state.link.is_open())?;
        let expiring = self.first_deadline();
        let is_over = expiring.is_some_and(|(deadline, ..)| deadline.is_over(self.state.now));
        let drawn = (!is_over && first != First::NextToExpire).then(|| self.victim(among, first));
        let (database, key, last_use) =
            drawn.flatten().or(expiring.map(|(_, database, key)| (database, key, None)))?;
        let key = key.to_vec();
        if let Some(last_use) = last_use {
            self.local.reads.age_of_victim = self.state.revision.saturating_sub(last_use);
        }
        self.state.capacity.evicted += u64::from(!is_over);
        self.in_database(database, |store| store.remove_as(&key, KeyEvent::EVICTED));
        Some(())
    }

    /// Draws some keys, and returns the one to go, with its database and its last use. Returns
    /// `None` if the policy may take none of them.
    fn victim(&self, among: Among, first: First) -> Option<(u8, &[u8], Option<u64>)> {
        let worst =
            self.candidates(among, first, CANDIDATES).min_by_key(|candidate| candidate.order)?;
        Some((worst.database, worst.key, Some(worst.last_use)))
    }

    /// Draws about `wanted` keys that the policy may take.
    fn candidates(
        &self,
        among: Among,
        first: First,
        wanted: usize,
    ) -> impl Iterator<Item = Candidate<'_>> {
        let seed =
            fold(fold(self.state.now.time.0, self.state.capacity.evicted), self.used() as u64);
        let drawn = self.state.hasher.hash(&seed.to_le_bytes());
        let counts = self.state.databases.iter().map(move |database| count(database, among));
        let total: usize = counts.clone().sum();
        let mut place = (seed as usize).checked_rem(total).unwrap_or(0);
        let chosen = counts
            .clone()
            .take_while(|count| place.checked_sub(*count).map(|left| place = left).is_some())
            .count() as u8;
        let is_of_one = self.state.level < Level::ELEVENTH || first == First::Any;
        let filled = counts
            .zip(0..)
            .filter(move |(count, number)| *count > 0 && (*number == chosen || !is_of_one));
        filled.flat_map(move |(count, number)| {
            let share = if is_of_one { wanted } else { (wanted * count / total).max(OF_EACH) };
            let view = self.view().of_database(number);
            view.sample(among, drawn, wanted).take(share).map(move |(rank, pair)| {
                let (uses, last_use) = view.database().usage(rank.reverse_bits(), pair, view.now);
                let order = match first {
                    First::LeastFrequent => (uses.into(), last_use),
                    First::LeastRecent => (0, last_use),
                    First::Any | First::NextToExpire => (0, fold(rank, drawn)),
                };
                Candidate { order, database: number, key: pair.key(), last_use }
            })
        })
    }
}

impl<'a> View<'a> {
    /// Draws keys that a policy may take, each with its [rank](View::pairs_from).
    fn sample(
        self,
        among: Among,
        drawn: u64,
        wanted: usize,
    ) -> Box<dyn Iterator<Item = (u64, &'a Pair)> + 'a> {
        if among == Among::All || self.store.state.level < Level::ELEVENTH {
            let visited = self.pairs_around(drawn).take(VISITED);
            return Box::new(
                visited.filter(move |(_, pair)| among == Among::All || pair.deadline().is_some()),
            );
        }
        let Database { pairs, deadlines, .. } = self.database();
        Box::new((0..wanted as u64).filter_map(move |turn| {
            let key = deadlines.key((fold(drawn, turn) as usize).checked_rem(deadlines.count())?);
            let hash = self.store.state.hasher.hash(key);
            Some((hash.reverse_bits(), pairs.find(hash, |pair| pair.key() == key)?))
        }))
    }
}
