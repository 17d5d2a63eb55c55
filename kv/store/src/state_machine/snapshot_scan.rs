//! Reads a snapshot without keeping its keys, for programs that check or copy a backup. Each key is
//! decoded as in a node, counted, and dropped.

use machine::Unreadable;

use crate::keyspace::database::Database;
use crate::keyspace::pair::Pair;
use crate::keyspace::store::Store;
use crate::memory::hasher::fold;
use crate::protocol::scope::DATABASES;
use crate::state_machine::digests;
use crate::state_machine::snapshot::{self, StringRecord, UNREADABLE};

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
        // A string is complete in one record, so it need not enter a table.
        let count = |store: &mut Store, record: StringRecord| {
            let StringRecord { key, string, version, deadline } = record;
            let mut pair = Pair::new(key, string);
            pair.set_deadline(deadline);
            pair.version = version;
            (self.keys, self.memory) = (self.keys + 1, self.memory + pair.memory());
            self.add_digest(store.request.scope.database, pair.digest());
        };
        snapshot::read_with(store, chunk, count).ok_or(UNREADABLE)
    }

    fn add_digest(&mut self, database: u8, digest: u64) {
        let sum = &mut self.sums[usize::from(database)];
        *sum = sum.wrapping_add(digest);
        self.deep = self.deep.wrapping_add(fold(digest, database.into()));
    }

    /// Drops the last keys.
    pub fn finish(&mut self, store: &mut Store) {
        self.drop_keys(store, None);
    }

    fn drop_keys(&mut self, store: &mut Store, except: Option<&[u8]>) {
        for (database, number) in store.state.databases.iter_mut().zip(0..) {
            let kept = except.and_then(|key| database.take(store.state.hasher, key));
            self.keys += database.pairs.len();
            self.memory += database.memory();
            database.digests().for_each(|digest| self.add_digest(number, digest));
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
