//! A leaf of the tree: a few elements, each with a tag.

use std::cmp::Ordering;
use std::ops::Range;

use machine::defrag::{Defragment, Pass};

use crate::memory::element::Element;
use crate::memory::thin_bytes::ThinBytes;

/// The number of elements that each of the two passes of [`count_leading`] compares.
const SEARCH_STRIDE: usize = 6;
/// Maximum number of a leaf's elements, and of a branch's children.
pub const WIDTH: usize = SEARCH_STRIDE * SEARCH_STRIDE;
/// Maximum total size of a leaf's elements, in bytes. A larger element gets a leaf of its own, so
/// that changes to its neighbours never move it.
const MAX_BYTES: usize = 4 << 10;
/// Maximum number of elements after a merge. It leaves just enough room that the next change does
/// not split the leaf again, because unused slots still take memory.
pub const MAX_MERGED_WIDTH: usize = WIDTH - 4;
/// Size of a cache line, in bytes.
const CACHE_LINE: usize = 64;

#[derive(Clone, Debug)]
pub struct Leaf {
    len: usize,
    bytes: Vec<u8>,
    /// The members that have their own allocation, by index. They take no space in `bytes`.
    shared: Option<Box<[Option<ThinBytes>; WIDTH]>>,
    /// Stored inline, because a pointer would cost one more cache miss.
    slots: [Slot; WIDTH],
}

#[derive(Clone, Copy, Debug, Default)]
#[repr(C, packed(4))]
struct Slot {
    tag: u64,
    /// At most [`MAX_BYTES`].
    start: u16,
    member_length: u16,
}

/// An element that is about to be inserted into a leaf.
#[derive(Clone)]
pub struct Item<'a> {
    /// The element. Its member is empty if that is in `shared`.
    inline: Element<'a>,
    shared: Option<ThinBytes>,
}

impl<'a> Item<'a> {
    /// An element whose member is stored once for all clones, if it is longer than `inline` bytes.
    #[inline]
    pub fn sharing(element: Element<'a>, inline: u16) -> Item<'a> {
        let shared = (element.member.len() > inline.into()).then(|| ThinBytes::new(element.member));
        let member = if shared.is_some() { &element.member[..0] } else { element.member };
        Item { inline: Element { member, ..element }, shared }
    }

    pub fn member(&self) -> &[u8] {
        self.shared.as_deref().unwrap_or(self.inline.member)
    }
}

impl<'a> From<Element<'a>> for Item<'a> {
    #[inline]
    fn from(element: Element<'a>) -> Item<'a> {
        Item::sharing(element, u16::MAX)
    }
}

/// Like `partition_point`, for up to [`WIDTH`] items. It needs two rounds of memory accesses, where
/// a binary search needs six.
#[inline]
pub fn count_leading<T>(items: &[T], leads: impl Fn(&T) -> bool) -> usize {
    let Some(last) = items.len().checked_sub(1) else { return 0 };
    let leads = |at: usize| usize::from(leads(&items[at.min(last)]));
    let first = SEARCH_STRIDE
        * (1..SEARCH_STRIDE).map(|round| leads(SEARCH_STRIDE * round - 1)).sum::<usize>();
    (first + (0..SEARCH_STRIDE).map(|at| leads(first + at)).sum::<usize>()).min(items.len())
}

impl Default for Leaf {
    fn default() -> Leaf {
        Leaf { len: 0, bytes: Vec::new(), shared: None, slots: [Slot::default(); WIDTH] }
    }
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.len
    }

    /// Size of the elements without shared members, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    pub fn tag(&self, at: usize) -> u64 {
        self.slots[at].tag
    }

    #[inline(always)]
    pub fn get(&self, at: usize) -> Element<'_> {
        let Slot { start, member_length, .. } = self.slots[at];
        let bytes = &self.bytes[start as usize..self.start(at + 1)];
        let (member, value) = bytes.split_at(member_length as usize);
        let shared = self.shared.as_ref().and_then(|shared| shared[at].as_deref());
        Element { member: shared.unwrap_or(member), value }
    }

    fn start(&self, at: usize) -> usize {
        if at < self.len { self.slots[at].start as usize } else { self.bytes.len() }
    }

    /// Counts the elements with a lower tag. The leaf must be sorted by tag.
    pub fn count_below(&self, tag: u64) -> usize {
        count_leading(&self.slots[..self.len], |slot| slot.tag < tag)
    }

    /// Prefetches the slots by reading from each of their cache lines.
    pub fn prefetch_slots(&self) -> u64 {
        let slots = self.slots.iter().step_by(CACHE_LINE / size_of::<Slot>());
        slots.fold(self.len as u64, |all, slot| all ^ slot.tag)
    }

    /// Prefetches the element at an index, and the following ones if they will be moved.
    #[inline]
    pub fn prefetch_element(&self, at: usize, will_move: bool) -> u8 {
        let bytes = &self.bytes[self.start(at)..self.start(if will_move { WIDTH } else { at + 1 })];
        let lines = if will_move { 8 } else { 1 };
        let touched = (0..lines).map(|line| line * CACHE_LINE).chain([bytes.len().wrapping_sub(1)]);
        touched.fold(0, |all, at| all ^ bytes.get(at).unwrap_or(&0))
    }

    /// Returns the index where this tag and member are or belong, and the value if they are
    /// present. The leaf must be sorted by tag and member.
    pub fn search(&self, tag: u64, member: &[u8]) -> (usize, Option<&[u8]>) {
        let mut at = self.count_below(tag);
        // Many keys of a stream have the same tag, so skip through them in strides.
        while at + SEARCH_STRIDE < self.len
            && self.tag(at + SEARCH_STRIDE) == tag
            && self.get(at + SEARCH_STRIDE).member <= member
        {
            at += SEARCH_STRIDE;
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
    pub fn insert(&mut self, at: usize, tag: u64, item: &Item) -> Vec<Leaf> {
        let length = self.len;
        if self.has_room_for(item) {
            self.insert_in_place(at, tag, item);
            return Vec::new();
        }
        // Split at the edge when inserting there, so that sequential inserts leave full leaves.
        let cut = if at == 0 || at == length { at } else { length / 2 };
        let mut right = self.split_off(cut);
        if at == 0 || at < cut {
            self.insert(at, tag, item).into_iter().chain([right]).collect()
        } else {
            let more = right.insert(at - cut, tag, item);
            [right].into_iter().chain(more).collect()
        }
    }

    #[inline]
    pub fn has_room_for(&self, item: &Item) -> bool {
        self.len == 0 || (self.len < WIDTH && self.bytes.len() + item.inline.size() <= MAX_BYTES)
    }

    /// Appends a member of a list, for which there must be room. The buffer grows freely, so the
    /// elements must enter a tree through [`take_fitted`](Leaf::take_fitted).
    #[inline]
    pub fn push(&mut self, Item { inline, shared }: &Item) {
        let (start, member_length) = (self.bytes.len() as u16, inline.member.len() as u16);
        self.slots[self.len] = Slot { tag: 0, start, member_length };
        self.bytes.extend_from_slice(inline.member);
        self.share(self.len, shared);
        self.len += 1;
    }

    /// Moves the elements to a leaf without spare room, and keeps the buffer for further ones.
    pub fn take_fitted(&mut self) -> Leaf {
        let (len, shared) = (std::mem::take(&mut self.len), self.shared.take());
        let bytes = self.bytes.clone();
        self.bytes.clear();
        Leaf { len, bytes, shared, slots: self.slots }
    }

    fn insert_in_place(&mut self, at: usize, tag: u64, Item { inline, shared }: &Item) {
        let (start, size, end) = (self.start(at), inline.size(), self.bytes.len());
        if end + size > self.bytes.capacity() {
            self.bytes.reserve_exact(size + spare_capacity(end + size));
        }
        self.bytes.resize(end + size, 0);
        self.bytes.copy_within(start..end, start + size);
        let (member, value) = self.bytes[start..start + size].split_at_mut(inline.member.len());
        member.copy_from_slice(inline.member);
        value.copy_from_slice(inline.value);
        let mut moving = Slot { tag, start: start as u16, member_length: member.len() as u16 };
        self.len += 1;
        for slot in &mut self.slots[at..self.len] {
            moving = std::mem::replace(slot, moving);
            moving.start = moving.start.wrapping_add(size as u16); // the last one was unused
        }
        if let Some(all) = &mut self.shared {
            all[at..self.len].rotate_right(1);
        }
        self.share(at, shared);
    }

    #[inline]
    fn share(&mut self, at: usize, member: &Option<ThinBytes>) {
        if member.is_some() {
            let all = self.shared.get_or_insert_with(|| Box::new([const { None }; WIDTH]));
            all[at].clone_from(member);
        }
    }

    /// Replaces the value of the element at an index. Returns new leaves as
    /// [`insert`](Leaf::insert) does.
    pub fn replace(&mut self, at: usize, item: &Item) -> Vec<Leaf> {
        let (tag, end, value) = (self.tag(at), self.start(at + 1), item.inline.value);
        if end - self.start(at) == item.inline.size() {
            self.bytes[end - value.len()..end].copy_from_slice(value);
            self.share(at, &item.shared);
            return Vec::new();
        }
        self.close_gap(at..at + 1);
        let mut more = self.insert(at, tag, item);
        more.iter_mut().chain([self]).for_each(Leaf::shrink);
        more
    }

    pub fn remove(&mut self, places: Range<usize>) {
        self.close_gap(places);
        self.shrink();
    }

    fn close_gap(&mut self, places: Range<usize>) {
        let size = self.bytes.drain(self.start(places.start)..self.start(places.end)).len();
        for from in places.end..self.len {
            let slot = self.slots[from];
            self.slots[from - places.len()] = Slot { start: slot.start - size as u16, ..slot };
        }
        self.shared.take_if(|all| {
            all[places.clone()].fill(None);
            all[places.start..self.len].rotate_left(places.len());
            all.iter().all(Option::is_none)
        });
        self.len -= places.len();
    }

    /// Releases unused capacity, because the memory limit counts only the content. It copies the
    /// buffer, since the allocator would keep a block that is still half used.
    fn shrink(&mut self) {
        if self.bytes.capacity() > self.bytes.len() + spare_capacity(self.bytes.len()) * 3 / 2 {
            self.bytes = self.bytes.clone();
        }
    }

    fn split_off(&mut self, at: usize) -> Leaf {
        if at == 0 {
            return std::mem::take(self);
        }
        let mut right = Leaf::default();
        right.append(self, at);
        self.remove(at..self.len);
        right
    }

    /// Returns whether the bytes of both would leave room in one leaf.
    pub fn fits_with(&self, other: &Leaf) -> bool {
        self.bytes.len() + other.bytes.len() <= MAX_BYTES * 7 / 8
    }

    /// Appends the elements of another leaf, starting at the index `first`.
    pub fn append(&mut self, other: &Leaf, first: usize) {
        let (from, to) = (other.start(first), self.bytes.len());
        self.bytes.reserve_exact(other.bytes.len() - from);
        self.bytes.extend_from_slice(&other.bytes[from..]);
        for (at, slot) in other.slots[..other.len].iter().enumerate().skip(first) {
            self.slots[self.len] = Slot { start: slot.start - from as u16 + to as u16, ..*slot };
            self.share(self.len, other.shared.as_ref().map_or(&None, |all| &all[at]));
            self.len += 1;
        }
    }
}

/// Returns the spare capacity for a leaf that holds `bytes` bytes.
fn spare_capacity(bytes: usize) -> usize {
    (bytes / 8).max(48).min(MAX_BYTES.saturating_sub(bytes))
}

impl Defragment for Leaf {
    fn defragment(&mut self, pass: &mut Pass) {
        pass.relocate_vec(&mut self.bytes);
        if let Some(shared) = &mut self.shared {
            pass.relocate(shared, |old| old.clone());
            shared.iter_mut().for_each(|member| member.defragment(pass));
        }
    }
}
