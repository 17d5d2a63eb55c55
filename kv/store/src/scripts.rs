//! The scripts and functions that a store keeps. They are replicated state.

pub mod cache;
pub mod engine;
pub mod libraries;
pub mod source;
pub mod step_budget;
pub mod trace;

use crate::memory::hasher;
use crate::scripts::cache::Cache;
use crate::scripts::libraries::Libraries;

/// The scripts and functions of a store.
#[derive(Debug, Default)]
pub struct Scripts {
    pub cache: Cache,
    pub libraries: Libraries,
}

impl Scripts {
    /// The chunks for a snapshot; none without scripts.
    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        let Scripts { cache, libraries } = self;
        cache.chunks().chain(libraries.chunks())
    }

    /// A hash of all that is replicated; 0 without scripts.
    pub fn digest(&self) -> u64 {
        self.chunks().map(|chunk| hasher::hash_key(&chunk)).fold(0, hasher::fold)
    }
}
