//! The keys that this node has read since it last reported them.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of keys in one report. Of more, those that are read often mostly get in.
pub const MOST_NOTED: usize = 4096;

/// What only this node knows of reads. Nothing that an entry does may depend on it.
#[derive(Debug, Default)]
pub struct Reads {
    /// Whether reads are noted: a policy asks for them, and the limit is near.
    pub are_noted: bool,
    /// Keys that were used after this revision are far from being evicted.
    pub recent: u64,
    /// By how many revisions the last victim was older than its eviction.
    pub age_of_victim: u64,
    /// Whether the query that runs is to leave no trace.
    pub is_untouching: AtomicBool,
    noted: Mutex<BTreeSet<(u8, u64)>>,
}

impl Reads {
    pub fn note(&self, database: u8, hash: u64) {
        let mut noted = self.noted();
        if noted.len() < MOST_NOTED {
            noted.insert((database, hash));
        }
    }

    fn noted(&self) -> MutexGuard<'_, BTreeSet<(u8, u64)>> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the report of the keys that were read since the last call.
    pub fn take_report(&self) -> Vec<u8> {
        let encode = |(database, hash): (u8, u64)| [database].into_iter().chain(hash.to_le_bytes());
        std::mem::take(&mut *self.noted()).into_iter().flat_map(encode).collect()
    }
}
