//! Random numbers for workloads, all of them from the seed.

use rand::RngExt;
use states::random::SplitMix64;

/// A random generator: equal seeds give equal numbers.
#[derive(Debug)]
pub struct Chance<'a>(pub(crate) &'a mut SplitMix64);

impl Chance<'_> {
    /// A uniform number from zero to `end - 1`.
    ///
    /// # Panics
    /// If `end` is zero.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.random_range(0..end)
    }

    /// One of these, each equally likely.
    ///
    /// # Panics
    /// If `things` is empty.
    pub fn one_of<'t, T>(&mut self, things: &'t [T]) -> &'t T {
        &things[self.below(things.len() as u64) as usize]
    }

    /// True in `share` of a hundred cases.
    pub fn percent(&mut self, share: u64) -> bool {
        self.below(100) < share
    }
}
