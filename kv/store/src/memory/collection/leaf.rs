//! A leaf of the tree: a few elements, each with a tag.

use std::cmp::Ordering;
use std::ops::Range;

use crate::memory::element::Element;

/// Number of elements that one round of [`count_leading`] looks at.
const ROUND: usize = 6;
/// Maximum number of a leaf's elements, and of a branch's children.
pub const WIDTH: usize = ROUND * ROUND;
/// Maximum size of several elements, in bytes. A larger one is alone, so no neighbour's change
/// moves it.
const BYTES: usize = 4 << 10;
/// Size of a cache line, in bytes.
const LINE: usize = 64;

#[derive(Clone, Debug)]
pub struct Leaf {
    len: usize,
    bytes: Vec<u8>,
    /// Not behind a pointer, which would be one more wait for memory.
    slots: [Slot; WIDTH],
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    tag: u64,
    start: u32,
    member_length: u32,
}

/// Like `partition_point`, for up to [`WIDTH`] items. It waits for memory in two rounds, and not in
/// six.
#[inline]
pub fn count_leading<T>(items: &[T], leads: impl Fn(&T) -> bool) -> usize {
    let Some(last) = items.len().checked_sub(1) else { return 0 };
    let leads = |at: usize| usize::from(leads(&items[at.min(last)]));
    let first = ROUND * (1..ROUND).map(|round| leads(ROUND * round - 1)).sum::<usize>();
    (first + (0..ROUND).map(|at| leads(first + at)).sum::<usize>()).min(items.len())
}

impl Default for Leaf {
    fn default() -> Leaf {
        Leaf { len: 0, bytes: Vec::new(), slots: [Slot::default(); WIDTH] }
    }
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn tag(&self, at: usize) -> u64 {
        self.slots[at].tag
    }

    #[inline(always)]
    pub fn get(&self, at: usize) -> Element<'_> {
        let Slot { start, member_length, .. } = self.slots[at];
        let bytes = &self.bytes[start as usize..self.start(at + 1)];
        let (member, value) = bytes.split_at(member_length as usize);
        Element { member, value }
    }

    fn start(&self, at: usize) -> usize {
        if at < self.len { self.slots[at].start as usize } else { self.bytes.len() }
    }

    /// Counts the elements with a lower tag, if all are in that order.
    pub fn count_below(&self, tag: u64) -> usize {
        count_leading(&self.slots[..self.len], |slot| slot.tag < tag)
    }

    /// Reads from each cache line of the slots.
    pub fn touch_slots(&self) -> u64 {
        let slots = self.slots.iter().step_by(LINE / size_of::<Slot>());
        slots.fold(self.len as u64, |all, slot| all ^ slot.tag)
    }

    /// Reads from the element at a place, and from the next ones if they will move.
    #[inline]
    pub fn touch(&self, at: usize, will_move: bool) -> u8 {
        let bytes = &self.bytes[self.start(at)..self.start(if will_move { WIDTH } else { at + 1 })];
        let lines = if will_move { 8 } else { 1 };
        let touched = (0..lines).map(|line| line * LINE).chain([bytes.len().wrapping_sub(1)]);
        touched.fold(0, |all, at| all ^ bytes.get(at).unwrap_or(&0))
    }

    /// Returns the place of this tag and member, if all are in that order, and their value if they
    /// are there.
    pub fn search(&self, tag: u64, member: &[u8]) -> (usize, Option<&[u8]>) {
        let mut at = self.count_below(tag);
        // The keys of a stream share their tags.
        while at + ROUND < self.len
            && self.tag(at + ROUND) == tag
            && self.get(at + ROUND).member <= member
        {
            at += ROUND;
        }
        while at < self.len && self.tag(at) == tag {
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
        let length = self.len;
        if length == 0 || (length < WIDTH && self.bytes.len() + element.size() <= BYTES) {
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
        if end + size > self.bytes.capacity() {
            let for_free_slots = (end + size) / (self.len + 1) * (WIDTH - self.len);
            let more = end.min(for_free_slots).min(BYTES.saturating_sub(end));
            self.bytes.reserve_exact(size.max(more));
        }
        self.bytes.resize(end + size, 0);
        self.bytes.copy_within(start..end, start + size);
        let (member, value) = self.bytes[start..start + size].split_at_mut(element.member.len());
        member.copy_from_slice(element.member);
        value.copy_from_slice(element.value);
        let member_length = element.member.len() as u32;
        let mut moving = Slot { tag, start: start as u32, member_length };
        self.len += 1;
        for slot in &mut self.slots[at..self.len] {
            moving = std::mem::replace(slot, moving);
            moving.start = moving.start.wrapping_add(size as u32); // the last one was unused
        }
    }

    /// Gives the element at a place another value. Returns leaves as [`insert`](Leaf::insert) does.
    pub fn replace(&mut self, at: usize, element: Element) -> Vec<Leaf> {
        let (tag, end) = (self.tag(at), self.start(at + 1));
        if end - self.start(at) == element.size() {
            self.bytes[end - element.value.len()..end].copy_from_slice(element.value);
            return Vec::new();
        }
        self.remove(at..at + 1);
        self.insert(at, tag, element)
    }

    pub fn remove(&mut self, places: Range<usize>) {
        let size = self.bytes.drain(self.start(places.start)..self.start(places.end)).len();
        for from in places.end..self.len {
            let slot = self.slots[from];
            self.slots[from - places.len()] = Slot { start: slot.start - size as u32, ..slot };
        }
        self.len -= places.len();
        // The memory limit goes by the content, so a leaf must not keep the room of a long element.
        if self.bytes.capacity() > 2 * BYTES {
            self.bytes.shrink_to(BYTES);
        }
    }

    fn split_off(&mut self, at: usize) -> Leaf {
        if at == 0 {
            return std::mem::take(self);
        }
        // Room for as much as this leaf has, which the new one will mostly need.
        let bytes = Vec::with_capacity(self.bytes.len().min(BYTES));
        let mut right = Leaf { bytes, ..Leaf::default() };
        right.append(self, at);
        self.remove(at..self.len);
        right
    }

    /// Returns whether one leaf could hold both and still have room.
    pub fn fits_with(&self, other: &Leaf) -> bool {
        self.len + other.len <= WIDTH * 3 / 4
            && self.bytes.len() + other.bytes.len() <= BYTES * 3 / 4
    }

    /// Appends the elements of another leaf from a place on.
    pub fn append(&mut self, other: &Leaf, first: usize) {
        let (from, to) = (other.start(first), self.bytes.len());
        self.bytes.extend_from_slice(&other.bytes[from..]);
        for slot in &other.slots[first..other.len] {
            self.slots[self.len] = Slot { start: slot.start - from as u32 + to as u32, ..*slot };
            self.len += 1;
        }
    }
}
