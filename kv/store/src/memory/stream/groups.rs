//! The consumer groups of a stream. Groups and consumers have numbers, so that a pending entry
//! repeats no name. After the 2 and the group's number, the keys of a group go on like this:
//!
//! | key | value |
//! |---|---|
//! | 0, a consumer's name | its number, when it was seen, and when it last got an entry |
//! | 1, a consumer's number | its name |
//! | 2, an id | the consumer that has this entry, the time of its delivery, and their count |
//! | 3, a consumer's number, an id | nothing: the entry is pending for that consumer |
//!
//! Times are milliseconds of the log time, so they do not move when clocks are set.

use std::ops::RangeInclusive;

use crate::memory::element::End;
use crate::memory::sorted_map::{numbers, of_numbers};
use crate::memory::stream::{Id, Stream};

const GROUPS: u8 = 1;
const OF_GROUP: u8 = 2;

const CONSUMERS: u8 = 0;
const NAMES: u8 = 1;
const PENDING: u8 = 2;
const OWNED: u8 = 3;

/// Bytes that a pending entry takes, at most.
pub const OF_PENDING: usize = 160;

#[derive(Clone, Copy, Debug)]
pub struct Group {
    number: u64,
    /// The last id that was delivered.
    pub last: Id,
    /// How many entries the stream has ever had up to there, if that is known.
    pub read: Option<u64>,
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
        let [number, millis, sequence, read] = numbers(value);
        Group { number, last: Id::new(millis, sequence), read: (read < u64::MAX).then_some(read) }
    }

    fn key(self, parts: &[&[u8]]) -> Vec<u8> {
        let mut key = Vec::with_capacity(40);
        key.push(OF_GROUP);
        key.extend(self.number.to_be_bytes());
        parts.iter().for_each(|part| key.extend_from_slice(part));
        key
    }

    /// The beginning of the keys of pending entries: of all, or of one consumer's.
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
        let [number, seen, has_got, active] = numbers(value);
        Consumer { number, seen: seen as i64, active: (has_got > 0).then_some(active as i64) }
    }
}

impl Pending {
    fn decode(value: &[u8]) -> Pending {
        let [consumer, delivered, deliveries] = numbers(value);
        Pending { consumer, delivered: delivered as i64, deliveries }
    }
}

fn key_of_group(name: &[u8]) -> Vec<u8> {
    [&[GROUPS], name].concat()
}

impl Stream {
    fn new_number(&mut self) -> u64 {
        self.made = self.made.wrapping_add(1);
        self.made
    }

    pub fn group(&self, name: &[u8]) -> Option<Group> {
        self.map.get(&key_of_group(name)).map(Group::decode)
    }

    pub fn count_groups(&self) -> usize {
        self.map.places(&[GROUPS]).len()
    }

    pub fn groups(&self) -> impl Iterator<Item = (&[u8], Group)> {
        self.map.behind(&[GROUPS]).map(|each| (each.member, Group::decode(each.value)))
    }

    /// Gives a group its position, and makes it if there is none.
    pub fn set_group(&mut self, name: &[u8], last: Id, read: Option<u64>) -> Group {
        let number = self.group(name).map_or_else(|| self.new_number(), |group| group.number);
        let [millis, sequence] = last.halves();
        let value = of_numbers(&[number, millis, sequence, read.unwrap_or(u64::MAX)]);
        self.map.put(&key_of_group(name), &value);
        Group { number, last, read }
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
        let all = self.map.behind(&group.key(&[&[CONSUMERS]]));
        all.map(|each| (each.member, Consumer::decode(each.value)))
    }

    pub fn name_of(&self, group: Group, consumer: u64) -> &[u8] {
        self.map.get(&group.key(&[&[NAMES], &consumer.to_be_bytes()])).unwrap_or_default()
    }

    /// Notes when a consumer was seen, and perhaps when it got an entry. Makes it if there is none.
    /// Returns its number.
    pub fn see(&mut self, group: Group, name: &[u8], seen: i64, active: Option<i64>) -> u64 {
        let known = self.consumer(group, name);
        let number = known.map(|known| known.number).unwrap_or_else(|| {
            let number = self.new_number();
            self.map.put(&group.key(&[&[NAMES], &number.to_be_bytes()]), name);
            number
        });
        let active = active.or(known.and_then(|known| known.active));
        let value = [number, seen as u64, active.is_some().into(), active.unwrap_or(0) as u64];
        self.map.put(&group.key(&[&[CONSUMERS], name]), &of_numbers(&value));
        number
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
        let value = of_numbers(&[consumer, delivered as u64, deliveries]);
        if let Some(before) = self.map.replace(&group.key_of(id, None), &value, Pending::decode) {
            self.map.delete(&group.key_of(id, Some(before.consumer)));
        }
        self.map.put(&group.key_of(id, Some(consumer)), &[]);
    }

    /// Returns whether the entry was pending.
    pub fn acknowledge(&mut self, group: Group, id: Id) -> bool {
        let pending = self.map.take(&group.key_of(id, None), Pending::decode);
        pending.inspect(|it| self.map.delete(&group.key_of(id, Some(it.consumer)))).is_some()
    }

    /// Returns whether an entry from this id on may have been deleted.
    fn has_holes_from(&self, id: Id) -> bool {
        self.len > 0 && self.last_deleted > Id::ZERO && self.last_deleted >= id
    }

    /// Returns how many entries the stream has ever had up to an id, where Redis knows that.
    pub fn ever_up_to(&self, id: Id, first: Id) -> Option<u64> {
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
            group.read = counted.map(|read| read + 1).or_else(|| self.ever_up_to(id, first));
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
        let read = counted.or_else(|| self.ever_up_to(group.last, first))?;
        Some(self.added.wrapping_sub(read) as i64)
    }
}
