//! The statistics that a node keeps for `INFO`. Only one thread updates them.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A counter. It is atomic because queries update it through a shared reference to the store.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Returns the number.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }

    #[inline]
    pub(crate) fn set(&self, number: u64) {
        self.0.store(number, Relaxed);
    }

    #[inline]
    pub(crate) fn add(&self, more: usize) {
        self.set(self.get().wrapping_add(more as u64));
    }
}

/// The counts since the node's start, or the last reset.
#[derive(Debug, Default)]
pub struct Counts {
    /// Keys that reads have found.
    pub hits: Count,
    /// Keys that reads have not found.
    pub misses: Count,
    /// Keys that were removed or replaced after their deadline.
    pub expired: Count,
}

impl Counts {
    /// Sets all to zero.
    pub fn reset(&self) {
        [&self.hits, &self.misses, &self.expired].iter().for_each(|count| count.set(0));
    }
}
