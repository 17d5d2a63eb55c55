//! A bucket of the hash table: a few elements whose hashes have the same lowest bits. Elements that
//! a frozen copy shares are copied before they are changed.

use std::sync::Arc;

use machine::defrag::{Defragment, Pass};

/// Number of words for the tags of a bucket.
const TAG_WORDS: usize = 3;

/// Number of elements in a bucket that have a tag. Further ones, which are rare with a good hash,
/// are compared one by one.
const LANES: usize = 8 * TAG_WORDS;

/// The number of slots by which a bucket grows. More would leave more slots unused, and fewer would
/// cause more copying.
const GROWTH_STEP: usize = 3;

const LOW_BITS: u64 = u64::from_ne_bytes([1; 8]);
const HIGH_BITS: u64 = LOW_BITS << 7;

/// One byte, or lane, for each of the first elements: zero if there is none, otherwise the highest
/// bit and seven bits of the hash. Lane `i` is byte `i / TAG_WORDS` of word `i % TAG_WORDS`, so
/// that one word can hold a bit for each lane ([`Lanes`]).
#[derive(Clone, Debug, Default)]
struct Tags([u64; TAG_WORDS]);

impl Tags {
    fn of(hash: u64) -> u8 {
        (hash >> 57) as u8 | 0x80
    }

    fn set(&mut self, lane: usize, tag: u8) {
        let (word, shift) = (lane % TAG_WORDS, lane / TAG_WORDS * 8);
        self.0[word] = self.0[word] & !(0xff << shift) | u64::from(tag) << shift;
    }

    /// Returns the lanes with this tag. The first one certainly has it; others may be false
    /// matches.
    #[inline]
    fn lanes_with(&self, tag: u8) -> Lanes {
        let wanted = LOW_BITS * u64::from(tag);
        self.lanes(|word| {
            let zero_where_equal = word ^ wanted;
            zero_where_equal.wrapping_sub(LOW_BITS) & !zero_where_equal
        })
    }

    /// Returns the lanes without an element.
    fn free(&self) -> Lanes {
        self.lanes(|word| !word)
    }

    #[inline]
    fn lanes(&self, mark: impl Fn(u64) -> u64) -> Lanes {
        let mark = |at: usize| (mark(self.0[at]) & HIGH_BITS) >> (7 - at);
        Lanes((0..TAG_WORDS).fold(0, |lanes, at| lanes | mark(at)))
    }
}

/// A set of lanes: bit `w` of byte `b` stands for byte `b` of word `w`.
struct Lanes(u64);

impl Iterator for Lanes {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let bit = self.0.trailing_zeros() as usize;
        self.0 &= self.0.checked_sub(1)?;
        Some(bit / 8 * TAG_WORDS + bit % 8)
    }
}

/// Elements with their tags. The tags are stored inline in the table, and the elements behind a
/// pointer. So a search reads the tags, and then usually only the matching element.
#[derive(Clone, Debug)]
pub struct Bucket<T> {
    tags: Tags,
    elements: Arc<[Option<T>]>,
}

impl<T> Bucket<T> {
    /// A bucket with these elements, each given with its hash.
    pub fn new(hashed: Vec<(u64, T)>) -> Bucket<T> {
        let mut tags = Tags::default();
        let room = hashed.len().next_multiple_of(GROWTH_STEP);
        let mut hashed = hashed.into_iter();
        let mut next = |lane| {
            let (hash, element) = hashed.next()?;
            if lane < LANES {
                tags.set(lane, Tags::of(hash));
            }
            Some(element)
        };
        let elements = (0..room).map(&mut next).collect();
        Bucket { tags, elements }
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.elements.iter().flatten()
    }

    /// Returns the first element from this slot on, with its slot.
    pub fn next_from(&self, slot: usize) -> Option<(usize, &T)> {
        (slot..self.elements.len()).find_map(|at| Some((at, self.get(at)?)))
    }

    /// Returns the slot index of the element with this hash that `is_match` accepts.
    #[inline]
    pub fn position(&self, hash: u64, mut is_match: impl FnMut(&T) -> bool) -> Option<usize> {
        for lane in self.tags.lanes_with(Tags::of(hash)) {
            if let Some(Some(element)) = self.elements.get(lane)
                && is_match(element)
            {
                return Some(lane);
            }
        }
        let without_tag = self.elements.get(LANES..)?;
        let place =
            without_tag.iter().position(|place| place.as_ref().is_some_and(&mut is_match))?;
        Some(LANES + place)
    }

    #[inline]
    pub fn get(&self, at: usize) -> Option<&T> {
        self.elements.get(at)?.as_ref()
    }

    /// Returns the slot that probably holds the element with this hash, without reading the slot.
    #[inline]
    pub fn likely_slot(&self, hash: u64) -> &Option<T> {
        let lane = self.tags.lanes_with(Tags::of(hash)).next();
        lane.and_then(|lane| self.elements.get(lane)).unwrap_or(&None)
    }

    /// Prefetches the bucket by reading from both cache lines that it may span.
    #[inline]
    pub fn prefetch_tags(&self) -> u64 {
        self.tags.0[TAG_WORDS - 1] ^ self.elements.as_ptr().addr() as u64
    }

    /// Number of buckets that share the elements. A change reads it to decide whether to copy them.
    #[inline]
    pub fn share_count(&self) -> usize {
        Arc::strong_count(&self.elements)
    }

    /// Returns the index of the first empty slot, which may be one past the end.
    fn free(&self) -> usize {
        if let Some(lane) = self.tags.free().next() {
            return lane;
        }
        let without_tag = self.elements.get(LANES..).unwrap_or_default();
        LANES + without_tag.iter().position(Option::is_none).unwrap_or(without_tag.len())
    }
}

impl<T: Clone> Bucket<T> {
    #[inline]
    pub fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        Arc::make_mut(&mut self.elements).get_mut(at)?.as_mut()
    }

    /// Adds an element, which must not be in the bucket yet.
    pub fn insert(&mut self, hash: u64, element: T) -> &mut T {
        let at = self.free();
        if at >= self.elements.len() {
            let mut old = self.take().into_iter();
            self.elements =
                (0..(at + 1).next_multiple_of(GROWTH_STEP)).map(|_| old.next()?).collect();
        }
        if at < LANES {
            self.tags.set(at, Tags::of(hash));
        }
        Arc::make_mut(&mut self.elements)[at].insert(element)
    }

    pub fn remove(&mut self, at: usize) -> Option<T> {
        let element = Arc::make_mut(&mut self.elements).get_mut(at)?.take();
        if at < LANES {
            self.tags.set(at, 0);
        }
        element
    }

    /// Returns whether at least half of the slots are unused, so that the bucket should shrink.
    pub fn is_sparse(&self) -> bool {
        self.elements.len() > 2 * GROWTH_STEP && self.iter().count() * 2 <= self.elements.len()
    }

    /// Removes and returns all elements; copies them if they are shared.
    pub fn take_all(&mut self) -> Vec<T> {
        self.tags = Tags::default();
        self.take().into_iter().flatten().collect()
    }

    /// Removes and returns all elements, each with its hash.
    pub fn take_hashed(&mut self, hash: impl Fn(&T) -> u64) -> impl Iterator<Item = (u64, T)> {
        self.take_all().into_iter().map(move |element| (hash(&element), element))
    }

    fn take(&mut self) -> Vec<Option<T>> {
        let mut elements = std::mem::take(&mut self.elements);
        match Arc::get_mut(&mut elements) {
            Some(own) => own.iter_mut().map(Option::take).collect(),
            None => elements.to_vec(),
        }
    }
}

impl<T: Defragment> Defragment for Bucket<T> {
    fn defragment(&mut self, pass: &mut Pass) {
        let moved = |old: &mut [Option<T>]| Arc::from_iter(old.iter_mut().map(Option::take));
        if let Some(own) = pass.relocate_arc(&mut self.elements, moved) {
            pass.each(own.len(), |pass, at| own[at].defragment(pass));
        }
    }
}
