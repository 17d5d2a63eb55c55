//! The price of similar strings at level 9. There Lua hashes at most 32 bytes of a string, and
//! compares a new one with all that have its hash. So values that differ only in a counter take
//! quadratic time.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::VALUE;

/// The length from which on a hash skips enough to matter, in bytes.
pub const LONG: usize = 64;

/// The long strings that a run has made.
#[derive(Debug, Default)]
pub struct Collisions {
    /// Equal strings have one address, and none is freed during a run.
    addresses: BTreeSet<usize>,
    /// The number of different strings, by their length and the bytes that Lua hashes.
    alike: BTreeMap<(usize, [u8; 32]), usize>,
}

impl Collisions {
    /// Notes a long string in Lua's memory, and returns the steps that it took to put it there.
    pub fn price(&mut self, string: &[u8]) -> usize {
        let mut hashed = string.rchunks_exact(string.len() / 32 + 1).filter_map(<[u8]>::last);
        let hashed = std::array::from_fn(|_| hashed.next().copied().unwrap_or(0));
        let alike = self.alike.entry((string.len(), hashed)).or_default();
        *alike += usize::from(self.addresses.insert(string.as_ptr().addr()));
        2 * VALUE + alike.saturating_sub(1) * (1 + string.len() / 128)
    }
}
