//! A leaf of the tree: a few elements in one allocation, each with a tag.

use std::cmp::Ordering;
use std::ops::Range;

use super::Element;

/// Maximum number of elements.
const SLOTS: usize = 32;
/// Maximum size of several elements, in bytes. A larger one is alone, so no neighbour's change moves it.
const BYTES: usize = 4 << 10;
/// Number of slots in a cache line. Unlike a binary search, a look at each line lets the processor fetch
/// them all at once.
const STRIDE: usize = 4;

#[derive(Clone, Debug, Default)]
pub struct Leaf {
    slots: Vec<Slot>,
    bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    tag: u64,
    start: u32,
    member_length: u32,
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    pub fn tag(&self, at: usize) -> u64 {
        self.slots[at].tag
    }

    pub fn get(&self, at: usize) -> Element<'_> {
        let bytes = &self.bytes[self.start(at)..self.start(at + 1)];
        let (member, value) = bytes.split_at(self.slots[at].member_length as usize);
        Element { member, value }
    }

    fn start(&self, at: usize) -> usize {
        self.slots.get(at).map_or(self.bytes.len(), |slot| slot.start as usize)
    }

    /// Counts the elements with a lower tag, if all are in that order.
    pub fn count_below(&self, tag: u64) -> usize {
        let strides = self.slots.chunks_exact(STRIDE).filter(|slots| slots[STRIDE - 1].tag < tag);
        let at = STRIDE * strides.count();
        at + self.slots[at..].iter().take(STRIDE).filter(|slot| slot.tag < tag).count()
    }

    /// Reads from each cache line of the slots.
    pub fn touch_slots(&self) -> u64 {
        self.slots.iter().step_by(STRIDE).fold(0, |all, slot| all ^ slot.tag)
    }

    /// Reads both ends of the element at a place, if there is one.
    pub fn touch(&self, at: usize) -> [Option<u8>; 2] {
        [self.start(at), self.start(at + 1).saturating_sub(1)].map(|at| self.bytes.get(at).copied())
    }

    /// Returns the place of this tag and member, if all are in that order, and their value if they are there.
    pub fn search(&self, tag: u64, member: &[u8]) -> (usize, Option<&[u8]>) {
        let mut at = self.count_below(tag);
        while at < self.len() && self.tag(at) == tag {
            let found = self.get(at);
            match found.member.cmp(member) {
                Ordering::Less => at += 1,
                Ordering::Equal => return (at, Some(found.value)),
                Ordering::Greater => break,
            }
        }
        (at, None)
    }

    /// Inserts an element. Returns the leaves that must follow this one, if it had no room.
    pub fn insert(&mut self, at: usize, tag: u64, element: Element) -> Vec<Leaf> {
        let length = self.len();
        if length == 0 || (length < SLOTS && self.bytes.len() + element.size() <= BYTES) {
            self.place(at, tag, element);
            return Vec::new();
        }
        // What grows at an end leaves full leaves behind.
        let cut = if at == 0 || at == length { at } else { length / 2 };
        let mut right = self.split_off(cut);
        if at == 0 || at < cut {
            self.insert(at, tag, element).into_iter().chain([right]).collect()
        } else {
            let more = right.insert(at - cut, tag, element);
            [right].into_iter().chain(more).collect()
        }
    }

    fn place(&mut self, at: usize, tag: u64, element: Element) {
        let (start, size) = (self.start(at), element.size());
        let end = self.bytes.len();
        self.bytes.resize(end + size, 0);
        self.bytes.copy_within(start..end, start + size);
        let (member, value) = self.bytes[start..start + size].split_at_mut(element.member.len());
        member.copy_from_slice(element.member);
        value.copy_from_slice(element.value);
        self.slots[at..].iter_mut().for_each(|slot| slot.start += size as u32);
        let member_length = element.member.len() as u32;
        self.slots.insert(at, Slot { tag, start: start as u32, member_length });
    }

    /// Replaces a value by one of the same length.
    pub fn overwrite(&mut self, at: usize, value: &[u8]) {
        let end = self.start(at + 1);
        self.bytes[end - value.len()..end].copy_from_slice(value);
    }

    pub fn remove(&mut self, places: Range<usize>) {
        let size = self.bytes.drain(self.start(places.start)..self.start(places.end)).len();
        self.slots[places.end..].iter_mut().for_each(|slot| slot.start -= size as u32);
        self.slots.drain(places);
    }

    fn split_off(&mut self, at: usize) -> Leaf {
        if at == 0 {
            return std::mem::take(self);
        }
        let start = self.start(at);
        // Room for as much as this leaf has, which the new one will mostly need.
        let mut slots = Vec::with_capacity(self.len());
        let mut bytes = Vec::with_capacity(self.bytes.len().min(BYTES));
        let moved = |slot: Slot| Slot { start: slot.start - start as u32, ..slot };
        slots.extend(self.slots.drain(at..).map(moved));
        bytes.extend_from_slice(&self.bytes[start..]);
        self.bytes.truncate(start);
        Leaf { slots, bytes }
    }

    /// Returns whether one leaf could hold both and still have room.
    pub fn fits_with(&self, other: &Leaf) -> bool {
        self.len() + other.len() <= SLOTS * 3 / 4
            && self.bytes.len() + other.bytes.len() <= BYTES * 3 / 4
    }

    pub fn append(&mut self, other: &Leaf) {
        (0..other.len()).for_each(|at| self.place(self.len(), other.tag(at), other.get(at)));
    }
}
