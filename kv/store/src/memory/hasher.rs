//! Two hash functions: a seeded one for the key table, and an unseeded one for digests and
//! orderings. The seed is secret, so that the users of an application cannot pick keys that
//! collide.

use std::hash::{BuildHasher, RandomState};

use siphasher::sip::SipHasher13;

/// The number of hash bits that a scan cursor omits, so that JavaScript clients can hold it in a
/// double.
pub const DROPPED_BITS: u32 = 16;

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Hashes keys. With a replicated seed it decides what `SCAN` replies, so it must never change.
#[derive(Clone, Copy, Debug)]
pub struct Hasher {
    seed: u64,
    is_replicated: bool,
}

impl Default for Hasher {
    /// A hasher with a seed that only this node has.
    fn default() -> Hasher {
        Hasher { seed: RandomState::new().hash_one(0), is_replicated: false }
    }
}

impl Hasher {
    /// A hasher with a seed that all nodes have.
    pub fn replicated(seed: u64) -> Hasher {
        Hasher { seed, is_replicated: true }
    }

    pub fn replicated_seed(self) -> Option<u64> {
        self.is_replicated.then_some(self.seed)
    }

    #[inline]
    pub fn hash(self, key: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.seed, !self.seed).hash(key)
    }
}

/// Returns a hash of a key. Must be the same on all nodes and in all versions, as it decides in
/// which bucket a removal is recorded, and the order of large hashes and sets.
pub fn hash_key(key: &[u8]) -> u64 {
    hash(MULTIPLIER, key)
}

/// Mixes the 8-byte words of `bytes`, the last one padded with zeros, and their length into
/// `start`.
pub fn hash(start: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut tail = [0; 8];
    tail[..rest.len()].copy_from_slice(rest);
    let words = words.iter().chain([&tail]).map(|word| u64::from_le_bytes(*word));
    fold(words.fold(start, fold), bytes.len() as u64)
}

/// Mixes one word into `hash`.
pub fn fold(hash: u64, word: u64) -> u64 {
    let mixed = (hash ^ word).wrapping_add(MULTIPLIER).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 29)
}
