//! Streams in the payload of `DUMP`. Writes the type of Redis 7.0, and also reads those of Redis 5
//! and 7.2. `lead` is by how many milliseconds its times of day are ahead of the log time.

use std::collections::BTreeMap;

use crate::memory::element::End;
use crate::memory::stream::groups::{Group, Pending};
use crate::memory::stream::{Entry, Id, Stream};
use crate::protocol::reply;
use crate::types::listpack::{self, Listpack, take_entry};
use crate::types::rdb::{
    put_length, put_number, put_string, take, take_length, take_number, take_string,
};

const WITHOUT_COUNTERS: u8 = 15;
const STREAM: u8 = 19;
const WITH_ACTIVE_TIMES: u8 = 21;

/// The active time of a consumer that has never got an entry.
const NEVER: i64 = -1;

// The flags of an entry.
const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

fn put_id(id: Id, payload: &mut Vec<u8>) {
    id.halves().into_iter().for_each(|half| put_number(half, payload));
}

fn take_id(rest: &mut &[u8]) -> Option<Id> {
    Some(Id::new(take_number(rest)?, take_number(rest)?))
}

pub fn put(stream: &Stream, lead: i64, payload: &mut Vec<u8>) {
    payload.push(STREAM);
    put_length(stream.blocks().len(), payload);
    for entries in stream.in_blocks() {
        put_string(&entries.first().map_or(0, |first| first.id.0).to_be_bytes(), payload);
        put_string(&listpack_of(&entries).unwrap_or_default(), payload);
    }
    put_number(stream.len, payload);
    [stream.last, stream.id_at(End::Front), stream.last_deleted]
        .into_iter()
        .for_each(|id| put_id(id, payload));
    put_number(stream.added, payload);
    put_length(stream.count_groups(), payload);
    for (name, group) in stream.groups() {
        put_string(name, payload);
        put_group(stream, group, lead, payload);
    }
}

/// The first entry gives the others their base and, mostly, the names of their fields.
fn listpack_of(entries: &[Entry]) -> Option<Vec<u8>> {
    let (first, mut out) = (entries.first()?, Listpack::new());
    let names = first.words().step_by(2);
    [entries.len(), 0, names.clone().count()]
        .into_iter()
        .for_each(|count| out.number(count as i64));
    names.clone().for_each(|name| out.word(name));
    out.number(0);
    for entry in entries {
        let fields = entry.words().count() as i64 / 2;
        let is_alike = entry.words().step_by(2).eq(names.clone());
        out.number(if is_alike { SAME_FIELDS } else { 0 });
        for (half, base) in entry.id.halves().into_iter().zip(first.id.halves()) {
            out.number(half.wrapping_sub(base) as i64);
        }
        if is_alike {
            entry.words().skip(1).step_by(2).for_each(|value| out.word(value));
        } else {
            out.number(fields);
            entry.words().for_each(|word| out.word(word));
        }
        out.number(if is_alike { 3 + fields } else { 4 + 2 * fields }); // for reading backwards
    }
    Some(out.finish())
}

fn put_group(stream: &Stream, group: Group, lead: i64, payload: &mut Vec<u8>) {
    put_id(group.last, payload);
    put_number(group.read.unwrap_or(u64::MAX), payload);
    put_length(stream.count_pending(group, None), payload);
    for (id, pending) in stream.pending_among(group, None, Id::ZERO..=Id::MAX) {
        payload.extend(id.0.to_be_bytes());
        payload.extend(pending.delivered.saturating_add(lead).to_le_bytes());
        put_number(pending.deliveries, payload);
    }
    put_length(stream.count_consumers(group), payload);
    for (name, consumer) in stream.consumers(group) {
        put_string(name, payload);
        payload.extend(consumer.seen.saturating_add(lead).to_le_bytes());
        put_length(stream.count_pending(group, Some(consumer.number)), payload);
        for (id, _) in stream.pending_among(group, Some(consumer.number), Id::ZERO..=Id::MAX) {
            payload.extend(id.0.to_be_bytes());
        }
    }
}

/// A stream that is being decoded.
struct Reading<'a> {
    stream: Stream,
    rest: &'a [u8],
    /// The memory above which decoding stops, in bytes.
    room: usize,
    lead: i64,
}

/// Decodes a type and its value; `None` if they are invalid. Returns only a part if that takes more
/// than `room` bytes.
pub fn read(key: &[u8], payload: &[u8], room: usize, lead: i64) -> Option<Stream> {
    let (&form @ (WITHOUT_COUNTERS | STREAM | WITH_ACTIVE_TIMES), rest) = payload.split_first()?
    else {
        return None;
    };
    let mut reading = Reading { stream: Stream::new(key), rest, room, lead };
    let is_whole = reading.all(form).is_some();
    (is_whole || reading.has_room().is_none()).then_some(reading.stream)
}

impl Reading<'_> {
    fn has_room(&self) -> Option<()> {
        (self.stream.memory() <= self.room).then_some(())
    }

    fn string(&mut self) -> Option<Vec<u8>> {
        self.has_room()?;
        take_string(&mut self.rest, self.room).filter(|string| string.len() <= self.room)
    }

    fn time(&mut self) -> Option<i64> {
        Some(i64::from_le_bytes(take(&mut self.rest)?).saturating_sub(self.lead))
    }

    fn raw_id(&mut self) -> Option<Id> {
        take(&mut self.rest).map(u128::from_be_bytes).map(Id)
    }

    fn all(&mut self, form: u8) -> Option<()> {
        for _ in 0..take_length(&mut self.rest)? {
            let base = Id(u128::from_be_bytes(self.string()?.try_into().ok()?));
            let listpack = self.string()?;
            self.block(base, listpack::entries(&listpack)?)?;
        }
        let (stream, rest) = (&mut self.stream, &mut self.rest);
        let (len, last) = (take_number(rest)?, take_id(rest)?);
        (len == stream.len && last >= stream.last).then(|| stream.last = last)?;
        if form >= STREAM {
            (_, stream.last_deleted) = (take_id(rest)?, take_id(rest)?);
            stream.added =
                take_number(rest).filter(|added| (len..=i64::MAX as u64).contains(added))?;
        }
        (0..take_length(rest)?).try_for_each(|_| self.group(form))
    }

    fn block(&mut self, base: Id, mut entries: &[u8]) -> Option<()> {
        let rest = &mut entries;
        let number = |rest: &mut &[u8]| reply::parse_decimal(&take_entry(rest)?);
        let words = |count: i64, rest: &mut &[u8]| {
            (0..count).map(|_| take_entry(rest)).collect::<Option<Vec<_>>>()
        };
        let (_, _, fields) = (number(rest)?, number(rest)?, number(rest)?);
        let (names, [millis, sequence]) = (words(fields, rest)?, base.halves());
        number(rest).filter(|end| *end == 0)?;
        while !rest.is_empty() {
            let flags = number(rest)?;
            let id = Id::new(
                millis.wrapping_add_signed(number(rest)?),
                sequence.wrapping_add_signed(number(rest)?),
            );
            let is_alike = flags & SAME_FIELDS != 0;
            let own = words(if is_alike { fields } else { number(rest)?.checked_mul(2)? }, rest)?;
            number(rest)?;
            if flags & DELETED == 0 {
                let mut names = names.iter().filter(|_| is_alike);
                let all = Vec::from_iter(
                    own.iter().flat_map(|word| names.next().into_iter().chain([word])),
                );
                (id > self.stream.last && !all.is_empty()).then_some(())?;
                self.stream.add(id, all.into_iter().map(Vec::as_slice));
                self.has_room()?;
            }
        }
        Some(())
    }

    fn group(&mut self, form: u8) -> Option<()> {
        let name = self.string().filter(|name| self.stream.group(name).is_none())?;
        let last = take_id(&mut self.rest)?;
        let read = match form >= STREAM {
            true => Some(take_number(&mut self.rest)?).filter(|read| *read <= i64::MAX as u64),
            false => self.stream.ever_up_to(last, self.stream.id_at(End::Front)),
        };
        let group = self.stream.set_group(&name, last, read);
        let mut unowned = BTreeMap::new();
        for _ in 0..take_length(&mut self.rest)? {
            unowned.insert(self.raw_id()?, (self.time()?, take_number(&mut self.rest)?));
        }
        for _ in 0..take_length(&mut self.rest)? {
            let (name, seen) = (self.string()?, self.time()?);
            let active = if form == WITH_ACTIVE_TIMES { self.time()? } else { seen };
            let active = Some(active).filter(|time| time.saturating_add(self.lead) != NEVER);
            let consumer = self.stream.see(group, &name, seen, active);
            for _ in 0..take_length(&mut self.rest)? {
                let (id, (delivered, deliveries)) = unowned.remove_entry(&self.raw_id()?)?;
                self.stream.deliver(group, id, Pending { consumer, delivered, deliveries });
                self.has_room()?;
            }
        }
        unowned.is_empty().then_some(())
    }
}
