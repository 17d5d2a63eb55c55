//! Estimates how often keys are accessed on this node. The first commands of each second are all
//! counted, and later ones are sampled at a falling rate, so the cost hardly grows with the load.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::events::counts::Count;
use crate::memory::hasher::{fold, hash_key};

/// Maximum number of tracked keys. When it is reached, the less used half is dropped.
const MAX_KEYS: usize = 1024;
/// Maximum length of a key name that is stored, in bytes.
pub const MAX_NAME: usize = 256;
/// Maximum number of keys that are counted for one command.
const KEYS_PER_COMMAND: usize = 16;
/// Number of samples after which the distance between samples doubles.
const SAMPLES_PER_STEP: u64 = 128;
/// Number of seconds after which all frequencies are halved.
pub const HALF_LIFE: u64 = 60;

/// The access statistics of one key.
#[derive(Clone, Debug)]
pub struct Usage {
    /// The key's database.
    pub database: u8,
    /// Its name, unless that is very long.
    pub name: Option<Box<[u8]>>,
    /// The estimated number of accesses in the current second.
    pub accesses: u64,
    frequency: u64,
}

/// Samples key accesses. Sampling starts with the first call of
/// [`end_second`](HotKeys::end_second).
#[derive(Debug, Default)]
pub struct HotKeys {
    /// Number of commands that are skipped before the next sample.
    commands_to_skip: Count,
    table: Mutex<Table>,
}

/// The access counts of the sampled keys.
#[derive(Debug, Default)]
pub struct Table {
    keys: HashMap<(u8, u64), Usage>,
    seconds: u64,
    /// The number of samples in the current second. `accesses` is the estimated total that they
    /// represent.
    pub samples: u64,
    accesses: u64,
}

fn id(database: u8, key: &[u8]) -> (u8, u64) {
    (database, hash_key(key))
}

impl Table {
    /// The number of commands that the next sample stands for.
    fn weight(&self) -> u64 {
        1 << (self.samples / SAMPLES_PER_STEP).min(16)
    }

    fn count(&mut self, database: u8, key: &[u8], weight: u64) {
        if self.keys.len() == MAX_KEYS {
            // A key that has just become hot must outlast those that have been warm for long.
            let heat = |it: &Usage| it.frequency + HALF_LIFE * it.accesses;
            let mut all = Vec::from_iter(self.keys.values().map(heat));
            let median = *all.select_nth_unstable(MAX_KEYS / 2).1;
            self.keys.retain(|_, it| heat(it) > median);
        }
        let usage = self.keys.entry(id(database, key)).or_insert_with(|| {
            let name = (key.len() <= MAX_NAME).then(|| key.into());
            Usage { database, name, accesses: 0, frequency: 0 }
        });
        // The first sample of a key may be a coincidence, so it counts as a single access.
        let own = if usage.frequency == 0 { 1 } else { weight };
        usage.accesses += own;
        usage.frequency += own;
        self.accesses += weight;
    }
}

impl HotKeys {
    /// Locks the table and returns it.
    pub fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a command, and returns whether it is to be sampled.
    #[inline]
    pub fn should_sample(&self) -> bool {
        self.commands_to_skip
            .get()
            .checked_sub(1)
            .map(|left| self.commands_to_skip.set(left))
            .is_none()
    }

    /// Counts one access to each of `keys`, if sampling is on.
    pub fn sample<'a>(&self, database: u8, keys: impl Iterator<Item = &'a [u8]>) {
        let mut table = self.table();
        if table.seconds == 0 {
            return self.commands_to_skip.set(u64::MAX);
        }
        let weight = table.weight();
        keys.take(KEYS_PER_COMMAND).for_each(|key| table.count(database, key, weight));
        table.samples += 1;
        // The interval is random, because a fixed one would always hit the same command of a client
        // that repeats a cycle.
        let random = fold(fold(0, table.seconds), table.samples);
        self.commands_to_skip.set(random % (2 * table.weight() - 1));
    }

    /// Returns the estimated access frequency of `key`, or `None` if sampling is off.
    pub fn frequency(&self, database: u8, key: &[u8]) -> Option<u64> {
        let table = self.table();
        let usage = table.keys.get(&id(database, key));
        (table.seconds > 0).then(|| usage.map_or(0, |it| it.frequency))
    }

    /// Returns the number of accesses since the last call, and the key with the most.
    pub fn end_second(&self) -> (u64, Option<Usage>) {
        let mut table = self.table();
        let used = table.keys.values().filter(|it| it.accesses > 0);
        let hottest = used.max_by_key(|it| it.accesses).cloned();
        (table.seconds, table.samples) = (table.seconds + 1, 0);
        let halvings = u32::from(table.seconds.is_multiple_of(HALF_LIFE));
        table.keys.retain(|_, it| {
            (it.accesses, it.frequency) = (0, it.frequency >> halvings);
            it.frequency > 0
        });
        self.commands_to_skip.set(0);
        (std::mem::take(&mut table.accesses), hottest)
    }
}
