//! The form of a small collection: its key and all elements in one allocation. Each member and each
//! value has its length before it. Snapshots encode elements in the same way.

use std::ops::Range;

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::large::cursor;
use crate::memory::element::{Element, Kind, set_order};
use crate::memory::thin_bytes::ThinBytes;

/// Maximum number of elements. The representation decides the order of elements, so changing this
/// or [`MAX_BYTES`] needs a new level.
pub const MAX_ELEMENTS: usize = 128;
/// Maximum size of the encoded elements, in bytes.
pub const MAX_BYTES: usize = 8 << 10;

/// Size of what comes before the key: the kind, the number of elements, and four bytes of the key's
/// length. As fields they would make every key of the store larger.
const HEADER: usize = 6;
/// A flag in the kind byte: the collection was large before, and keeps the order of a large one.
const WAS_LARGE: u8 = 0x80;

#[derive(Clone, Debug)]
pub struct Packed {
    bytes: ThinBytes,
}

impl Packed {
    /// A collection of `len` encoded elements.
    pub fn new(kind: Kind, was_large: bool, key: &[u8], len: u8, encoded: &[u8]) -> Packed {
        let kind = kind as u8 | if was_large { WAS_LARGE } else { 0 };
        let key_length = (key.len() as u32).to_le_bytes();
        Packed { bytes: ThinBytes::new(&[&[kind, len][..], &key_length, key, encoded].concat()) }
    }

    pub fn renamed(&self, key: &[u8]) -> Packed {
        Packed::new(self.kind(), self.was_large(), key, self.len() as u8, self.encoded())
    }

    pub fn bytes(&self) -> &ThinBytes {
        &self.bytes
    }

    pub fn kind(&self) -> Kind {
        Kind::of_number(self.bytes[0] & !WAS_LARGE).expect("written by `new`")
    }

    pub fn was_large(&self) -> bool {
        self.bytes[0] & WAS_LARGE != 0
    }

    pub fn len(&self) -> usize {
        self.bytes[1].into()
    }

    pub fn key(&self) -> &[u8] {
        let length = u32::from_le_bytes([2, 3, 4, 5].map(|at| self.bytes[at]));
        &self.bytes[HEADER..][..length as usize]
    }

    pub fn encoded(&self) -> &[u8] {
        &self.bytes[HEADER + self.key().len()..]
    }

    pub fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        let mut rest = self.encoded();
        std::iter::from_fn(move || Element::take(&mut rest))
    }

    pub fn place_of(&self, member: &[u8]) -> Option<usize> {
        self.iter().position(|element| element.member == member)
    }

    /// Replaces a range of elements by `new`, or removes it. Returns false and changes nothing if
    /// the result would be too large.
    pub fn splice(&mut self, places: Range<usize>, new: Option<Element>) -> bool {
        let mut rest = self.encoded();
        let [start, end] = [places.start, places.len()].map(|count| {
            (0..count).for_each(|_| _ = Element::take(&mut rest));
            self.bytes.len() - rest.len()
        });
        let len = self.len() - places.len() + usize::from(new.is_some());
        let size = self.bytes.len() - (end - start) + new.map_or(0, Element::encoded_size);
        let has_room =
            new.is_none() || (len <= MAX_ELEMENTS && size - HEADER - self.key().len() <= MAX_BYTES);
        if has_room {
            let mut bytes = Vec::with_capacity(size);
            bytes.extend_from_slice(&self.bytes[..start]);
            new.into_iter().for_each(|element| element.encode(&mut bytes));
            bytes.extend_from_slice(&self.bytes[end..]);
            bytes[1] = len as u8;
            self.bytes = ThinBytes::new(&bytes);
        }
        has_room
    }

    /// Adds a member or replaces its value. Returns whether it is new, or `None` if there is no
    /// room.
    pub fn put(&mut self, new: Element) -> Option<bool> {
        let old = self.place_of(new.member);
        let places = match (self.kind(), old) {
            (Kind::SortedSet, _) => {
                old.into_iter().for_each(|at| _ = self.splice(at..at + 1, None));
                let is_before =
                    |each: &Element| (each.score(), each.member) < (new.score(), new.member);
                let at = self.iter().take_while(is_before).count();
                at..at
            }
            (Kind::Set, Some(_)) => return Some(false),
            (Kind::Hash | Kind::Set, None) if self.was_large() => {
                let order = (cursor(new.member), new.member);
                let at = self
                    .iter()
                    .take_while(|each| (cursor(each.member), each.member) < order)
                    .count();
                at..at
            }
            (Kind::Set, None) => {
                let order = set_order(new.member);
                let at = self.iter().take_while(|each| set_order(each.member) < order).count();
                at..at
            }
            (Kind::Hash | Kind::List, _) => old.map_or(self.len()..self.len(), |at| at..at + 1),
        };
        self.splice(places, Some(new)).then_some(old.is_none())
    }
}

impl Defragment for Packed {
    fn defragment(&mut self, pass: &mut Pass) {
        self.bytes.defragment(pass);
    }
}
