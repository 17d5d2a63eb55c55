//! The consumer groups of a stream. Groups and consumers have numbers, so that a pending entry
//! repeats no name. After the 2 and the group's number, the keys of a group go on like this:
//!
//! | key | value |
//! |---|---|
//! | 0, a consumer's name | its number, when it was seen, and when it last got an entry |
//! | 1, a consumer's number | its name |
//! | 2, an id | the consumer that has this entry, the time of its delivery, and their count |
//! | 3, a consumer's number, an id | nothing: the entry is pending for that consumer |
//! | 4, a time, an id | nothing: the pending entry was delivered then. Only in a group with an index |
//!
//! Times are milliseconds of the log time, so they do not move when clocks are set.

use std::ops::RangeInclusive;

use crate::memory::element::End;
use crate::memory::sorted_map::{decode_numbers, encode_numbers};
use crate::memory::stream::{Id, Stream};

const GROUPS: u8 = 1;
const GROUP_DATA: u8 = 2;

const CONSUMERS: u8 = 0;
const NAMES: u8 = 1;
const PENDING: u8 = 2;
const OWNED: u8 = 3;
const BY_TIME: u8 = 4;

/// The owner of the entries that `XNACK` has released, from level 14 on. No consumer has this
/// number, and its name reads as empty.
pub const NO_CONSUMER: u64 = 0;

/// Bytes that a pending entry takes, at most.
const PENDING_ENTRY_BYTES: usize = 160;
/// The additional memory of a pending entry in the index by delivery time, in bytes.
pub const TIME_INDEX_ENTRY_BYTES: usize = 72;

#[derive(Clone, Copy, Debug)]
pub struct Group {
    number: u64,
    /// The last id that was delivered.
    pub last: Id,
    /// The number of entries ever added to the stream up to `last`, if known. Redis calls it
    /// `entries-read`.
    pub read: Option<u64>,
    /// Whether its pending entries are also ordered by the time of their delivery. The first
    /// `XREADGROUP CLAIM` creates that index, so other groups do not pay for it.
    pub has_index: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Consumer {
    pub number: u64,
    pub seen: i64,
    /// When it last got an entry, if ever.
    pub active: Option<i64>,
}

/// An entry that was delivered and is not acknowledged. It outlives the entry itself.
#[derive(Clone, Copy, Debug)]
pub struct Pending {
    pub consumer: u64,
    pub delivered: i64,
    pub deliveries: u64,
}

impl Group {
    fn decode(value: &[u8]) -> Group {
        let [number, millis, sequence, read, has_index] = decode_numbers(value);
        let (last, read) = (Id::new(millis, sequence), (read < u64::MAX).then_some(read));
        Group { number, last, read, has_index: has_index > 0 }
    }

    fn encode(self) -> Vec<u8> {
        let [millis, sequence] = self.last.halves();
        let all = [self.number, millis, sequence, self.read.unwrap_or(u64::MAX), 1];
        // Without an index, this is the format of the levels below 13.
        encode_numbers(&all[..4 + usize::from(self.has_index)])
    }

    /// Returns how many bytes a pending entry of this group takes, at most.
    pub fn bytes_per_pending(self) -> usize {
        PENDING_ENTRY_BYTES + if self.has_index { TIME_INDEX_ENTRY_BYTES } else { 0 }
    }

    fn key_by_time(self, delivered: i64, id: Id) -> Vec<u8> {
        // With its sign bit flipped, a time sorts as its bytes do.
        self.key(&[&[BY_TIME], &(delivered ^ i64::MIN).to_be_bytes(), &id.0.to_be_bytes()])
    }

    fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = Vec::with_capacity(40);
        key.push(GROUP_DATA);
        key.extend(self.number.to_be_bytes());
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }

    /// Returns the key prefix of the group's pending entries, or of one consumer's.
    fn pending(self, consumer: Option<u64>) -> Vec<u8> {
        match consumer {
            Some(number) => self.key(&[&[OWNED], &number.to_be_bytes()]),
            None => self.key(&[&[PENDING]]),
        }
    }

    fn key_of(self, id: Id, consumer: Option<u64>) -> Vec<u8> {
        let mut key = self.pending(consumer);
        key.extend(id.0.to_be_bytes());
        key
    }
}

impl Consumer {
    fn decode(value: &[u8]) -> Consumer {
        let [number, seen, has_got, active] = decode_numbers(value);
        Consumer { number, seen: seen as i64, active: (has_got > 0).then_some(active as i64) }
    }
}

impl Pending {
    /// Returns the wall-clock time of the delivery, given that wall clocks are `lead` milliseconds
    /// ahead of the log time. For a released entry it is always zero, as in Redis.
    pub fn time_of_day(self, lead: i64) -> i64 {
        if self.consumer == NO_CONSUMER { 0 } else { self.delivered.saturating_add(lead) }
    }

    fn decode(value: &[u8]) -> Pending {
        let [consumer, delivered, deliveries] = decode_numbers(value);
        Pending { consumer, delivered: delivered as i64, deliveries }
    }
}

fn key_of_group(name: &[u8]) -> Vec<u8> {
    [&[GROUPS], name].concat()
}

impl Stream {
    fn new_number(&mut self) -> u64 {
        self.last_assigned_number = self.last_assigned_number.wrapping_add(1);
        self.last_assigned_number
    }

    pub fn group(&self, name: &[u8]) -> Option<Group> {
        self.map.get(&key_of_group(name)).map(Group::decode)
    }

    pub fn count_groups(&self) -> usize {
        self.map.places(&[GROUPS]).len()
    }

    pub fn groups(&self) -> impl Iterator<Item = (&[u8], Group)> {
        self.map.with_prefix(&[GROUPS]).map(|each| (each.member, Group::decode(each.value)))
    }

    /// Sets the position of a group, and creates the group if it does not exist.
    pub fn set_group(&mut self, name: &[u8], last: Id, read: Option<u64>) -> Group {
        let group = match self.group(name) {
            Some(known) => Group { last, read, ..known },
            None => Group { number: self.new_number(), last, read, has_index: false },
        };
        self.map.put(&key_of_group(name), &group.encode());
        group
    }

    /// Creates the group's index by delivery time if it is missing, and removes the entries
    /// `left_out` from it.
    pub fn update_index(&mut self, name: &[u8], left_out: &[Id]) {
        let Some(group) = self.group(name) else { return };
        if !group.has_index {
            for (delivered, id) in Vec::from_iter(self.pending_by_time(group)) {
                self.map.put(&group.key_by_time(delivered, id), &[]);
            }
            self.map.put(&key_of_group(name), &Group { has_index: true, ..group }.encode());
        }
        for &id in left_out {
            if let Some(pending) = self.pending(group, id) {
                self.map.delete(&group.key_by_time(pending.delivered, id));
            }
        }
    }

    /// Iterates over the delivery times and ids of pending entries, the earliest first. For a group
    /// without an index, this sorts all of them.
    pub fn pending_by_time(&self, group: Group) -> Box<dyn Iterator<Item = (i64, Id)> + '_> {
        if group.has_index {
            return Box::new(self.map.with_prefix(&group.key(&[&[BY_TIME]])).map(|each| {
                let time = each.member.first_chunk().map_or(0, |bytes| i64::from_be_bytes(*bytes));
                (time ^ i64::MIN, Id::of_key(each.member))
            }));
        }
        let all = self.pending_among(group, None, Id::ZERO..=Id::MAX);
        let mut all = Vec::from_iter(all.map(|(id, pending)| (pending.delivered, id)));
        all.sort_unstable();
        Box::new(all.into_iter())
    }

    pub fn remove_group(&mut self, name: &[u8], group: Group) {
        self.map.remove(self.map.places(&group.key(&[])));
        self.map.delete(&key_of_group(name));
    }

    pub fn consumer(&self, group: Group, name: &[u8]) -> Option<Consumer> {
        self.map.get(&group.key(&[&[CONSUMERS], name])).map(Consumer::decode)
    }

    pub fn count_consumers(&self, group: Group) -> usize {
        self.map.places(&group.key(&[&[CONSUMERS]])).len()
    }

    pub fn consumers(&self, group: Group) -> impl Iterator<Item = (&[u8], Consumer)> {
        let all = self.map.with_prefix(&group.key(&[&[CONSUMERS]]));
        all.map(|each| (each.member, Consumer::decode(each.value)))
    }

    /// Iterates over the consumers and their pending entries, for export formats in which every
    /// entry needs a consumer. Released entries are assigned to the consumer with the empty name.
    /// If there is none, a placeholder is returned that was last seen at `epoch`.
    pub fn exported_consumers(
        &self,
        group: Group,
        epoch: i64,
    ) -> impl Iterator<Item = (&[u8], Consumer, Vec<(Id, Pending)>)> {
        let of = move |number| self.pending_among(group, Some(number), Id::ZERO..=Id::MAX);
        let is_missing = of(NO_CONSUMER).next().is_some() && self.consumer(group, b"").is_none();
        let placeholder = (&b""[..], Consumer { number: NO_CONSUMER, seen: epoch, active: None });
        is_missing.then_some(placeholder).into_iter().chain(self.consumers(group)).map(
            move |(name, it)| {
                let mut pending = Vec::from_iter(of(it.number));
                if name.is_empty() && it.number != NO_CONSUMER {
                    pending.extend(of(NO_CONSUMER));
                }
                (name, it, pending)
            },
        )
    }

    pub fn name_of(&self, group: Group, consumer: u64) -> &[u8] {
        self.map.get(&group.key(&[&[NAMES], &consumer.to_be_bytes()])).unwrap_or_default()
    }

    /// Records when a consumer was seen and, if `active` is given, when it got an entry. Creates
    /// the consumer if it does not exist. Returns its number.
    pub fn touch_consumer(
        &mut self,
        group: Group,
        name: &[u8],
        seen: i64,
        active: Option<i64>,
    ) -> u64 {
        let known = self.consumer(group, name);
        let number = known.map(|known| known.number).unwrap_or_else(|| {
            let number = self.new_number();
            self.map.put(&group.key(&[&[NAMES], &number.to_be_bytes()]), name);
            number
        });
        let active = active.or(known.and_then(|known| known.active));
        let value = [number, seen as u64, active.is_some().into(), active.unwrap_or(0) as u64];
        self.map.put(&group.key(&[&[CONSUMERS], name]), &encode_numbers(&value));
        number
    }

    /// Gives the pending entries of a consumer to [`NO_CONSUMER`].
    pub fn release_all(&mut self, group: Group, consumer: u64) {
        for (id, pending) in
            Vec::from_iter(self.pending_among(group, Some(consumer), Id::ZERO..=Id::MAX))
        {
            self.deliver(group, id, Pending { consumer: NO_CONSUMER, ..pending });
        }
    }

    /// Removes a consumer with its pending entries.
    pub fn remove_consumer(&mut self, group: Group, name: &[u8], consumer: u64) {
        let owned = self.pending_among(group, Some(consumer), Id::ZERO..=Id::MAX);
        for id in Vec::from_iter(owned.map(|(id, _)| id)) {
            self.acknowledge(group, id);
        }
        self.map.delete(&group.key(&[&[NAMES], &consumer.to_be_bytes()]));
        self.map.delete(&group.key(&[&[CONSUMERS], name]));
    }

    pub fn pending(&self, group: Group, id: Id) -> Option<Pending> {
        self.map.get(&group.key_of(id, None)).map(Pending::decode)
    }

    pub fn count_pending(&self, group: Group, consumer: Option<u64>) -> usize {
        self.map.places(&group.pending(consumer)).len()
    }

    /// Returns the number of a group's pending entries with the first and the last id, if it has
    /// any.
    pub fn pending_span(&self, group: Group) -> Option<(usize, [Id; 2])> {
        let places = self.map.places(&group.pending(None));
        let mut ids = self.map.elements(places.clone()).map(|each| Id::of_key(each.member));
        let first = ids.next()?;
        Some((places.len(), [first, ids.next_back().unwrap_or(first)]))
    }

    /// Iterates over the pending entries of a group, or of one of its consumers.
    pub fn pending_among(
        &self,
        group: Group,
        consumer: Option<u64>,
        ids: RangeInclusive<Id>,
    ) -> impl DoubleEndedIterator<Item = (Id, Pending)> {
        self.map.elements(self.places(&group.pending(consumer), &ids)).filter_map(move |each| {
            let id = Id::of_key(each.member);
            let own = consumer.is_none().then(|| Pending::decode(each.value));
            Some((id, own.or_else(|| self.pending(group, id))?))
        })
    }

    /// Makes an entry pending, and takes it from the consumer that had it.
    pub fn deliver(&mut self, group: Group, id: Id, pending: Pending) {
        let Pending { consumer, delivered, deliveries } = pending;
        let value = encode_numbers(&[consumer, delivered as u64, deliveries]);
        let before = self.map.replace(&group.key_of(id, None), &value, Pending::decode);
        if !group.has_index && before.is_some_and(|before| before.consumer == consumer) {
            return;
        }
        before.into_iter().for_each(|before| self.remove_references(group, id, before));
        self.map.put(&group.key_of(id, Some(consumer)), &[]);
        if group.has_index {
            self.map.put(&group.key_by_time(delivered, id), &[]);
        }
    }

    fn remove_references(&mut self, group: Group, id: Id, pending: Pending) {
        self.map.delete(&group.key_of(id, Some(pending.consumer)));
        if group.has_index {
            self.map.delete(&group.key_by_time(pending.delivered, id));
        }
    }

    /// Removes an entry from the group's pending entries, and returns whether it was pending.
    pub fn acknowledge(&mut self, group: Group, id: Id) -> bool {
        let pending = self.map.take(&group.key_of(id, None), Pending::decode);
        pending.inspect(|it| self.remove_references(group, id, *it)).is_some()
    }

    /// Returns whether an entry from this id on may have been deleted.
    fn has_holes_from(&self, id: Id) -> bool {
        self.len > 0 && self.last_deleted > Id::ZERO && self.last_deleted >= id
    }

    /// Returns the number of entries ever added up to an id, in the cases where Redis can compute
    /// it.
    pub fn entries_added_up_to(&self, id: Id, first: Id) -> Option<u64> {
        let trimmed = self.added.saturating_sub(self.len);
        match id {
            _ if self.added == 0 => Some(0),
            _ if self.len == 0 && id <= self.last => Some(self.added),
            _ if Id::ZERO < id && id < self.last_deleted => None,
            _ if id == self.last => Some(self.added),
            _ if id > first || self.has_holes_from(first) || self.len == 0 => None,
            _ => Some(trimmed + u64::from(id == first)),
        }
    }

    /// Returns the group as it is after these new entries were delivered.
    pub fn advanced(&self, mut group: Group, ids: &[Id]) -> Group {
        let first = self.id_at(End::Front);
        for &id in ids {
            let counted =
                group.read.filter(|_| group.last >= first && !self.has_holes_from(group.last));
            group.read =
                counted.map(|read| read + 1).or_else(|| self.entries_added_up_to(id, first));
            group.last = id;
        }
        group
    }

    /// Returns how many entries a group has not got yet, if that is known.
    pub fn lag(&self, group: Group) -> Option<i64> {
        let first = self.id_at(End::Front);
        if self.len == 0 || group.last.max(self.last_deleted) < first {
            return Some(self.len as i64);
        }
        let counted = group.read.filter(|_| !self.has_holes_from(group.last));
        let read = counted.or_else(|| self.entries_added_up_to(group.last, first))?;
        Some(self.added.wrapping_sub(read) as i64)
    }
}
