//! The form of a large collection: one tree, or two for a sorted set.

use std::cmp::Reverse;
use std::ops::Range;

use machine::defrag::{Defragment, Pass};
use machine::disposal::dispose;

use crate::memory::collection::leaf::Item;
use crate::memory::collection::tree::Tree;
use crate::memory::element::{Element, Kind};
use crate::memory::hasher;

/// The number of members that are sorted and removed in one batch.
const REMOVAL_BATCH: usize = 1 << 18;

/// Maximum size of a member that is stored separately in both trees of a sorted set, in bytes.
/// Longer members are shared.
pub const MAX_DUPLICATED_MEMBER: u16 = 64;

#[derive(Clone, Debug)]
pub struct Large {
    pub kind: Kind,
    pub key: Box<[u8]>,
    /// Size of the encoded elements, in bytes.
    pub size: usize,
    /// The elements of a hash, a set or a sorted set, tagged and ordered by [`cursor`].
    pub by_cursor: Tree,
    /// The elements of a list, or those of a sorted set, tagged and ordered by [`score_tag`].
    in_order: Tree,
}

/// Returns the scan cursor of a member. The hash needs no secret seed, because colliding members do
/// not make the tree deeper.
pub fn cursor(member: &[u8]) -> u64 {
    hasher::hash_key(member) >> hasher::DROPPED_BITS
}

/// Returns a number that rises with the score, the same for both zeros.
pub fn score_tag(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if score < 0.0 { !bits } else { bits | 1 << 63 }
}

impl Drop for Large {
    fn drop(&mut self) {
        if self.reply_order().is_expensive_to_free(self.size) {
            dispose([&mut self.by_cursor, &mut self.in_order].map(std::mem::take), self.size);
        }
    }
}

impl Large {
    pub fn new(kind: Kind, key: &[u8]) -> Large {
        let empty = Tree::default();
        Large { kind, key: key.into(), size: 0, by_cursor: empty.clone(), in_order: empty }
    }

    /// Creates a list of elements that have this size when they are encoded.
    pub fn list(key: &[u8], in_order: Tree, size: usize) -> Large {
        Large { kind: Kind::List, key: key.into(), size, by_cursor: Tree::default(), in_order }
    }

    /// Returns a copy for another key that shares no node.
    pub fn copied(&self, key: &[u8]) -> Large {
        let (by_cursor, in_order) = (self.by_cursor.copied(), self.in_order.copied());
        Large { kind: self.kind, key: key.into(), size: self.size, by_cursor, in_order }
    }

    /// Returns the tree that has the elements in the order of replies.
    pub fn reply_order(&self) -> &Tree {
        match self.kind {
            Kind::Hash | Kind::Set => &self.by_cursor,
            Kind::List | Kind::SortedSet => &self.in_order,
        }
    }

    pub fn value(&self, member: &[u8]) -> Option<&[u8]> {
        self.by_cursor.search(cursor(member), member).1
    }

    pub fn place_of(&self, member: &[u8]) -> Option<usize> {
        let (at, value) = self.by_cursor.search(cursor(member), member);
        let score = Element { member, value: value? }.score();
        let is_sorted = self.kind == Kind::SortedSet;
        Some(if is_sorted { self.in_order.search(score_tag(score), member).0 } else { at })
    }

    pub fn put(&mut self, new: Element) -> bool {
        let mut old = None;
        let inspect_old =
            |each: Element| old = Some((each.encoded_size(), score_tag(each.score())));
        let item = if self.kind == Kind::SortedSet {
            Item::sharing(new, MAX_DUPLICATED_MEMBER)
        } else {
            new.into()
        };
        self.by_cursor.put(cursor(new.member), item.clone(), inspect_old);
        self.size = self.size + new.encoded_size() - old.map_or(0, |(size, _)| size);
        if self.kind == Kind::SortedSet {
            if let Some((_, tag)) = old.filter(|(_, tag)| *tag != score_tag(new.score())) {
                self.in_order.delete(tag, new.member);
            }
            self.in_order.put(score_tag(new.score()), item, |_| ());
        }
        old.is_none()
    }

    /// Defragments a member that both trees share, by inserting it again.
    fn relocate_member(&mut self, at: usize, pass: &mut Pass) {
        let Element { member, value } = self.by_cursor.get(at);
        if member.len() > MAX_DUPLICATED_MEMBER.into()
            && pass.is_sparse(member)
            && self.by_cursor.owns(at)
        {
            let (member, value) = (member.to_vec(), value.to_vec());
            self.put(Element { member: &member, value: &value });
            pass.note_moved(self.by_cursor.get(at).member);
        }
    }

    pub fn insert(&mut self, at: usize, element: Element) {
        self.size += element.encoded_size();
        self.in_order.insert(at, 0, element);
    }

    pub fn discard_written(&mut self, count: usize) {
        match self.kind {
            Kind::Hash | Kind::Set => self.by_cursor.remove(0..count),
            Kind::List | Kind::SortedSet => {
                self.by_cursor = Tree::default();
                self.in_order.remove(0..count);
            }
        }
    }

    pub fn remove(&mut self, places: Range<usize>) {
        let (shown, len) = (self.reply_order(), self.reply_order().len());
        let size_of = |places| shown.elements(places).map(Element::encoded_size).sum::<usize>();
        // Visits the smaller part, so that trimming a long list to a few elements is cheap.
        self.size = if places.len() > len / 2 {
            size_of(0..places.start) + size_of(places.end..len)
        } else {
            self.size - size_of(places.clone())
        };
        match self.kind {
            Kind::Hash | Kind::Set => self.by_cursor.remove(places),
            Kind::List => self.in_order.remove(places),
            Kind::SortedSet => {
                // In the order of the other tree, each deletion finds its leaf in the cache.
                for first in places.clone().step_by(REMOVAL_BATCH) {
                    let some = self.in_order.elements(first..places.end.min(first + REMOVAL_BATCH));
                    let mut some = Vec::from_iter(some.map(|it| (cursor(it.member), it.member)));
                    some.sort_unstable_by_key(|(tag, _)| Reverse(*tag));
                    some.into_iter().for_each(|(tag, member)| self.by_cursor.delete(tag, member));
                }
                self.in_order.remove(places);
            }
        }
    }
}

impl Defragment for Large {
    fn defragment(&mut self, pass: &mut Pass) {
        self.key.defragment(pass);
        let members = if self.kind == Kind::SortedSet { self.by_cursor.len() } else { 0 };
        pass.each(2, |pass, part| match part {
            0 => pass.each(members, |pass, at| self.relocate_member(at, pass)),
            _ => pass.fields([&mut self.by_cursor, &mut self.in_order]),
        });
    }
}
