//! A hash of which some fields have deadlines. Other hashes are plain collections, and pay nothing
//! for this.

use std::ops::Range;

use machine::defrag::{Defragment, Pass};

use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline, Moment, TimeBase};
use crate::memory::element::Element;
use crate::memory::hasher::hash;
use crate::memory::sorted_map::{SortedMap, decode_numbers};

/// The latest deadline that Redis takes for a field, in milliseconds since the UNIX epoch.
pub const LATEST: i64 = (1 << 46) - 1;
/// The latest deadline that is stored when importing from Valkey. It is below `i64::MAX`, so that a
/// range that ends there includes every deadline.
pub const LATEST_STORED: i64 = i64::MAX - 1;

/// The prefix of map keys that consist of a field. Their value is the deadline.
const BY_FIELD: u8 = 0;
/// The prefix of map keys that consist of a deadline and its field.
const BY_TIME: u8 = 1;

const TIME_PREFIX_SIZE: usize = 1 + size_of::<u64>();

const SCALES: [TimeBase; 2] = [TimeBase::Log, TimeBase::Wall];

/// A hash with its key. Fields that have expired stay in it until an entry removes them.
#[derive(Clone, Debug)]
pub struct ExpiringHash {
    pub fields: Collection,
    /// Indexes each deadline both by field and by time. One map holds both indexes, because even an
    /// empty map takes a leaf.
    pub map: SortedMap,
    /// The wrapping sum of the hashes of all fields with a deadline, each hashed with its deadline.
    pub quick_digest: u64,
}

fn by_field(field: &[u8]) -> Vec<u8> {
    [&[BY_FIELD], field].concat()
}

fn by_time(deadline: Deadline, field: &[u8]) -> Vec<u8> {
    [&[BY_TIME][..], &deadline.number().to_be_bytes(), field].concat()
}

fn decode(value: &[u8]) -> Option<Deadline> {
    Deadline::of_number(decode_numbers::<1>(value)[0])
}

impl ExpiringHash {
    pub fn of(fields: Collection) -> ExpiringHash {
        ExpiringHash { fields, map: SortedMap::default(), quick_digest: 0 }
    }

    pub fn count_deadlines(&self) -> usize {
        self.map.len() / 2
    }

    pub fn deadline(&self, field: &[u8]) -> Option<Deadline> {
        self.map.get(&by_field(field)).and_then(decode)
    }

    /// Iterates over the fields that have deadlines, ordered by name and starting at the index
    /// `from`.
    pub fn deadlines(&self, from: usize) -> impl Iterator<Item = (&[u8], Deadline)> {
        let all = self.map.elements(from..self.count_deadlines());
        all.filter_map(|each| Some((&each.member[1..], decode(each.value)?)))
    }

    /// Sets or removes the deadline of a field, which must exist.
    pub fn set_deadline(&mut self, field: &[u8], deadline: Option<Deadline>) {
        let old = match deadline {
            Some(new) => self.map.replace(&by_field(field), &new.number().to_le_bytes(), decode),
            None => self.map.take(&by_field(field), decode),
        };
        if let Some(old) = old.flatten() {
            self.map.delete(&by_time(old, field));
            self.quick_digest = self.quick_digest.wrapping_sub(hash(old.number(), field));
        }
        if let Some(new) = deadline {
            self.map.put(&by_time(new, field), &[]);
            self.quick_digest = self.quick_digest.wrapping_add(hash(new.number(), field));
        }
    }

    pub fn has_expired(&self, field: &[u8], now: Clock) -> bool {
        self.deadline(field).is_some_and(|deadline| deadline.is_over(now))
    }

    /// Sets the value of a field. Its deadline is kept unless that has passed. Returns whether the
    /// field is new.
    pub fn put(&mut self, new: Element, now: Clock) -> bool {
        if self.has_expired(new.member, now) {
            self.delete(new.member);
        }
        self.fields.put(new)
    }

    pub fn delete(&mut self, field: &[u8]) {
        self.set_deadline(field, None);
        self.fields.delete(field);
    }

    /// Returns the range of map indexes with the deadlines on `scale` that are earlier than
    /// `millis`.
    fn before(&self, millis: i64, scale: TimeBase) -> Range<usize> {
        let place = |millis| {
            let deadline = Deadline::at(Moment { millis, scale });
            deadline.map_or(0, |deadline| self.map.place(&by_time(deadline, &[])))
        };
        place(1)..place(millis.max(1))
    }

    /// Returns the first deadline on each scale.
    pub fn first_deadlines(&self) -> [Option<Deadline>; 2] {
        SCALES.map(|scale| {
            let first = self.map.elements(self.before(i64::MAX, scale)).next()?;
            Deadline::of_number(u64::from_be_bytes(*first.member[1..].first_chunk()?))
        })
    }

    fn places_of_expired(&self, now: Clock) -> [Range<usize>; 2] {
        SCALES.map(|scale| {
            self.before(if now.is_expiry_paused { 0 } else { now.millis(scale) }, scale)
        })
    }

    pub fn count_expired(&self, now: Clock) -> usize {
        self.places_of_expired(now).iter().map(Range::len).sum()
    }

    pub fn expired(&self, now: Clock) -> impl Iterator<Item = &[u8]> {
        let all = self.places_of_expired(now).into_iter().flat_map(|it| self.map.elements(it));
        all.map(|each| &each.member[TIME_PREFIX_SIZE..])
    }

    /// Returns whether all fields have expired.
    pub fn is_over(&self, now: Clock) -> bool {
        self.count_deadlines() == self.fields.len() && self.count_expired(now) == self.fields.len()
    }
}

impl Defragment for ExpiringHash {
    fn defragment(&mut self, pass: &mut Pass) {
        pass.fields([&mut self.fields, &mut self.map]);
    }
}
