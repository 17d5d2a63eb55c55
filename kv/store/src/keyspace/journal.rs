//! What a transaction or a script has changed so far. The journal keeps each pair as it was before
//! the request, which costs little: a clone shares the value.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::memory::deadline::Deadline;
use crate::scripts::cache::Cache;
use crate::scripts::libraries::Libraries;
use crate::users::registry::Users;

/// What was there before a change.
#[derive(Debug)]
pub enum Before {
    Pair(Pair),
    Absent(Box<[u8]>),
    Part(Box<Part>),
    Database(Box<Database>),
    /// The other database of a swap, and the last swaps of both.
    Swap(u8, [u64; 2]),
    Cache(Box<Cache>),
    Libraries(Libraries),
    Users(Arc<Users>),
}

/// A long string before a small change. With a clone of the pair, the change would copy all of it.
#[derive(Debug)]
pub struct Part {
    pub(super) key: Box<[u8]>,
    pub(super) version: u64,
    pub(super) deadline: Option<Deadline>,
    pub(super) length: usize,
    pub(super) offset: usize,
    pub(super) bytes: Box<[u8]>,
}

/// The changes of the request that is being applied, if it may be taken back.
#[derive(Debug, Default)]
pub struct Journal {
    pub(super) is_open: bool,
    /// Each with its database, oldest first.
    pub(super) records: Vec<(u8, Before)>,
    /// The keys of which only parts are recorded.
    pub(super) in_parts: BTreeSet<Box<[u8]>>,
    /// Bytes of the records that the data before the request do not bound.
    pub held: usize,
    /// Bytes of the recorded pairs. Large ones share most of that with the present ones.
    pub(super) of_pairs: usize,
    /// Bytes that the request may have written or copied, even if it has freed as many.
    pub(super) written: AtomicUsize,
}

impl Journal {
    /// Counts bytes that are about to be written or copied. Returns the sum so far.
    #[inline]
    pub(super) fn note_written(&self, bytes: usize) -> usize {
        if !self.is_open {
            return 0;
        }
        let sum = self.written.load(Relaxed).saturating_add(bytes);
        self.written.store(sum, Relaxed);
        sum
    }

    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open
    }
}
