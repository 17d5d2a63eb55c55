//! Makes a collection of elements that come one after the other. The result is that of
//! [`Collection::put`], which would copy a small collection for each element.

use super::Collection;
use super::packed::{BYTES, MOST};
use crate::memory::element::{Element, Kind, set_order};
use crate::memory::hasher::hash_key;
use crate::protocol::scores;

/// A collection that is being made.
pub struct Builder<'a> {
    /// The kind of collection that is being built.
    pub kind: Kind,
    key: &'a [u8],
    /// The elements so far, and their number, until they are too many for the small form.
    encoded: Vec<u8>,
    len: usize,
    /// Has a bit for each of their members, by its hash.
    seen: [u64; 32],
    /// The collection so far, once it has outgrown the packed form.
    pub large: Option<Collection>,
}

impl<'a> Builder<'a> {
    /// Starts an empty collection for `key`.
    pub fn new(kind: Kind, key: &'a [u8]) -> Builder<'a> {
        Builder { kind, key, encoded: Vec::with_capacity(512), len: 0, seen: [0; 32], large: None }
    }

    fn elements(&self) -> impl Iterator<Item = Element<'_>> {
        let mut rest = &self.encoded[..];
        std::iter::from_fn(move || Element::take(&mut rest))
    }

    /// Adds an element. Returns false if its member is there already, unless this is a list.
    pub fn put(&mut self, new: Element) -> bool {
        if let Some(large) = &mut self.large {
            return large.put(new);
        }
        if self.len == MOST || self.encoded.len() + new.encoded_size() > BYTES {
            let mut large = Collection::new(self.kind, self.key);
            large.unpack();
            large.extend(self.elements());
            return self.large.insert(large).put(new);
        }
        if self.kind != Kind::List {
            let hash = hash_key(new.member) as usize;
            let (word, bit) = (hash / 64 % self.seen.len(), 1 << (hash % 64));
            if self.seen[word] & bit != 0 && self.elements().any(|it| it.member == new.member) {
                return false;
            }
            self.seen[word] |= bit;
        }
        new.encode(&mut self.encoded);
        self.len += 1;
        true
    }

    /// Returns the collection with all added elements.
    pub fn finish(self) -> Collection {
        let small =
            |encoded: &[u8]| Collection::small(self.kind, self.key, self.len as u8, encoded);
        if let Some(large) = self.large {
            return large;
        } else if matches!(self.kind, Kind::Hash | Kind::List) {
            return small(&self.encoded);
        }
        let mut elements = Vec::with_capacity(self.len);
        elements.extend(self.elements());
        match self.kind {
            Kind::Set => elements.sort_by_cached_key(|each| set_order(each.member)),
            _ => elements.sort_unstable_by(|one, other| {
                scores::compare(one.score(), other.score())
                    .then_with(|| one.member.cmp(other.member))
            }),
        }
        let mut encoded = Vec::with_capacity(self.encoded.len());
        elements.into_iter().for_each(|element| element.encode(&mut encoded));
        small(&encoded)
    }
}
