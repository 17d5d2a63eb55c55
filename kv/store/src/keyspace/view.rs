//! The store as seen at a moment: keys that have expired by then are absent, even if they are not
//! removed yet.

use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::deadline::Clock;
use crate::protocol::arguments::Arguments;
use crate::protocol::key_uses::KeyUses;
use crate::protocol::keys::Keys;
use crate::protocol::scope::Scope;

/// A store at a time, which may be later than that of the last entry.
#[derive(Clone, Copy, Debug)]
pub struct View<'a> {
    pub store: &'a Store,
    /// The database and the user of the request.
    pub scope: Scope,
    /// The time at which keys count as expired or not.
    pub now: Clock,
}

impl<'a> View<'a> {
    /// The selected database.
    pub fn database(self) -> &'a Database {
        self.store.state.databases.get(self.scope.database)
    }

    /// Returns a view of another database.
    pub fn of_database(mut self, number: u8) -> View<'a> {
        self.scope.database = number;
        self
    }

    /// Iterates over the pairs from a rank on, expired ones too, each with its rank. That is its
    /// hash with the bits reversed, so the order is the same on all nodes.
    pub fn pairs_from(self, rank: u64) -> impl Iterator<Item = (u64, &'a Pair)> {
        self.database().pairs.buckets_from(rank).flat_map(move |bucket| {
            let ranked =
                bucket.map(|pair| (self.store.state.hasher.hash(pair.key()).reverse_bits(), pair));
            let mut ranked: Vec<_> = ranked.filter(|(own, _)| *own >= rank).collect();
            ranked.sort_unstable_by_key(|(rank, pair)| (*rank, pair.key()));
            ranked
        })
    }

    /// Like [`pairs_from`](View::pairs_from), but wraps around to the pairs before `rank`.
    pub fn pairs_wrapping_from(self, rank: u64) -> impl Iterator<Item = (u64, &'a Pair)> {
        self.pairs_from(rank).chain(self.pairs_from(0).take_while(move |(own, _)| *own < rank))
    }

    /// Returns all keys that `wanted` accepts, sorted.
    pub fn sorted_keys(self, mut wanted: impl FnMut(&[u8]) -> bool) -> Vec<&'a [u8]> {
        let there = self.database().pairs.iter().filter(|pair| !pair.is_expired(self.now));
        let mut keys: Vec<&[u8]> = there.map(Pair::key).filter(|key| wanted(key)).collect();
        keys.sort_unstable();
        keys
    }

    #[inline]
    pub fn pair(self, key: &[u8]) -> Option<&'a Pair> {
        let hash = self.store.state.hasher.hash(key);
        let pair = self.database().pairs.find(hash, |pair| pair.key() == key);
        if let Some(pair) = pair.filter(|_| self.store.local.reads.is_tracking) {
            self.track_read(hash, pair);
        }
        let pair = pair.filter(|pair| !pair.is_expired(self.now));
        if pair.is_none() {
            self.store.local.failed_lookups.add(1);
        }
        pair
    }

    /// Runs a read, and counts its keys as hits or misses. It looks them up again only if there are
    /// several, and one was missing.
    #[inline]
    pub fn count_hits_and_misses<T>(
        self,
        keys: &KeyUses,
        arguments: Arguments,
        read: impl FnOnce() -> T,
    ) -> T {
        let local = &self.store.local;
        let before = local.failed_lookups.get();
        let result = read();
        let has_missed = local.failed_lookups.get() != before;
        let counts = local.events.counts();
        let count = |is_miss| if is_miss { counts.misses.add(1) } else { counts.hits.add(1) };
        match keys.places {
            Keys::First => count(has_missed),
            Keys::Declared => {} // a script's calls count
            _ => keys.named(arguments).for_each(|key| count(has_missed && !self.contains(key))),
        }
        result
    }

    /// Returns the string of a key; `None` also if it holds another type.
    pub fn get(self, key: &[u8]) -> Option<&'a [u8]> {
        self.pair(key)?.as_string()
    }

    pub fn contains(self, key: &[u8]) -> bool {
        self.pair(key).is_some()
    }
}

impl Store {
    /// The selected database at the time of the last entry, as commands see it.
    pub(crate) fn view(&self) -> View<'_> {
        View { store: self, scope: self.request.scope, now: self.state.now }
    }

    pub(crate) fn pair(&self, key: &[u8]) -> Option<&Pair> {
        self.view().pair(key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.view().get(key)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.view().contains(key)
    }
}
