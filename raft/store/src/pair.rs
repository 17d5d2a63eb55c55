//! A key with its value.

use std::sync::Arc;

use super::collection::Collection;
use super::deadline::Deadline;

const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// Maximum size of a key and a string that share one allocation, in bytes.
const SHORT: usize = 512;

/// A key and its value.
#[derive(Clone, Debug)]
pub struct Pair {
    body: Body,
    /// The key's deadline; most keys have none.
    pub deadline: Option<Deadline>,
    /// Revision of the command that last changed the pair.
    pub version: u64,
}

const _: () = assert!(size_of::<Option<Pair>>() <= 40, "every key takes this in the table");

/// The forms of a key and its value in memory. No reply may depend on the form of a string.
///
/// All are shared with snapshots. Else a change of a neighbour in the table would copy them, and the
/// originals would leave holes that the allocator cannot give back.
#[derive(Clone, Debug)]
enum Body {
    /// The key, then the string, so that finding the key also fetches the string.
    Short {
        key_length: u16,
        bytes: Arc<[u8]>,
    },
    Long(Arc<Keyed>),
    Collection(Collection),
}

#[derive(Clone, Debug)]
struct Keyed {
    key: Box<[u8]>,
    value: Vec<u8>,
}

impl Body {
    fn new(key: &[u8], string: &[u8]) -> Body {
        if let Some(both) = [0; SHORT].get_mut(..key.len() + string.len()) {
            both[..key.len()].copy_from_slice(key);
            both[key.len()..].copy_from_slice(string);
            Body::Short { key_length: key.len() as u16, bytes: Arc::from(&*both) }
        } else {
            Body::Long(Arc::new(Keyed { key: key.into(), value: string.to_vec() }))
        }
    }
}

impl Pair {
    /// A key with a string and no deadline.
    pub fn new(key: &[u8], string: &[u8]) -> Pair {
        Pair { body: Body::new(key, string), deadline: None, version: 0 }
    }

    pub fn holding(collection: Collection, deadline: Option<Deadline>) -> Pair {
        Pair { body: Body::Collection(collection), deadline, version: 0 }
    }

    pub fn key(&self) -> &[u8] {
        match &self.body {
            Body::Short { key_length, bytes } => &bytes[..usize::from(*key_length)],
            Body::Long(long) => &long.key,
            Body::Collection(collection) => collection.key(),
        }
    }

    /// The name of the value's type, as `TYPE` tells it.
    pub fn type_name(&self) -> &'static str {
        self.collection().map_or("string", |collection| collection.kind().name())
    }

    pub fn collection(&self) -> Option<&Collection> {
        if let Body::Collection(collection) = &self.body { Some(collection) } else { None }
    }

    pub fn collection_mut(&mut self) -> Option<&mut Collection> {
        if let Body::Collection(collection) = &mut self.body { Some(collection) } else { None }
    }

    pub fn as_string(&self) -> Option<&[u8]> {
        match &self.body {
            Body::Short { key_length, bytes } => Some(&bytes[usize::from(*key_length)..]),
            Body::Long(long) => Some(&long.value),
            Body::Collection(_) => None,
        }
    }

    /// The string, which is empty for a collection.
    pub fn string(&self) -> &[u8] {
        self.as_string().unwrap_or_default()
    }

    /// Size of the key and the value, in bytes.
    pub fn size(&self) -> usize {
        self.key().len() + self.collection().map_or(self.string().len(), Collection::size)
    }

    /// Replaces the value by a string, in place if it was one of the same length that no snapshot shares.
    pub fn set(&mut self, string: &[u8]) {
        let own = match &mut self.body {
            Body::Short { key_length, bytes } => {
                Arc::get_mut(bytes).map(|bytes| &mut bytes[usize::from(*key_length)..])
            }
            Body::Long(long) => Arc::get_mut(long).map(|long| &mut long.value[..]),
            Body::Collection(_) => None,
        };
        match own.filter(|old| old.len() == string.len()) {
            Some(old) => old.copy_from_slice(string),
            None => self.body = Body::new(self.key(), string),
        }
    }

    /// Returns the string for a change, after filling it with zeros to at least `length` bytes.
    pub fn padded(&mut self, length: usize) -> &mut [u8] {
        if matches!(self.body, Body::Short { .. }) && length > self.string().len() {
            let mut string = self.string().to_vec();
            string.resize(length.min(SHORT + 1), 0);
            self.body = Body::new(self.key(), &string);
        }
        match &mut self.body {
            Body::Short { key_length, bytes } => {
                &mut Arc::make_mut(bytes)[usize::from(*key_length)..]
            }
            Body::Long(long) => {
                let string = &mut Arc::make_mut(long).value;
                string.resize(length.max(string.len()), 0);
                string
            }
            Body::Collection(_) => unreachable!("commands check the type first"),
        }
    }

    /// Overwrites the string from `offset` on, and makes it longer if that is needed.
    pub fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.padded(end)[offset..end].copy_from_slice(bytes);
    }

    /// Returns a hash of key, value, deadline and version.
    pub fn digest(&self) -> u64 {
        let value = self.collection().map_or(hash(0, self.string()), |all| {
            let form = fold(fold(0, all.kind() as u64), all.is_large().into());
            all.iter().fold(form, |before, each| hash(hash(before, each.member), each.value))
        });
        let pair = fold(fold(hash_key(self.key()), value), self.version);
        self.deadline.map_or(pair, |deadline| fold(pair, deadline.number()))
    }
}

/// Returns a hash of a key. Must be the same on all nodes and in all versions, as it decides in
/// which bucket a removal is recorded, and the order of large hashes and sets.
pub fn hash_key(key: &[u8]) -> u64 {
    hash(MULTIPLIER, key)
}

/// Mixes the 8-byte words of `bytes`, the last one padded with zeros, and their length into
/// `start`.
fn hash(start: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut tail = [0; 8];
    tail[..rest.len()].copy_from_slice(rest);
    let words = words.iter().chain([&tail]).map(|word| u64::from_le_bytes(*word));
    fold(words.fold(start, fold), bytes.len() as u64)
}

/// Mixes one word into `hash`.
pub fn fold(hash: u64, word: u64) -> u64 {
    let mixed = (hash ^ word).wrapping_add(MULTIPLIER).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 29)
}
