//! Streams in Redis's RDB format. It writes the type of Redis 7.0, and reads all types. RDB stores
//! wall-clock times, which are `lead` milliseconds ahead of the log time.

use std::collections::BTreeMap;
use std::iter;

use messages::Level;

use crate::memory::element::End;
use crate::memory::stream::groups::{Group, NO_CONSUMER, Pending};
use crate::memory::stream::{Entry, Id, OpenBlock, Stream};
use crate::protocol::arguments::{self, take_argument};
use crate::types::decoder::{DecodeError, Decoded, Decoder};
use crate::types::listpack::Listpack;
use crate::types::packed::{self, PackedEntries, Packing};
use crate::types::rdb::{put_length, put_number, put_string};

// The RDB type numbers of streams. Each type extends the previous one.
pub const WITHOUT_COUNTERS: u8 = 15;
pub const STREAM: u8 = 19;
pub const WITH_ACTIVE_TIMES: u8 = 21;
const WITH_PRODUCERS: u8 = 26;
const WITH_RELEASED: u8 = 27;

/// The active time of a consumer that has never got an entry.
const NEVER: i64 = -1;

// The flags of an entry.
const DELETED: i64 = 1;
const SAME_FIELDS: i64 = 2;

fn put_id(id: Id, payload: &mut Vec<u8>) {
    id.halves().into_iter().for_each(|half| put_number(half, payload));
}

pub fn put(stream: &Stream, form: u8, lead: i64, payload: &mut Vec<u8>) {
    payload.push(form);
    put_length(stream.blocks().len(), payload);
    for entries in stream.entries_by_block() {
        put_string(&entries.first().map_or(0, |first| first.id.0).to_be_bytes(), payload);
        put_string(&listpack_of(&entries).unwrap_or_default(), payload);
    }
    put_number(stream.len, payload);
    put_id(stream.last, payload);
    if form >= STREAM {
        put_id(stream.id_at(End::Front), payload);
        put_id(stream.last_deleted, payload);
        put_number(stream.added, payload);
    }
    put_length(stream.count_groups(), payload);
    for (name, group) in stream.groups() {
        put_string(name, payload);
        put_group(stream, group, form, lead, payload);
    }
}

/// Encodes a block. The first entry provides the base id, and the field names for all entries that
/// have the same ones.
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

fn put_group(stream: &Stream, group: Group, form: u8, lead: i64, payload: &mut Vec<u8>) {
    put_id(group.last, payload);
    if form >= STREAM {
        put_number(group.read.unwrap_or(u64::MAX), payload);
    }
    put_length(stream.count_pending(group, None), payload);
    for (id, pending) in stream.pending_among(group, None, Id::ZERO..=Id::MAX) {
        payload.extend(id.0.to_be_bytes());
        payload.extend(pending.time_of_day(lead).to_le_bytes());
        put_number(pending.deliveries, payload);
    }
    let consumers = || stream.exported_consumers(group, lead.saturating_neg());
    put_length(consumers().count(), payload);
    for (name, consumer, pending) in consumers() {
        put_string(name, payload);
        payload.extend(consumer.seen.saturating_add(lead).to_le_bytes());
        if form == WITH_ACTIVE_TIMES {
            let active = consumer.active.map_or(NEVER, |time| time.saturating_add(lead));
            payload.extend(active.to_le_bytes());
        }
        put_length(pending.len(), payload);
        for (id, _) in pending {
            payload.extend(id.0.to_be_bytes());
        }
    }
}

/// A stream that is being decoded.
struct StreamDecoder<'a, 'b> {
    stream: Stream,
    form: u8,
    decoder: &'a mut Decoder<'b>,
}

/// The pending entries of a group whose consumers are not known yet, with the time and the count of
/// their deliveries.
type Unowned = BTreeMap<Id, (i64, u64)>;

/// Decodes a value of the type with this number; `None` if that is no stream.
pub fn read(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<Stream>> {
    let is_stream = matches!(form, WITHOUT_COUNTERS | STREAM | WITH_ACTIVE_TIMES)
        || matches!(form, WITH_PRODUCERS | WITH_RELEASED) && !decoder.is_valkey();
    (is_stream && !decoder.is_level_9()).then(|| {
        let mut reading = StreamDecoder { stream: Stream::new(key), form, decoder };
        reading.all().map(|()| reading.stream)
    })
}

/// Reads `count` entries of a listpack, and encodes them as arguments.
fn take_words(words: &mut PackedEntries, count: i64) -> Option<Vec<u8>> {
    let mut encoded = Vec::with_capacity(128);
    for _ in 0..count {
        let word = words.word()?.text();
        arguments::put_number(&mut encoded, word.len());
        encoded.extend_from_slice(&word);
    }
    Some(encoded)
}

fn split_words(mut encoded: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    iter::from_fn(move || take_argument(&mut encoded))
}

/// The beginning of a block: its id, and the fields that most of its entries have.
struct BlockHeader {
    base: Id,
    count: i64,
    names: Vec<u8>,
}

impl BlockHeader {
    fn read(base: &[u8], words: &mut PackedEntries) -> Option<BlockHeader> {
        let base = Id(u128::from_be_bytes(base.try_into().ok()?));
        let (_, _, count) = (words.number()?, words.number()?, words.number()?);
        let names = take_words(words, count)?;
        (words.number()? == 0).then_some(BlockHeader { base, count, names })
    }

    /// Takes an entry, and adds it unless it is deleted. Returns the size of its words.
    fn add(
        &self,
        words: &mut PackedEntries,
        stream: &mut Stream,
        open: &mut Option<OpenBlock>,
    ) -> Option<usize> {
        let (flags, [millis, sequence]) = (words.number()?, self.base.halves());
        let id = Id::new(
            millis.wrapping_add_signed(words.number()?),
            sequence.wrapping_add_signed(words.number()?),
        );
        let (count, names) = match flags & SAME_FIELDS != 0 {
            true => (self.count, &self.names[..]),
            false => (words.number()?.checked_mul(2)?, &[][..]),
        };
        let own = take_words(words, count)?;
        words.number()?;
        if flags & DELETED == 0 {
            (id > stream.last && !own.is_empty()).then_some(())?;
            let mut names = split_words(names);
            let all =
                split_words(&own).flat_map(move |word| names.next().into_iter().chain([word]));
            stream.add_buffered(open, id, all);
        }
        Some(own.len() + names.len())
    }
}

impl StreamDecoder<'_, '_> {
    fn grown(&mut self) -> Decoded<()> {
        self.decoder.check_growth(self.stream.map.size(), self.stream.memory())
    }

    fn time(&mut self) -> Decoded<i64> {
        Ok(self.decoder.time()?.saturating_sub(self.decoder.now.wall_offset_millis()))
    }

    fn id(&mut self) -> Decoded<Id> {
        Ok(Id::new(self.decoder.number()?, self.decoder.number()?))
    }

    fn raw_id(&mut self) -> Decoded<Id> {
        self.decoder.take().map(u128::from_be_bytes).map(Id)
    }

    fn all(&mut self) -> Decoded<()> {
        let mut open = None;
        (0..self.decoder.number()?).try_for_each(|_| self.block(&mut open))?;
        self.stream.close(open);
        let (len, last) = (self.decoder.number()?, self.id()?);
        // Early versions of Redis have counted some deleted entries, and later ones keep that
        // count.
        let fits = len >= self.stream.len && last >= self.stream.last;
        (self.stream.last, self.stream.added) = (last, len);
        if self.form >= STREAM {
            (_, self.stream.last_deleted) = (self.id()?, self.id()?);
            self.stream.added = self.decoder.number()?;
        }
        let fits = fits && (len..=i64::MAX as u64).contains(&self.stream.added);
        self.decoder.check(fits.then_some(()), "its counters do not fit its entries")?;
        (0..self.decoder.number()?).try_for_each(|_| self.group())?;
        if self.form >= WITH_PRODUCERS { self.producers() } else { Ok(()) }
    }

    fn block(&mut self, open: &mut Option<OpenBlock>) -> Decoded<()> {
        /// Number of bytes of words that take as long as an element.
        const BYTES: usize = 8;
        let (base, stream, mut head) = (self.decoder.string()?, &mut self.stream, None);
        packed::read(self.decoder, Packing::Listpack, |decoder, words| {
            let size = match &head {
                None => head.insert(BlockHeader::read(&base, words)?).names.len(),
                Some(head) => head.add(words, stream, open)?,
            };
            let spent = decoder.spend(size / BYTES, 0);
            Some(spent.and_then(|()| decoder.check_growth(stream.map.size(), stream.memory())))
        })
    }

    fn group(&mut self) -> Decoded<()> {
        let (name, last) = (self.decoder.string()?, self.id()?);
        let is_new = self.stream.group(&name).is_none();
        self.decoder.check(is_new.then_some(()), "it has a group twice")?;
        let read = match self.form >= STREAM {
            true => Some(self.decoder.number()?).filter(|read| *read <= i64::MAX as u64),
            false => self.stream.entries_added_up_to(last, self.stream.id_at(End::Front)),
        };
        let group = self.stream.set_group(&name, last, read);
        self.grown()?;
        let mut unowned = Unowned::new();
        for _ in 0..self.decoder.number()? {
            unowned.insert(self.raw_id()?, (self.time()?, self.decoder.number()?));
            self.grown()?;
        }
        for _ in 0..self.decoder.number()? {
            let (name, seen) = (self.decoder.string()?, self.time()?);
            let active = if self.form >= WITH_ACTIVE_TIMES { self.time()? } else { seen };
            let lead = self.decoder.now.wall_offset_millis();
            let active = Some(active).filter(|time| time.saturating_add(lead) != NEVER);
            let consumer = self.stream.touch_consumer(group, &name, seen, active);
            let count = self.decoder.number()?;
            self.deliver(group, consumer, count, &mut unowned)?;
            if name.is_empty() && self.decoder.has_level(Level::FOURTEENTH) {
                self.recover_released(group, consumer, seen);
            }
        }
        let released = if self.form >= WITH_RELEASED { self.decoder.number()? } else { 0 };
        if released > 0 {
            let consumer = match self.decoder.has_level(Level::FOURTEENTH) {
                true => NO_CONSUMER,
                false => self.stream.touch_consumer(
                    group,
                    b"",
                    -self.decoder.now.wall_offset_millis(),
                    None,
                ),
            };
            self.deliver(group, consumer, released, &mut unowned)?;
        }
        self.decoder.check(unowned.is_empty().then_some(()), "a pending entry has no consumer")
    }

    /// Undoes what [`Stream::exported_consumers`] has done for the consumer with the empty name.
    fn recover_released(&mut self, group: Group, consumer: u64, seen: i64) {
        let epoch = self.decoder.now.wall_offset_millis().saturating_neg();
        let own = self.stream.pending_among(group, Some(consumer), Id::ZERO..=Id::MAX);
        for (id, pending) in Vec::from_iter(own.filter(|(_, it)| it.delivered == epoch)) {
            self.stream.deliver(group, id, Pending { consumer: NO_CONSUMER, ..pending });
        }
        if seen == epoch && self.stream.count_pending(group, Some(consumer)) == 0 {
            self.stream.remove_consumer(group, b"", consumer);
        }
    }

    fn deliver(&mut self, to: Group, consumer: u64, count: u64, all: &mut Unowned) -> Decoded<()> {
        self.grown()?;
        (0..count).try_for_each(|_| {
            let (id, (delivered, deliveries)) = all
                .remove_entry(&self.raw_id()?)
                .ok_or(DecodeError::Invalid("a consumer has an entry that is not pending"))?;
            self.stream.deliver(to, id, Pending { consumer, delivered, deliveries });
            self.grown()
        })
    }

    /// Reads the producer state of `XADD … IDMP`, which is preceded by two settings and followed by
    /// two counts.
    fn producers(&mut self) -> Decoded<()> {
        (_, _) = (self.decoder.number()?, self.decoder.number()?);
        for _ in 0..self.decoder.number()? {
            self.decoder.string()?;
            self.grown()?;
            for _ in 0..self.decoder.number()? {
                (_, _) = (self.decoder.string()?, self.id()?);
                self.decoder.reject_value(DecodeError::Producers)?;
            }
        }
        (_, _) = (self.decoder.number()?, self.decoder.number()?);
        Ok(())
    }
}
