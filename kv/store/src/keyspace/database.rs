//! The numbered databases.

use std::hint::black_box;
use std::slice;
use std::sync::LazyLock;

use machine::defrag::{Defragment, Pass};
use machine::disposal::dispose;
use messages::Level;

use crate::keyspace::pair::Pair;
use crate::memory::deadline::{Clock, Deadlines};
use crate::memory::hasher::{self, Hasher};
use crate::memory::table::Table;

/// The replicated access statistics of a key, which LRU and LFU eviction use.
#[derive(Clone, Copy, Debug)]
pub struct AccessRecord {
    /// The hash of the key.
    pub hash: u64,
    /// The revision of the last reported read.
    pub revision: u64,
    /// The minute of log time in which that read was reported.
    pub minute: u32,
    /// Roughly the logarithm of the number of reads.
    pub count: u32,
}

impl AccessRecord {
    pub fn digest(&self) -> u64 {
        let numbers = [self.revision, self.minute.into(), self.count.into()];
        numbers.into_iter().fold(self.hash, hasher::fold)
    }
}

/// Maximum number of keys for which a flush visits each key and frees the memory on the same
/// thread.
pub const SMALL_DATABASE_KEYS: usize = 1024;

/// The bytes that an access record counts towards the memory limit.
const ACCESS_RECORD_BYTES: usize = 32;

/// The key length in bytes from which hashing a key noticeably slows operations on the other keys
/// of its bucket.
const LONG_KEY: usize = 2 << 10;

/// The number of bytes that are hashed in one step, and the assumed maximum of key bytes in one
/// bucket.
const HASHED_BYTES_PER_STEP: usize = 32;
const MAX_IN_BUCKET: usize = 1 << 30;

fn length_if_long(key: &[u8]) -> usize {
    if key.len() < LONG_KEY { 0 } else { key.len() }
}

/// Returns the bytes that count towards the memory limit at a level. A higher level never counts
/// more, so an upgrade evicts nothing.
#[inline]
pub fn counted_bytes(memory: usize, overcounted: usize, level: Level) -> usize {
    if level < Level::ELEVENTH { memory } else { memory - overcounted }
}

/// All databases. They are allocated at their first use, which no snapshot records.
#[derive(Debug, Default)]
pub struct Databases(Vec<Database>);

impl Databases {
    #[inline]
    pub fn get(&self, number: u8) -> &Database {
        static UNUSED: LazyLock<Database> = LazyLock::new(Database::default);
        self.0.get(usize::from(number)).unwrap_or_else(|| &UNUSED)
    }

    #[inline]
    pub fn get_mut(&mut self, number: u8) -> &mut Database {
        let number = usize::from(number);
        if number >= self.0.len() {
            self.0.resize_with(number + 1, Database::default);
        }
        &mut self.0[number]
    }

    /// Iterates up to the last database that differs from a new one.
    #[inline]
    pub fn iter(&self) -> slice::Iter<'_, Database> {
        let is_used = |it: &Database| {
            !it.pairs.is_empty() || it.swap_revision > 0 || !it.access_records.is_empty()
        };
        self.0[..self.0.iter().rposition(is_used).map_or(0, |last| last + 1)].iter()
    }

    pub fn iter_mut(&mut self) -> slice::IterMut<'_, Database> {
        let used = self.iter().len();
        self.0[..used].iter_mut()
    }

    /// The bytes that count towards the memory limit.
    #[inline]
    pub fn memory(&self, level: Level) -> usize {
        self.0.iter().map(|each| counted_bytes(each.memory(), each.overcounted, level)).sum()
    }

    pub fn swap(&mut self, one: u8, other: u8) {
        self.get_mut(one.max(other));
        self.0.swap(one.into(), other.into());
    }

    /// Returns the number of allocated databases, which differs between nodes. It is only for
    /// entries below level 11, which must replay as they originally ran.
    pub(super) fn allocated(&self) -> usize {
        self.0.len()
    }
}

/// The keys of a database.
#[derive(Debug, Default)]
pub struct Database {
    pub pairs: Table<Pair>,
    /// The deadlines of all pairs that have one.
    pub deadlines: Deadlines,
    /// The earliest field deadlines of each hash that has expiring fields.
    pub field_deadlines: Deadlines,
    /// Revision of the last `SWAPDB` or large flush, which counts as a change of every key; 0 if
    /// there was none.
    pub swap_revision: u64,
    /// The sum of the pairs' [`memory`](Pair::memory).
    pub pair_bytes: usize,
    /// The sum of the lengths of long keys.
    pub long_key_bytes: usize,
    /// The sum of [`Pair::overcounted`]. It is kept at all levels, so an upgrade visits no key.
    pub overcounted: usize,
    /// The memory of the pairs that have a deadline. It is only for monitoring, and no log entry
    /// depends on it.
    pub expiring_bytes: usize,
    /// The wrapping sum of the pairs' [`quick_digest`](Pair::quick_digest).
    pub quick_digest: u64,
    /// The access records of keys. They are kept only under eviction policies that need them.
    pub access_records: Table<AccessRecord>,
}

impl Database {
    /// The bytes that count towards the memory limit.
    pub fn memory(&self) -> usize {
        self.pair_bytes + self.access_records.len() * ACCESS_RECORD_BYTES
    }

    /// Returns the part of [`memory`](Database::memory) that belongs to keys with a deadline. It
    /// assumes that access records belong to such keys, up to their number.
    pub fn memory_of_expiring(&self) -> usize {
        self.expiring_bytes
            + self.access_records.len().min(self.deadlines.count()) * ACCESS_RECORD_BYTES
    }

    /// Returns the steps charged for hashing the long keys of one bucket. Buckets differ between
    /// nodes, so this assumes the worst case.
    pub fn bucket_hash_steps(&self) -> usize {
        self.long_key_bytes.min(MAX_IN_BUCKET) / HASHED_BYTES_PER_STEP
    }

    /// Returns the steps charged to each new key for rehashing long keys as the table grows and
    /// shrinks.
    #[inline]
    pub fn rehash_steps_per_key(&self) -> usize {
        match self.long_key_bytes {
            0 => 0,
            bytes => 2 * bytes / HASHED_BYTES_PER_STEP / self.pairs.len().max(1),
        }
    }

    /// Returns whether a key or a field has expired by the wall clocks but is not removed yet.
    pub fn has_expired_by_wall_clock(&self, now: Clock) -> bool {
        self.deadlines.has_expired_by_wall_clock(now)
            || self.field_deadlines.has_expired_by_wall_clock(now)
    }

    /// Removes a pair with its deadlines and its access record, and updates the totals.
    pub fn take(&mut self, hasher: Hasher, key: &[u8]) -> Option<Pair> {
        let (hash, is_match) = (hasher.hash(key), |pair: &Pair| pair.key() == key);
        let pair = self.pairs.remove(hash, is_match, |pair| hasher.hash(pair.key()))?;
        self.field_deadlines.change_both(key, pair.field_deadlines(), [None; 2]);
        self.deadlines.change(key, pair.deadline(), None);
        self.pair_bytes -= pair.memory();
        if pair.deadline().is_some() {
            self.expiring_bytes -= pair.memory() - pair.overcounted();
        }
        self.long_key_bytes -= length_if_long(key);
        self.overcounted -= pair.overcounted();
        self.quick_digest = self.quick_digest.wrapping_sub(pair.quick_digest(hash, pair.memory()));
        if !self.access_records.is_empty() {
            self.access_records.remove(hash, |touch| touch.hash == hash, |touch| touch.hash);
        }
        Some(pair)
    }

    /// Changes the pair of `key`, and keeps deadlines and totals up to date. If the key is absent,
    /// `new` creates the pair. The second argument of `change` says whether the key existed.
    #[inline]
    pub fn change(
        &mut self,
        hasher: Hasher,
        key: &[u8],
        new: impl FnOnce() -> Pair,
        change: impl FnOnce(&mut Pair, bool),
    ) {
        let hash = hasher.hash(key);
        let (pair, before) = match self.pairs.find_mut(hash, |pair| pair.key() == key) {
            Some(pair) => {
                let memory = pair.memory();
                self.overcounted -= pair.overcounted();
                let before = (pair.deadline(), memory, pair.quick_digest(hash, memory));
                if before.0.is_some() {
                    self.expiring_bytes -= memory - pair.overcounted();
                }
                (pair, Some(before))
            }
            None => {
                self.long_key_bytes += length_if_long(key);
                // Prefetch the keys that the insertion will rehash, so that their cache misses
                // overlap.
                black_box(self.pairs.next_to_rehash().filter_map(|pair| pair.key().last()).max());
                (self.pairs.insert(hash, new(), |pair| hasher.hash(pair.key())), None)
            }
        };
        let of_fields = before.map_or([None; 2], |_| pair.field_deadlines());
        change(pair, before.is_some());
        self.field_deadlines.change_both(key, of_fields, pair.field_deadlines());
        let (deadline, memory, quick_digest) = before.unwrap_or_default();
        let (new_deadline, now) = (pair.deadline(), pair.memory());
        self.deadlines.change(key, deadline, new_deadline);
        if new_deadline.is_some() {
            self.expiring_bytes += now - pair.overcounted();
        }
        self.overcounted += pair.overcounted();
        self.pair_bytes = self.pair_bytes - memory + now;
        self.quick_digest =
            self.quick_digest.wrapping_sub(quick_digest).wrapping_add(pair.quick_digest(hash, now));
    }

    /// Frees the database, on another thread if it is large.
    pub fn discard(self) {
        if self.pairs.len() > SMALL_DATABASE_KEYS {
            let bytes = self.memory();
            dispose(self, bytes);
        }
    }

    /// Rebuilds the table with another hasher.
    pub fn rehash(&mut self, hasher: Hasher) {
        let hash = |pair: &Pair| hasher.hash(pair.key());
        let pairs = std::mem::take(&mut self.pairs).freeze();
        self.quick_digest = 0;
        for pair in pairs {
            self.quick_digest =
                self.quick_digest.wrapping_add(pair.quick_digest(hash(&pair), pair.memory()));
            self.pairs.insert(hash(&pair), pair, hash);
        }
    }

    /// Returns the wrapping sum of the digests of all pairs and access records, which does not
    /// depend on their order.
    pub fn digest_of_keys(&self) -> u64 {
        self.digests().fold(0, u64::wrapping_add)
    }

    /// Iterates over the digests of all pairs and access records.
    pub fn digests(&self) -> impl Iterator<Item = u64> {
        self.pairs
            .iter()
            .map(Pair::digest)
            .chain(self.access_records.iter().map(AccessRecord::digest))
    }
}

impl Defragment for Databases {
    fn defragment(&mut self, pass: &mut Pass) {
        self.0.defragment(pass);
    }
}

impl Defragment for Database {
    fn defragment(&mut self, pass: &mut Pass) {
        let Database { pairs, deadlines, field_deadlines, access_records, .. } = self;
        pass.fields([pairs, deadlines, field_deadlines, access_records]);
    }
}

/// An access record is stored inline in its table, so it has no allocation to move.
impl Defragment for AccessRecord {
    fn defragment(&mut self, _: &mut Pass) {}
}
