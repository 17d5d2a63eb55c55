//! Hashes, lists, sets and sorted sets in memory. Each is a sequence of elements, [`packed`] while
//! it is small and in [`large`] trees otherwise. Once it has been large, it keeps the order of the
//! trees even if it is packed again. Whether it has ever been large is replicated state, which
//! snapshots and digests include. No result may depend on the current representation.

// Design notes:
//
// - Why one tree for all four types? A snapshot must not copy a million members, and ranges, ranks
//   and random picks need the n-th element. A B-tree that counts its elements and shares its nodes
//   gives both (`kv/store/src/memory/collection`). Its leaves hold the bytes of many elements, so
//   there is no allocation for each.
// - Why no hash table for members? It would be a second structure to share with snapshots. A search
//   in the tree waits for memory several times, so the searches of a pipeline take each step
//   together beforehand (`collection/prefetch.rs`).
// - Why is the form replicated state? A small hash keeps the order of insertion, on which
//   applications rely although Redis does not promise it. A large one is ordered by the hashes of
//   its fields, which are the cursors. Scripts and `SPOP` act on that order.
// - Why is a shrunk collection packed, yet keeps the large order? Its trees would take many times
//   what it counts for. Counting them would make an upgrade evict keys, and a new order would need
//   a level. `unit_tests/tests/store/footprint.rs` holds the count against a counting allocator.
// - Where do random numbers come from? From the secret seed of the keys, the entry's time, the
//   command's revision and a count of its random numbers. Reads have a count of their own, since
//   not every node runs them.

pub mod builder;
pub mod index;
mod large;
mod leaf;
mod packed;
pub mod prefetch;
pub mod tree;

use std::ops::Range;
use std::sync::Arc;

use builder::Builder;
use large::Large;
pub use large::{MAX_DUPLICATED_MEMBER, cursor};
use machine::defrag::{Defragment, Pass};
use packed::Packed;

use crate::memory::element::{Element, End, Kind};
use crate::memory::thin_bytes::ThinBytes;

pub type Elements<'a> = Box<dyn Iterator<Item = Element<'a>> + 'a>;

/// A collection with its key. A clone takes constant time.
#[derive(Clone, Debug)]
pub struct Collection(Form);

#[derive(Clone, Debug)]
enum Form {
    Packed(Packed),
    Large(Arc<Large>),
}

impl Collection {
    /// Creates an empty collection for `key`.
    pub fn new(kind: Kind, key: &[u8]) -> Collection {
        Collection::small(kind, key, 0, &[])
    }

    /// A small collection of `len` encoded elements, which are in order.
    pub fn small(kind: Kind, key: &[u8], len: u8, encoded: &[u8]) -> Collection {
        Collection(Form::Packed(Packed::new(kind, false, key, len, encoded)))
    }

    /// Creates a collection for `key`, as if its elements were [put](Self::put) one by one. A set
    /// ignores duplicate members. For a hash or a sorted set, the caller must not pass duplicates.
    pub fn of<'a>(
        kind: Kind,
        key: &[u8],
        elements: impl IntoIterator<Item = Element<'a>>,
    ) -> Collection {
        let mut builder = Builder::new(kind, key);
        elements.into_iter().for_each(|element| _ = builder.put(element));
        builder.finish()
    }

    /// Returns a copy of the collection under another key.
    pub fn renamed(&self, key: &[u8]) -> Collection {
        Collection(match &self.0 {
            Form::Packed(packed) => Form::Packed(packed.renamed(key)),
            Form::Large(large) => {
                let mut large = Large::clone(large);
                large.key = key.into();
                Form::Large(Arc::new(large))
            }
        })
    }

    /// Like [`renamed`](Self::renamed), but shares no memory.
    pub fn copied(&self, key: &[u8]) -> Collection {
        match &self.0 {
            Form::Packed(_) => self.renamed(key),
            Form::Large(large) => Collection(Form::Large(Arc::new(large.copied(key)))),
        }
    }

    /// Returns whether this is a hash, a list, a set or a sorted set.
    pub fn kind(&self) -> Kind {
        match &self.0 {
            Form::Packed(packed) => packed.kind(),
            Form::Large(large) => large.kind,
        }
    }

    /// Returns the key under which the collection is stored.
    pub fn key(&self) -> &[u8] {
        match &self.0 {
            Form::Packed(packed) => packed.key(),
            Form::Large(large) => &large.key,
        }
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.len(),
            Form::Large(large) => large.reply_order().len(),
        }
    }

    /// Returns whether the collection has no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all bytes of a small collection.
    pub fn packed(&self) -> Option<&ThinBytes> {
        if let Form::Packed(packed) = &self.0 { Some(packed.bytes()) } else { None }
    }

    /// Returns whether it has ever been too large to be packed.
    pub fn is_large(&self) -> bool {
        !matches!(&self.0, Form::Packed(packed) if !packed.was_large())
    }

    /// Size of the encoded elements, in bytes.
    pub fn size(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.encoded().len(),
            Form::Large(large) => large.size,
        }
    }

    /// Returns the element at an index below [`len`](Self::len).
    pub fn get(&self, at: usize) -> Element<'_> {
        match &self.0 {
            Form::Packed(packed) => packed.iter().nth(at).expect("a place in the collection"),
            Form::Large(large) => large.reply_order().get(at),
        }
    }

    /// Iterates over all elements, from the front.
    pub fn iter(&self) -> Elements<'_> {
        self.elements(0..self.len(), End::Front)
    }

    /// Iterates over a range of indexes, starting from the given end.
    pub fn elements(&self, places: Range<usize>, from: End) -> Elements<'_> {
        match (&self.0, from) {
            (Form::Packed(packed), End::Front) => {
                Box::new(packed.iter().take(places.end).skip(places.start))
            }
            (Form::Packed(_), End::Back) => {
                Box::new(Vec::from_iter(self.elements(places, End::Front)).into_iter().rev())
            }
            (Form::Large(large), End::Front) => Box::new(large.reply_order().elements(places)),
            (Form::Large(large), End::Back) => Box::new(large.reply_order().elements(places).rev()),
        }
    }

    /// Iterates from a cursor on, with each element's cursor. In a small collection all have the
    /// cursor 0.
    pub fn scan(&self, cursor: u64) -> Box<dyn Iterator<Item = (u64, Element<'_>)> + '_> {
        if !self.is_large() {
            return Box::new(self.iter().map(|each| (0, each)));
        }
        let Form::Large(large) = &self.0 else {
            let all = self.iter().map(|each| (large::cursor(each.member), each));
            let mut rest = Vec::from_iter(all.filter(|(own, _)| *own >= cursor));
            rest.sort_unstable_by_key(|(own, each)| (*own, each.member));
            return Box::new(rest.into_iter());
        };
        let (first, _) = large.by_cursor.search(cursor, &[]);
        let rest = large.by_cursor.elements(first..self.len());
        Box::new(rest.map(|each| (large::cursor(each.member), each)))
    }

    /// Returns the value of a member. Not for lists.
    pub fn value(&self, member: &[u8]) -> Option<&[u8]> {
        match &self.0 {
            Form::Packed(packed) => {
                packed.iter().find(|each| each.member == member).map(|each| each.value)
            }
            Form::Large(large) => large.value(member),
        }
    }

    /// Returns whether `member` is in the collection.
    pub fn contains(&self, member: &[u8]) -> bool {
        self.value(member).is_some()
    }

    /// Returns the score of `member` in a sorted set.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.value(member).map(|value| Element { member, value }.score())
    }

    /// Returns the index of a member. It must not be called on a list.
    pub fn place_of(&self, member: &[u8]) -> Option<usize> {
        match &self.0 {
            Form::Packed(packed) => packed.place_of(member),
            Form::Large(large) => large.place_of(member),
        }
    }

    /// Counts the members of a sorted set with a lower score, or also those with the same.
    pub fn count_below(&self, score: f64, or_equal: bool) -> usize {
        let tag = large::score_tag(score) + u64::from(or_equal);
        match &self.0 {
            Form::Packed(packed) => {
                packed.iter().take_while(|each| large::score_tag(each.score()) < tag).count()
            }
            Form::Large(large) => large.reply_order().search(tag, &[]).0,
        }
    }

    /// Appends to a list; otherwise adds a member or replaces its value. Returns whether that made
    /// the collection longer.
    pub fn put(&mut self, element: Element) -> bool {
        if self.kind() == Kind::List {
            self.insert(self.len(), element.member);
            return true;
        }
        let is_new = match &mut self.0 {
            Form::Packed(packed) => packed.put(element),
            Form::Large(_) => None,
        };
        let is_new = is_new.unwrap_or_else(|| self.large().put(element));
        if !is_new {
            self.pack_if_shrunk();
        }
        is_new
    }

    /// Adds members to a set, and returns the number of new ones.
    pub fn add_members<'a>(&mut self, members: impl ExactSizeIterator<Item = &'a [u8]>) -> usize {
        let before = self.len();
        if self.is_large() || members.len() < index::WORTH_INDEXING {
            self.extend(members.map(Element::without_value));
        } else {
            // Each `put` would search and copy the whole set.
            let all = self.iter().chain(members.map(|member| Element::without_value(member)));
            *self = Collection::of(Kind::Set, self.key(), all);
        }
        self.len() - before
    }

    /// Like [`put`](Self::put), for a sorted set. The score must be a number; -0 becomes 0.
    pub fn put_scored(&mut self, member: &[u8], score: f64) -> bool {
        self.put(Element { member, value: &(score + 0.0).to_le_bytes() })
    }

    /// Inserts into a list.
    pub fn insert(&mut self, at: usize, member: &[u8]) {
        let element = Element::without_value(member);
        if let Form::Packed(packed) = &mut self.0
            && packed.splice(at..at, Some(element))
        {
            return;
        }
        self.large().insert(at, element);
    }

    /// Removes elements, and returns their number.
    pub fn remove(&mut self, places: Range<usize>) -> usize {
        let count = places.len();
        match &mut self.0 {
            _ if count == 0 => {}
            Form::Packed(packed) => _ = packed.splice(places, None),
            Form::Large(large) => Arc::make_mut(large).remove(places),
        }
        self.pack_if_shrunk();
        count
    }

    /// Removes the elements at these distinct indexes, and returns their number.
    pub fn remove_each(&mut self, mut places: Vec<usize>) -> usize {
        places.sort_unstable();
        places.into_iter().rev().map(|at| self.remove(at..at + 1)).sum()
    }

    /// Removes a member, and returns 1 if it was there, or else 0. Not for lists.
    pub fn delete(&mut self, member: &[u8]) -> usize {
        self.place_of(member).map_or(0, |at| self.remove(at..at + 1))
    }

    /// Frees the first `count` elements of a snapshot's copy, and the tree that is only needed for
    /// lookups. Otherwise the store would have to copy each of these shared nodes when it changes
    /// them. Afterwards the collection supports only iteration.
    pub fn discard_written(&mut self, count: usize) {
        self.large().discard_written(count);
    }

    /// Converts the collection to the tree representation.
    pub fn unpack(&mut self) {
        if let Form::Packed(packed) = &self.0 {
            let mut large =
                Collection(Form::Large(Arc::new(Large::new(packed.kind(), packed.key()))));
            large.extend(packed.iter());
            *self = large;
        }
    }

    /// Converts back to the packed representation once the collection is well below the packed
    /// limits. The trees have a fixed overhead that the memory limit does not count.
    #[inline]
    pub fn pack_if_shrunk(&mut self) {
        if let Form::Large(large) = &self.0
            && large.size <= packed::MAX_BYTES / 2
            && self.len() <= packed::MAX_ELEMENTS / 2
        {
            let mut encoded = Vec::with_capacity(large.size);
            self.iter().for_each(|element| element.encode(&mut encoded));
            self.0 =
                Form::Packed(Packed::new(large.kind, true, &large.key, self.len() as u8, &encoded));
        }
    }

    fn large(&mut self) -> &mut Large {
        self.unpack();
        let Form::Large(large) = &mut self.0 else { unreachable!("unpacked above") };
        Arc::make_mut(large)
    }
}

impl<'a> Extend<Element<'a>> for Collection {
    fn extend<I: IntoIterator<Item = Element<'a>>>(&mut self, elements: I) {
        elements.into_iter().for_each(|element| _ = self.put(element));
    }
}

impl Defragment for Collection {
    fn defragment(&mut self, pass: &mut Pass) {
        match &mut self.0 {
            Form::Packed(packed) => packed.defragment(pass),
            Form::Large(large) => large.defragment(pass),
        }
    }
}
