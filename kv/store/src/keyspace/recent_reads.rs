//! The keys that this node has read since it last reported them.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Maximum number of keys in one report. If more keys are read, the frequently read ones are the
/// most likely to be included.
pub const MAX_REPORTED_KEYS: usize = 4096;

/// The node-local state of read tracking. The effect of a log entry must never depend on it.
#[derive(Debug, Default)]
pub struct RecentReads {
    /// Whether reads are tracked. They are if the eviction policy needs them and the memory limit
    /// is near.
    pub is_tracking: bool,
    /// Keys that were used after this revision are far from being evicted.
    pub recent: u64,
    /// The number of revisions between the last use of the last evicted key and its eviction.
    pub last_victim_age: u64,
    /// Whether tracking is suspended for the running query.
    pub is_suspended: AtomicBool,
    noted: Mutex<BTreeSet<(u8, u64)>>,
}

impl RecentReads {
    pub fn note(&self, database: u8, hash: u64) {
        let mut noted = self.noted();
        if noted.len() < MAX_REPORTED_KEYS {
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
