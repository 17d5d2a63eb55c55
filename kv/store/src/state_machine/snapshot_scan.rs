//! Reads a snapshot without keeping its keys, for programs that check or copy a backup. Each key is
//! restored as in a node, counted, and dropped.

use machine::{StateMachine, Unreadable};

use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::hasher::fold;
use crate::protocol::scope::DATABASES;
use crate::state_machine::{digests, snapshot};

pub use crate::state_machine::snapshot::is_key_chunk;

/// Counts and digests of the keys that the scan has restored and dropped.
#[derive(Debug, Default)]
pub struct SnapshotScan {
    /// The number of dropped keys.
    pub keys: usize,
    /// The wrapping sum of their digests in each database.
    sums: [u64; DATABASES as usize],
    /// Their share of the deep digest.
    deep: u64,
    /// The memory that they used, in bytes.
    memory: usize,
}

impl SnapshotScan {
    /// Restores a chunk. First it drops all keys, except one whose value the chunk continues.
    ///
    /// # Errors
    /// If the chunk is not a valid chunk of a store.
    pub fn restore(&mut self, store: &mut Store, chunk: &[u8]) -> Result<(), Unreadable> {
        self.drop_keys(store, snapshot::first_tagged_key(chunk));
        store.restore(chunk)
    }

    /// Drops the last keys.
    pub fn finish(&mut self, store: &mut Store) {
        self.drop_keys(store, None);
    }

    fn drop_keys(&mut self, store: &mut Store, except: Option<&[u8]>) {
        let databases = store.state.databases.iter_mut().zip(0..);
        for ((database, number), sum) in databases.zip(&mut self.sums) {
            let kept = except.and_then(|key| database.take(store.state.hasher, key));
            self.keys += database.pairs.len();
            self.memory += database.memory();
            for digest in database.digests() {
                *sum = sum.wrapping_add(digest);
                self.deep = self.deep.wrapping_add(fold(digest, number));
            }
            *database = Database { swap_revision: database.swap_revision, ..Database::default() };
            if let Some(pair) = &kept {
                database.change(store.state.hasher, pair.key(), || Pair::clone(pair), |_, _| ());
            }
        }
    }

    /// Returns how many bytes of data a node must be able to hold to run the store with these keys.
    pub fn needed_capacity(&self, store: &Store) -> u64 {
        let used = (store.used_memory() + self.memory) as u64;
        store.state.capacity.needed_by_new_node(used).unwrap_or(used)
    }

    /// Returns the digest that the store would have with these keys.
    pub fn digest(&self, store: &Store) -> u64 {
        digests::whole(store, &self.sums)
    }

    /// Returns the deep digest that the store would have with these keys. Running nodes compare
    /// their stores by it.
    pub fn deep_digest(&self, store: &mut Store) -> u64 {
        digests::deep(store).fold(self.deep, u64::wrapping_add)
    }
}
