//! The elements of hashes, lists, sets and sorted sets, and their encoding.

use std::ops::Range;

use crate::protocol::arguments::{number_size, put_number, take_argument};
use crate::protocol::reply;

/// The type of a collection. Snapshots hold these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Fields with values.
    Hash = 0,
    /// A sequence of members, which may repeat.
    List = 1,
    /// Distinct members.
    Set = 2,
    /// Distinct members, ordered by their scores.
    SortedSet = 3,
}

impl Kind {
    /// Returns the kind whose discriminant is `number`.
    #[inline]
    pub fn of_number(number: u8) -> Option<Kind> {
        [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet].get(usize::from(number)).copied()
    }
}

/// A field with its value, a member with its score, or a member alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Element<'a> {
    /// The member of a list or set, or the field of a hash.
    pub member: &'a [u8],
    /// In a sorted set, the bytes of the score; in a list or a set, none.
    pub value: &'a [u8],
}

impl<'a> Element<'a> {
    /// Creates an element without a value, as lists and sets have them.
    pub fn without_value(member: &[u8]) -> Element<'_> {
        // An empty slice of `member` is used because `&[]` points to no mapped page, which slows
        // the masked loads of `memcmp`.
        Element { member, value: &member[..0] }
    }

    /// The score. Members of sets have the score 1.
    pub fn score(self) -> f64 {
        self.value.try_into().map_or(1.0, f64::from_le_bytes)
    }

    /// Returns the total length of the member and the value.
    pub fn size(self) -> usize {
        self.member.len() + self.value.len()
    }

    /// Appends the member and the value to `out`, each after its length.
    pub fn encode(self, out: &mut Vec<u8>) {
        for part in [self.member, self.value] {
            put_number(out, part.len());
            out.extend_from_slice(part);
        }
    }

    /// Decodes the element at the start of `rest`, and advances `rest` past it.
    pub fn take(rest: &mut &'a [u8]) -> Option<Element<'a>> {
        Some(Element { member: take_argument(rest)?, value: take_argument(rest)? })
    }

    /// Returns the number of bytes that [`encode`](Self::encode) appends.
    pub fn encoded_size(self) -> usize {
        number_size(self.member.len()) + number_size(self.value.len()) + self.size()
    }
}

/// Returns the sort key of a member in a small set. Integers are in ascending order, as in Redis.
pub fn set_order(member: &[u8]) -> (Option<i64>, &[u8]) {
    (reply::parse_decimal(member), member)
}

/// An end of a list or a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Front,
    Back,
}

impl End {
    /// Returns up to `count` indexes of the range, after skipping `skipped` from this end.
    pub fn subrange(self, places: Range<usize>, skipped: usize, count: usize) -> Range<usize> {
        let skipped = skipped.min(places.len());
        let count = count.min(places.len() - skipped);
        match self {
            End::Front => places.start + skipped..places.start + skipped + count,
            End::Back => places.end - skipped - count..places.end - skipped,
        }
    }
}
