//! A map of bytes to bytes, in the order of its keys. A clone takes constant time.

use std::ops::Range;

use machine::defrag::{Defragment, Pass};
use machine::disposal::dispose;

use crate::memory::collection::tree::Tree;
use crate::memory::element::Element;
use crate::memory::hasher::hash;

/// The memory of an element in addition to its key and value, in bytes.
const ELEMENT_OVERHEAD: usize = 24;

#[derive(Clone, Debug, Default)]
pub struct SortedMap {
    tree: Tree,
    size: usize,
}

/// Returns the first eight bytes of a key as a number, so that tags sort like their keys.
fn tag(key: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
}

/// Encodes numbers as a value.
pub fn encode_numbers(numbers: &[u64]) -> Vec<u8> {
    Vec::from_iter(numbers.iter().map(|number| number.to_le_bytes())).into_flattened()
}

/// Decodes the first `N` numbers of a value. Missing ones are 0.
pub fn decode_numbers<const N: usize>(value: &[u8]) -> [u64; N] {
    let (all, _) = value.as_chunks();
    std::array::from_fn(|at| all.get(at).map_or(0, |bytes| u64::from_le_bytes(*bytes)))
}

impl Drop for SortedMap {
    fn drop(&mut self) {
        if self.tree.is_expensive_to_free(self.size) {
            dispose(std::mem::take(&mut self.tree), self.size);
        }
    }
}

impl SortedMap {
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Size of all keys and values, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    /// The bytes that the map takes, estimated from its content alone.
    pub fn memory(&self) -> usize {
        self.size + self.len() * ELEMENT_OVERHEAD
    }

    /// Returns a copy that shares no memory.
    pub fn copied(&self) -> SortedMap {
        SortedMap { tree: self.tree.copied(), size: self.size }
    }

    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        self.tree.search(tag(key), key).1
    }

    /// Returns the number of keys below `key`, which is the index where it is or belongs.
    pub fn place(&self, key: &[u8]) -> usize {
        self.tree.search(tag(key), key).0
    }

    /// Returns the index range of the keys that start with `prefix`.
    pub fn places(&self, prefix: &[u8]) -> Range<usize> {
        let end = prefix.iter().rposition(|byte| *byte < u8::MAX).map_or(self.len(), |last| {
            self.place(&[&prefix[..last], &[prefix[last] + 1]].concat())
        });
        self.place(prefix)..end
    }

    pub fn elements(&self, places: Range<usize>) -> impl DoubleEndedIterator<Item = Element<'_>> {
        self.tree.elements(places)
    }

    /// Iterates over the elements whose keys start with `prefix`, with the prefix removed.
    pub fn with_prefix(&self, prefix: &[u8]) -> impl Iterator<Item = Element<'_>> + use<'_> {
        let skipped = prefix.len();
        self.elements(self.places(prefix))
            .map(move |each| Element { member: &each.member[skipped..], ..each })
    }

    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.replace(key, value, |_| ());
    }

    /// Like [`put`](SortedMap::put), but returns the result of calling `read` on the old value.
    pub fn replace<T>(
        &mut self,
        key: &[u8],
        value: &[u8],
        read: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let (new, mut old) = (Element { member: key, value }, None);
        self.size += new.size();
        self.tree.put(tag(key), new, |each| {
            self.size -= each.size();
            old = Some(read(each.value));
        });
        old
    }

    pub fn remove(&mut self, places: Range<usize>) {
        self.size -= self.elements(places.clone()).map(Element::size).sum::<usize>();
        self.tree.remove(places);
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.take(key, |_| ());
    }

    /// Like [`delete`](SortedMap::delete), but returns the result of calling `read` on the value.
    pub fn take<T>(&mut self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let mut old = None;
        self.tree.take(tag(key), key, |each| {
            self.size -= each.size();
            old = Some(read(each.value));
        });
        old
    }

    pub fn digest(&self, start: u64) -> u64 {
        self.elements(0..self.len())
            .fold(start, |all, each| hash(hash(all, each.member), each.value))
    }

    /// Appends about `room` bytes of elements, starting at the index `from`. Returns the next
    /// index, if elements remain.
    pub fn encode(&self, from: usize, room: usize, out: &mut Vec<u8>) -> Option<usize> {
        let end = out.len() + room;
        let mut left = (from..).zip(self.elements(from..self.len()));
        while out.len() < end {
            left.next()?.1.encode(out);
        }
        left.next().map(|(at, _)| at)
    }

    /// Adds what [`encode`](SortedMap::encode) has written; `None` if that is invalid.
    pub fn decode(&mut self, mut encoded: &[u8]) -> Option<()> {
        while !encoded.is_empty() {
            let Element { member, value } = Element::take(&mut encoded)?;
            self.put(member, value);
        }
        Some(())
    }
}

impl Defragment for SortedMap {
    fn defragment(&mut self, pass: &mut Pass) {
        self.tree.defragment(pass);
    }
}
