//! Charges for string hash collisions at level 9. At that level Lua hashes at most 32 bytes of a
//! string, and compares each new string with all others that have the same hash. Creating many long
//! strings that differ only in a counter therefore takes quadratic time.

use std::collections::{BTreeMap, BTreeSet};

use super::budget::VALUE_PRICE;

/// The length from which Lua's hash skips enough bytes for collisions to matter.
pub const LONG_STRING_BYTES: usize = 64;

/// The long strings that a run has made.
#[derive(Debug, Default)]
pub struct Collisions {
    /// The addresses of the strings seen so far. They identify the strings, because Lua interns
    /// equal strings and frees none during a run.
    addresses: BTreeSet<usize>,
    /// The number of different strings, by their length and the bytes that Lua hashes.
    colliding: BTreeMap<(usize, [u8; 32]), usize>,
}

impl Collisions {
    /// Records a long Lua string, and returns the steps that interning it took.
    pub fn price(&mut self, string: &[u8]) -> usize {
        let mut hashed = string.rchunks_exact(string.len() / 32 + 1).filter_map(<[u8]>::last);
        let hashed = std::array::from_fn(|_| hashed.next().copied().unwrap_or(0));
        let colliding = self.colliding.entry((string.len(), hashed)).or_default();
        *colliding += usize::from(self.addresses.insert(string.as_ptr().addr()));
        2 * VALUE_PRICE + colliding.saturating_sub(1) * (1 + string.len() / 128)
    }
}
