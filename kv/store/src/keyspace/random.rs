//! Random numbers that are the same on every node.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::state::Draws;
use crate::keyspace::view::View;
use crate::memory::hasher::fold;

impl View<'_> {
    pub fn draw(self) -> u64 {
        let Draws { counts, is_writing } = &self.store.request.draws;
        let count = counts[usize::from(*is_writing)].fetch_add(1, Relaxed);
        let seed = [self.now.time.0, self.store.state.revision, count, (*is_writing).into()];
        self.store.state.hasher.hash(&seed.into_iter().fold(0, fold).to_le_bytes())
    }

    pub fn draw_below(self, bound: usize) -> usize {
        (self.draw() % bound as u64) as usize
    }

    /// Draws `count` different places among `len`, by as many steps of a shuffle; all come in
    /// order.
    pub fn draw_places(self, count: usize, len: usize) -> Vec<usize> {
        if count >= len {
            return (0..len).collect();
        }
        let mut moved = BTreeMap::new();
        let step = |first| {
            let (drawn, displaced) =
                (first + self.draw_below(len - first), *moved.get(&first).unwrap_or(&first));
            moved.insert(drawn, displaced).unwrap_or(drawn)
        };
        (0..count).map(step).collect()
    }
}
