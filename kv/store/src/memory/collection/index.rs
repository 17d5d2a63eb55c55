//! Finds members among the encoded elements of a small collection in constant time. A command that
//! looks up many members makes such an index first, so that its work is not quadratic.

use super::packed::MAX_ELEMENTS;
use super::{Collection, Form};
use crate::memory::element::Element;
use crate::memory::hasher::hash_key;

/// The table is at most half full.
const SLOTS: usize = 2 * MAX_ELEMENTS;

/// Number of lookups, and of elements, from which making an index is cheaper than scanning.
pub const WORTH_INDEXING: usize = 8;

/// A hash table with linear probing. A slot holds one more than the offset of an element, or zero.
pub struct Index([u16; SLOTS]);

/// The empty slot into which a missing member would be inserted.
pub struct Vacant(usize);

impl Index {
    pub fn new() -> Index {
        Index([0; SLOTS])
    }

    /// Returns the element of `member` in the bytes that this indexes.
    #[inline]
    pub fn find<'a>(&self, encoded: &'a [u8], member: &[u8]) -> Result<Element<'a>, Vacant> {
        let mut slot = (hash_key(member) >> 32) as usize % SLOTS;
        while let Some(offset) = usize::from(self.0[slot]).checked_sub(1) {
            match Element::take(&mut &encoded[offset..]) {
                Some(element) if element.member == member => return Ok(element),
                _ => slot = (slot + 1) % SLOTS,
            }
        }
        Err(Vacant(slot))
    }

    pub fn insert(&mut self, Vacant(slot): Vacant, offset: usize) {
        self.0[slot] = offset as u16 + 1;
    }

    fn of(encoded: &[u8]) -> Index {
        let (mut index, mut rest) = (Index::new(), encoded);
        while let (offset, Some(element)) = (encoded.len() - rest.len(), Element::take(&mut rest)) {
            if let Err(vacant) = index.find(encoded, element.member) {
                index.insert(vacant, offset);
            }
        }
        index
    }
}

/// A hash, a set or a sorted set, prepared for many lookups.
pub struct Lookup<'a> {
    collection: &'a Collection,
    indexed: Option<(Box<Index>, &'a [u8])>,
}

impl<'a> Lookup<'a> {
    /// Prepares a collection for about `lookups` lookups.
    pub fn new(collection: &'a Collection, lookups: usize) -> Lookup<'a> {
        let indexed = match &collection.0 {
            Form::Packed(packed) if lookups.min(packed.len()) >= WORTH_INDEXING => {
                Some((Box::new(Index::of(packed.encoded())), packed.encoded()))
            }
            _ => None,
        };
        Lookup { collection, indexed }
    }

    /// Returns the value of a member.
    #[inline]
    pub fn value(&self, member: &[u8]) -> Option<&'a [u8]> {
        match &self.indexed {
            Some((index, encoded)) => index.find(encoded, member).ok().map(|found| found.value),
            None => self.collection.value(member),
        }
    }

    pub fn contains(&self, member: &[u8]) -> bool {
        self.value(member).is_some()
    }

    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.value(member).map(|value| Element { member, value }.score())
    }
}
