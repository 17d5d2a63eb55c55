//! One of the numbered databases.

use crate::keyspace::pair::Pair;
use crate::memory::deadline::Deadlines;
use crate::memory::hasher::{self, Hasher};
use crate::memory::table::Table;

/// The keys of a database.
#[derive(Debug, Default)]
pub struct Database {
    pub pairs: Table<Pair>,
    /// The deadlines of all pairs that have one.
    pub deadlines: Deadlines,
    /// Revision of the last `SWAPDB`, which counts as a change of every key; 0 if there was none.
    pub swapped: u64,
}

impl Database {
    /// Places all keys anew, by another hash.
    pub fn rehash(&mut self, hasher: Hasher) {
        let hash = |pair: &Pair| hasher.hash(pair.key());
        let pairs = std::mem::take(&mut self.pairs).freeze();
        for pair in pairs {
            self.pairs.insert(hash(&pair), pair, hash);
        }
    }

    /// Returns a hash of the database with this number; 0 if it is as new. The digests of the pairs
    /// are added, so their order does not matter.
    pub fn digest(&self, number: usize) -> u64 {
        let sum = self.pairs.iter().map(Pair::digest).fold(self.swapped, u64::wrapping_add);
        if number == 0 || sum == 0 { sum } else { hasher::fold(sum, number as u64) }
    }
}
