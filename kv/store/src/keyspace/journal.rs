//! The undo journal of a transaction or a script. It keeps each changed pair as it was before the
//! request, which is cheap because a clone shares the value.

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

/// The state before a change, from which the change can be undone.
#[derive(Debug)]
pub enum UndoRecord {
    Pair(Pair),
    Absent(Box<[u8]>),
    StringPart(Box<StringPart>),
    Database(Box<Database>),
    /// The other database of a swap, and the previous swap revisions of both databases.
    Swap(u8, [u64; 2]),
    Cache(Box<Cache>),
    Libraries(Libraries),
    Users(Arc<Users>),
}

/// The overwritten part of a long string. Recording a clone of the pair instead would make a small
/// change copy the whole string.
#[derive(Debug)]
pub struct StringPart {
    pub(super) key: Box<[u8]>,
    pub(super) version: u64,
    pub(super) deadline: Option<Deadline>,
    pub(super) length: usize,
    pub(super) offset: usize,
    pub(super) bytes: Box<[u8]>,
}

/// The undo records of the current request, if it may have to be rolled back.
#[derive(Debug, Default)]
pub struct Journal {
    pub(super) is_open: bool,
    /// The records with their databases, oldest first.
    pub(super) records: Vec<(u8, UndoRecord)>,
    /// The keys for which only parts of the string are recorded.
    pub(super) partially_recorded: BTreeSet<Box<[u8]>>,
    /// The memory that the records hold in addition to the pairs that existed before the request.
    pub held: usize,
    /// The memory of the recorded pairs. Large values share most of it with the current ones.
    pub(super) pair_bytes: usize,
    /// Bytes that the request may have written or copied, even if it has freed as many.
    pub(super) written: AtomicUsize,
}

impl Journal {
    /// Counts bytes that are about to be written or copied. Returns the sum so far.
    #[inline]
    pub(super) fn add_written_bytes(&self, bytes: usize) -> usize {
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
