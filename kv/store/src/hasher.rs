//! The hash that places keys in their table. Its seed is secret, so that the users of an application
//! cannot pick keys that collide.

use std::hash::{BuildHasher, RandomState};

use siphasher::sip::SipHasher13;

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
