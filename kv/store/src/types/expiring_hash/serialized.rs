//! Hashes with deadlines in the payload of `DUMP`. Writes the plain type of Redis 7.4, and also
//! reads its packed one and that of Valkey 9.

use super::{memory, on_wall};
use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline, Moment, Scale};
use crate::memory::element::{Element, Kind};
use crate::memory::fields::ExpiringHash;
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::reply;
use crate::types::listpack::{self, take_entry};
use crate::types::rdb::{
    EXPIRING_HASH, put_length, put_number, put_string, take, take_length, take_number, take_string,
};

/// Each field has its value and then its time behind it, which is -1 for none.
const OF_VALKEY: u8 = 22;
/// The earliest time, and a listpack of fields, values and times, which are 0 for none.
const PACKED: u8 = 25;

/// The earliest time comes first. Before each field is 0, or by how much its time is later, plus 1.
pub fn put(hash: &ExpiringHash, now: Clock, payload: &mut Vec<u8>) {
    let times = hash.firsts().into_iter().flatten().map(|deadline| on_wall(deadline, now));
    let earliest = times.min().unwrap_or(0);
    payload.push(EXPIRING_HASH);
    payload.extend(earliest.to_le_bytes());
    put_length(hash.fields.len() - hash.count_expired(now), payload);
    for Element { member, value } in hash.fields.iter() {
        let deadline = hash.deadline(member);
        if !deadline.is_some_and(|deadline| deadline.is_over(now)) {
            let later = deadline.map_or(0, |deadline| on_wall(deadline, now) - earliest + 1);
            put_number(later as u64, payload);
            put_string(member, payload);
            put_string(value, payload);
        }
    }
}

/// A hash that is being decoded.
struct Reading {
    hash: ExpiringHash,
    /// The memory above which decoding stops, in bytes.
    room: usize,
    scale: Scale,
}

/// Decodes a type and its value; `None` if they are invalid. Returns only a part if that takes more
/// than `room` bytes.
pub fn read(key: &[u8], payload: &[u8], room: usize, scale: Scale) -> Option<ExpiringHash> {
    let (&form @ (OF_VALKEY | EXPIRING_HASH | PACKED), mut rest) = payload.split_first()? else {
        return None;
    };
    let hash = ExpiringHash::of(Collection::new(Kind::Hash, key));
    let mut reading = Reading { hash, room, scale };
    let is_whole = reading.all(form, &mut rest).is_some() && rest.is_empty();
    let hash = Some(reading.hash).filter(|hash| !hash.fields.is_empty())?;
    (is_whole || memory(&hash) > room).then_some(hash)
}

impl Reading {
    fn all(&mut self, form: u8, rest: &mut &[u8]) -> Option<()> {
        let room = self.room;
        let both = |rest: &mut &[u8]| Some([take_string(rest, room)?, take_string(rest, room)?]);
        let time = |rest: &mut &[u8]| take(rest).map(i64::from_le_bytes);
        if form == OF_VALKEY {
            return (0..take_length(rest)?).try_for_each(|_| {
                self.add(both(rest)?, Some(time(rest)?).filter(|time| *time != -1))
            });
        }
        let earliest = time(rest)?;
        if form == PACKED {
            return self.packed(listpack::entries(&take_string(rest, room)?)?);
        }
        (0..take_length(rest)?).try_for_each(|_| {
            let later = take_number(rest)?.checked_sub(1);
            self.add(both(rest)?, later.map(|later| earliest.saturating_add_unsigned(later)))
        })
    }

    fn packed(&mut self, mut rest: &[u8]) -> Option<()> {
        while !rest.is_empty() {
            let both = [take_entry(&mut rest)?, take_entry(&mut rest)?];
            let time = reply::parse_decimal(&take_entry(&mut rest)?)?;
            self.add(both, Some(time).filter(|time| *time != 0))?;
        }
        Some(())
    }

    fn add(&mut self, [member, value]: [Vec<u8>; 2], time: Option<i64>) -> Option<()> {
        self.hash.fields.put(Element { member: &member, value: &value }).then_some(())?;
        if let Some(millis) = time {
            // No place in the order of deadlines is behind the largest number.
            let moment = Moment { millis: millis.min(i64::MAX - 1), scale: self.scale };
            self.hash.set_deadline(&member, Some(Deadline::at(moment)?));
        }
        (self.hash.fields.size() <= MAX_VALUE && memory(&self.hash) <= self.room).then_some(())
    }
}
