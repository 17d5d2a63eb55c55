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

/// The reads of a key that the log has recorded.
#[derive(Clone, Copy, Debug)]
pub struct Touch {
    /// The hash of the key.
    pub hash: u64,
    /// Revision of the last one.
    pub revision: u64,
    /// The minute of the log time in which that was.
    pub minute: u32,
    /// About the logarithm of their number.
    pub count: u32,
}

impl Touch {
    pub fn digest(&self) -> u64 {
        let numbers = [self.revision, self.minute.into(), self.count.into()];
        numbers.into_iter().fold(self.hash, hasher::fold)
    }
}

/// Number of keys that a flush visits, and frees in place.
pub const FEW: usize = 1024;

/// Bytes that a touch counts for.
const OF_TOUCH: usize = 32;

/// Length from which on the time for hashing a key matters to those beside it, in bytes.
const LONG_KEY: usize = 2 << 10;

/// Number of bytes that are hashed in a step, and the most that one bucket is taken to hold.
const HASHED: usize = 32;
const MAX_IN_BUCKET: usize = 1 << 30;

fn if_long(key: &[u8]) -> usize {
    if key.len() < LONG_KEY { 0 } else { key.len() }
}

/// Returns the bytes that count at a level. They never rise with it, so an upgrade evicts nothing.
#[inline]
pub fn counted(memory: usize, overcounted: usize, level: Level) -> usize {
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
        let is_used =
            |it: &Database| !it.pairs.is_empty() || it.swapped > 0 || !it.touches.is_empty();
        self.0[..self.0.iter().rposition(is_used).map_or(0, |last| last + 1)].iter()
    }

    pub fn iter_mut(&mut self) -> slice::IterMut<'_, Database> {
        let used = self.iter().len();
        self.0[..used].iter_mut()
    }

    /// The bytes that count towards the memory limit.
    #[inline]
    pub fn memory(&self, level: Level) -> usize {
        self.0.iter().map(|each| counted(each.memory(), each.overcounted, level)).sum()
    }

    pub fn swap(&mut self, one: u8, other: u8) {
        self.get_mut(one.max(other));
        self.0.swap(one.into(), other.into());
    }

    /// Differs between nodes. Only for entries below level 11, which must replay as they did.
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
    /// The first deadlines of the fields of all hashes that have some.
    pub field_deadlines: Deadlines,
    /// Revision of the last `SWAPDB` or large flush, which counts as a change of every key; 0 if
    /// there was none.
    pub swapped: u64,
    /// The sum of the pairs' [`memory`](Pair::memory).
    pub of_pairs: usize,
    /// The sum of the lengths of long keys.
    pub of_long_keys: usize,
    /// The sum of [`Pair::overcounted`]. It is kept at all levels, so an upgrade visits no key.
    pub overcounted: usize,
    /// The bytes that the pairs with a deadline count for. It is only for monitoring, and no entry
    /// depends on it.
    pub of_expiring: usize,
    /// The wrapping sum of the pairs' [`outline`](Pair::outline).
    pub outline: u64,
    /// When pairs were read, as far as a policy of eviction has asked for that.
    pub touches: Table<Touch>,
}

impl Database {
    /// The bytes that count towards the memory limit.
    pub fn memory(&self) -> usize {
        self.of_pairs + self.touches.len() * OF_TOUCH
    }

    /// Returns the part of [`memory`](Database::memory) that belongs to keys with a deadline. It
    /// assumes that these are the ones with touches, as far as there are enough.
    pub fn memory_of_expiring(&self) -> usize {
        self.of_expiring + self.touches.len().min(self.deadlines.count()) * OF_TOUCH
    }

    /// Returns the price of hashing the long keys of a bucket. Nodes differ in their buckets, so this
    /// assumes the worst.
    pub fn price_of_bucket(&self) -> usize {
        self.of_long_keys.min(MAX_IN_BUCKET) / HASHED
    }

    /// Returns a new key's share in the price of hashing long keys again, as the table grows and
    /// shrinks.
    #[inline]
    pub fn price_of_growth(&self) -> usize {
        match self.of_long_keys {
            0 => 0,
            bytes => 2 * bytes / HASHED / self.pairs.len().max(1),
        }
    }

    /// Returns whether a key or a field has expired by the wall clocks but is not removed yet.
    pub fn is_behind_wall(&self, now: Clock) -> bool {
        self.deadlines.is_behind_wall(now) || self.field_deadlines.is_behind_wall(now)
    }

    /// Removes a pair with all that refers to it.
    pub fn take(&mut self, hasher: Hasher, key: &[u8]) -> Option<Pair> {
        let (hash, is_it) = (hasher.hash(key), |pair: &Pair| pair.key() == key);
        let pair = self.pairs.remove(hash, is_it, |pair| hasher.hash(pair.key()))?;
        self.field_deadlines.change_both(key, pair.field_deadlines(), [None; 2]);
        self.deadlines.change(key, pair.deadline(), None);
        self.of_pairs -= pair.memory();
        if pair.deadline().is_some() {
            self.of_expiring -= pair.memory() - pair.overcounted();
        }
        self.of_long_keys -= if_long(key);
        self.overcounted -= pair.overcounted();
        self.outline = self.outline.wrapping_sub(pair.outline(hash, pair.memory()));
        if !self.touches.is_empty() {
            self.touches.remove(hash, |touch| touch.hash == hash, |touch| touch.hash);
        }
        Some(pair)
    }

    /// Changes the pair of `key`, and keeps deadlines and sums up to date. If there is none,
    /// `new` makes it. `change` is told whether it was there.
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
                let before = (pair.deadline(), memory, pair.outline(hash, memory));
                if before.0.is_some() {
                    self.of_expiring -= memory - pair.overcounted();
                }
                (pair, Some(before))
            }
            None => {
                self.of_long_keys += if_long(key);
                // So the processor waits for memory once for all their keys.
                black_box(self.pairs.next_to_move().filter_map(|pair| pair.key().last()).max());
                (self.pairs.insert(hash, new(), |pair| hasher.hash(pair.key())), None)
            }
        };
        let of_fields = before.map_or([None; 2], |_| pair.field_deadlines());
        change(pair, before.is_some());
        self.field_deadlines.change_both(key, of_fields, pair.field_deadlines());
        let (deadline, memory, outline) = before.unwrap_or_default();
        let (new_deadline, now) = (pair.deadline(), pair.memory());
        self.deadlines.change(key, deadline, new_deadline);
        if new_deadline.is_some() {
            self.of_expiring += now - pair.overcounted();
        }
        self.overcounted += pair.overcounted();
        self.of_pairs = self.of_pairs - memory + now;
        self.outline = self.outline.wrapping_sub(outline).wrapping_add(pair.outline(hash, now));
    }

    /// Frees the database, on another thread if it is large.
    pub fn discard(self) {
        if self.pairs.len() > FEW {
            let bytes = self.memory();
            dispose(self, bytes);
        }
    }

    /// Places all keys anew, by another hash.
    pub fn rehash(&mut self, hasher: Hasher) {
        let hash = |pair: &Pair| hasher.hash(pair.key());
        let pairs = std::mem::take(&mut self.pairs).freeze();
        self.outline = 0;
        for pair in pairs {
            self.outline = self.outline.wrapping_add(pair.outline(hash(&pair), pair.memory()));
            self.pairs.insert(hash(&pair), pair, hash);
        }
    }

    /// Returns the wrapping sum of the digests of pairs and touches, so their order does not matter.
    pub fn digest_of_keys(&self) -> u64 {
        self.digests().fold(0, u64::wrapping_add)
    }

    /// Returns the digest of each pair and each touch.
    pub fn digests(&self) -> impl Iterator<Item = u64> {
        self.pairs.iter().map(Pair::digest).chain(self.touches.iter().map(Touch::digest))
    }
}

impl Defragment for Databases {
    fn defragment(&mut self, pass: &mut Pass) {
        self.0.defragment(pass);
    }
}

impl Defragment for Database {
    fn defragment(&mut self, pass: &mut Pass) {
        let Database { pairs, deadlines, field_deadlines, touches, .. } = self;
        pass.fields([pairs, deadlines, field_deadlines, touches]);
    }
}

/// It lies in its table.
impl Defragment for Touch {
    fn defragment(&mut self, _: &mut Pass) {}
}
