//! Which tracking client has read which key. Must never forget a key without telling its readers.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound::{Excluded, Unbounded};

/// Bytes that a key counts for besides its own, and that each of its readers does.
const OF_KEY: usize = 96;
const OF_READER: usize = 2 * size_of::<Reader>();

struct Reader {
    client: u64,
    /// The client has seen all changes up to this revision. While it is reading, that is not known
    /// yet, and this is the revision of the last change meanwhile.
    revision: u64,
    is_reading: bool,
}

/// As in Redis, keys of the same name count as one in all databases.
#[derive(Default)]
pub struct Readers {
    /// The readers are ordered by client. One that has gone stays until the key changes.
    keys: BTreeMap<Box<[u8]>, Vec<Reader>>,
    bytes: usize,
    /// The key that was forgotten last, so that all get their turn.
    forgotten: Box<[u8]>,
}

impl Readers {
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes that a client reads a key, which may have changed meanwhile at the revision `changed`.
    /// Returns whether [`end`](Readers::end) is due.
    pub fn begin(&mut self, client: u64, key: &[u8], changed: u64) -> bool {
        let new = Reader { client, revision: changed, is_reading: true };
        let Some(readers) = self.keys.get_mut(key) else {
            self.keys.insert(key.into(), vec![new]);
            self.bytes += key.len() + OF_KEY + OF_READER;
            return true;
        };
        let place = readers.binary_search_by_key(&client, |reader| reader.client);
        match place {
            // A local read may see less than the one before it.
            Ok(at) if !readers[at].is_reading => readers[at].revision = 0,
            Ok(_) => {}
            Err(at) => {
                readers.insert(at, new);
                self.bytes += OF_READER;
            }
        }
        place.is_err()
    }

    /// Notes that the read has seen all up to a revision. Returns whether the key has changed since.
    pub fn end(&mut self, client: u64, key: &[u8], revision: u64) -> bool {
        let outdated = self.take(key, |reader| {
            let is_it = reader.client == client && std::mem::take(&mut reader.is_reading);
            is_it && std::mem::replace(&mut reader.revision, revision) > revision
        });
        !outdated.is_empty()
    }

    /// Takes the clients that must hear of a change. Those that are `spared` go on tracking the key.
    pub fn on_change(&mut self, key: &[u8], revision: u64, spared: Option<u64>) -> Vec<u64> {
        self.take(key, |reader| {
            let is_news = revision > reader.revision && Some(reader.client) != spared;
            if is_news && reader.is_reading {
                reader.revision = revision;
            }
            is_news && !reader.is_reading
        })
    }

    /// Forgets some key, and returns it with its readers.
    pub fn forget(&mut self) -> Option<(Box<[u8]>, Vec<u64>)> {
        let mut later = self.keys.range::<[u8], _>((Excluded(&*self.forgotten), Unbounded));
        let key = later.next().or(self.keys.first_key_value())?.0.clone();
        self.forgotten.clone_from(&key);
        let clients = self.take(&key, |_| true);
        Some((key, clients))
    }

    fn take(&mut self, key: &[u8], is_taken: impl FnMut(&mut Reader) -> bool) -> Vec<u64> {
        let Some(readers) = self.keys.get_mut(key) else { return Vec::new() };
        let taken = Vec::from_iter(readers.extract_if(.., is_taken).map(|reader| reader.client));
        self.bytes -= taken.len() * OF_READER;
        if readers.is_empty() {
            self.keys.remove(key);
            self.bytes -= key.len() + OF_KEY;
        }
        taken
    }
}

/// When keys have last changed, for those of which the node learns only after a script has read
/// them. Keys share buckets, so a change of another key may count, but none is missed.
#[derive(Default)]
pub struct Changes(Vec<Bucket>);

#[derive(Clone, Copy, Default)]
struct Bucket {
    revision: u64,
    author: Option<u64>,
    /// The last revision of any other author.
    of_others: u64,
}

impl Changes {
    fn bucket(&mut self, key: &[u8]) -> &mut Bucket {
        const BUCKETS: usize = 1 << 14;
        self.0.resize(BUCKETS, Bucket::default());
        &mut self.0[BuildHasherDefault::<DefaultHasher>::new().hash_one(key) as usize % BUCKETS]
    }

    /// `author` is the client that need not hear of the change.
    pub fn note(&mut self, key: &[u8], revision: u64, author: Option<u64>) {
        let bucket = self.bucket(key);
        let of_others = if bucket.author == author { bucket.of_others } else { bucket.revision };
        *bucket = Bucket { revision, author, of_others };
    }

    /// Returns the revision of the last change of which a client must hear.
    pub fn last(&mut self, key: &[u8], client: u64) -> u64 {
        let bucket = self.bucket(key);
        if bucket.author == Some(client) { bucket.of_others } else { bucket.revision }
    }
}
