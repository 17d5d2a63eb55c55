//! Random numbers that are the same on every node.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::state::RandomCounters;
use crate::keyspace::view::View;
use crate::memory::hasher::fold;

impl View<'_> {
    pub fn random_u64(self) -> u64 {
        let RandomCounters { counts, is_writing } = &self.store.request.random_counters;
        let count = counts[usize::from(*is_writing)].fetch_add(1, Relaxed);
        let seed = [self.now.time.0, self.store.state.revision, count, (*is_writing).into()];
        self.store.state.hasher.hash(&seed.into_iter().fold(0, fold).to_le_bytes())
    }

    pub fn random_below(self, bound: usize) -> usize {
        (self.random_u64() % bound as u64) as usize
    }

    /// Returns `count` distinct random indexes below `len`, using a partial shuffle. If `count` is
    /// at least `len`, it returns all indexes in ascending order.
    pub fn random_indexes(self, count: usize, len: usize) -> Vec<usize> {
        if count >= len {
            return (0..len).collect();
        }
        let mut moved = BTreeMap::new();
        let step = |first| {
            let (drawn, displaced) =
                (first + self.random_below(len - first), *moved.get(&first).unwrap_or(&first));
            moved.insert(drawn, displaced).unwrap_or(drawn)
        };
        (0..count).map(step).collect()
    }
}
