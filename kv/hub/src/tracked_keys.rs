//! Records which tracking client has read which key. Must never forget a key without invalidating
//! it at its readers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Excluded, Unbounded};

/// Memory overhead of each tracked key, in addition to its name, in bytes.
const KEY_OVERHEAD_BYTES: usize = 96;
const READER_OVERHEAD_BYTES: usize = 2 * size_of::<Reader>();

struct Reader {
    client: u64,
    /// The client has seen all changes up to this revision. While its read is in flight, that
    /// revision is not known yet, and this holds the revision of the last change in the meantime.
    revision: u64,
    is_reading: bool,
}

/// The readers of each tracked key. As in Redis, keys of the same name count as one across all
/// databases.
#[derive(Default)]
pub struct TrackedKeys {
    /// Each key's readers, ordered by client ID. A disconnected client stays until the key changes.
    keys: BTreeMap<Box<[u8]>, Vec<Reader>>,
    bytes: usize,
    /// The key that was evicted last. Eviction continues after it, so that all keys get their turn.
    last_evicted: Box<[u8]>,
}

impl TrackedKeys {
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Records that a client starts to read a key, which may have changed meanwhile at the revision
    /// `changed`. Returns whether [`end_read`](TrackedKeys::end_read) must be called.
    pub fn begin_read(&mut self, client: u64, key: &[u8], changed: u64) -> bool {
        let new = Reader { client, revision: changed, is_reading: true };
        let Some(readers) = self.keys.get_mut(key) else {
            self.keys.insert(key.into(), vec![new]);
            self.bytes += key.len() + KEY_OVERHEAD_BYTES + READER_OVERHEAD_BYTES;
            return true;
        };
        let place = readers.binary_search_by_key(&client, |reader| reader.client);
        match place {
            // A local read may see older data than the previous read did.
            Ok(at) if !readers[at].is_reading => readers[at].revision = 0,
            Ok(_) => {}
            Err(at) => {
                readers.insert(at, new);
                self.bytes += READER_OVERHEAD_BYTES;
            }
        }
        place.is_err()
    }

    /// Records that the read has seen all changes up to `revision`. Returns whether the key has
    /// changed since.
    pub fn end_read(&mut self, client: u64, key: &[u8], revision: u64) -> bool {
        let outdated = self.take(key, |reader| {
            let is_match = reader.client == client && std::mem::take(&mut reader.is_reading);
            is_match && std::mem::replace(&mut reader.revision, revision) > revision
        });
        !outdated.is_empty()
    }

    /// Removes and returns the readers that must be notified of a change. The `spared` client keeps
    /// tracking the key.
    pub fn on_change(&mut self, key: &[u8], revision: u64, spared: Option<u64>) -> Vec<u64> {
        self.take(key, |reader| {
            let is_news = revision > reader.revision && Some(reader.client) != spared;
            if is_news && reader.is_reading {
                reader.revision = revision;
            }
            is_news && !reader.is_reading
        })
    }

    /// Evicts some key, and returns it with its readers.
    pub fn evict(&mut self) -> Option<(Box<[u8]>, Vec<u64>)> {
        let mut later = self.keys.range::<[u8], _>((Excluded(&*self.last_evicted), Unbounded));
        let key = later.next().or(self.keys.first_key_value())?.0.clone();
        self.last_evicted.clone_from(&key);
        let clients = self.take(&key, |_| true);
        Some((key, clients))
    }

    fn take(&mut self, key: &[u8], is_taken: impl FnMut(&mut Reader) -> bool) -> Vec<u64> {
        let Some(readers) = self.keys.get_mut(key) else { return Vec::new() };
        let taken = Vec::from_iter(readers.extract_if(.., is_taken).map(|reader| reader.client));
        self.bytes -= taken.len() * READER_OVERHEAD_BYTES;
        if readers.is_empty() {
            self.keys.remove(key);
            self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
        }
        taken
    }
}

/// The revision at which keys last changed. This is for keys that are tracked only after a script
/// has read them. Keys share hash buckets, so there may be false positives, but no change is
/// missed.
#[derive(Default)]
pub struct RecentChanges(Vec<Bucket>);

#[derive(Clone, Copy, Default)]
struct Bucket {
    revision: u64,
    author: Option<u64>,
    /// The last revision written by anyone other than `author`.
    last_by_others: u64,
}

impl RecentChanges {
    fn bucket(&mut self, key: &[u8]) -> &mut Bucket {
        const BUCKETS: usize = 1 << 14;
        self.0.resize(BUCKETS, Bucket::default());
        &mut self.0[BuildHasherDefault::<DefaultHasher>::new().hash_one(key) as usize % BUCKETS]
    }

    /// Records a change. `author` is the client that need not be notified of it.
    pub fn record(&mut self, key: &[u8], revision: u64, author: Option<u64>) {
        let bucket = self.bucket(key);
        let last_by_others =
            if bucket.author == author { bucket.last_by_others } else { bucket.revision };
        *bucket = Bucket { revision, author, last_by_others };
    }

    /// Returns the revision of the key's last change of which this client must be notified.
    pub fn last_change(&mut self, key: &[u8], client: u64) -> u64 {
        let bucket = self.bucket(key);
        if bucket.author == Some(client) { bucket.last_by_others } else { bucket.revision }
    }
}
