//! Hashes with deadlines in Redis's RDB format. Writes the plain type of Redis 7.4, and also reads
//! its packed one, those of its release candidates, and that of Valkey 9.

use super::{memory, on_wall};
use crate::memory::collection::Collection;
use crate::memory::deadline::{Clock, Deadline, Moment};
use crate::memory::element::{Element, Kind};
use crate::memory::expiring_fields::{ExpiringHash, LATEST_STORED};
use crate::types::decoder::{DecodeError, Decoded, Decoder};
use crate::types::packed::{self, Packing};
use crate::types::rdb::{EXPIRING_HASH, put_length, put_number, put_string};

/// The plain type with field deadlines. In Valkey, each field is followed by its value and its
/// time, which is -1 for none. In the release candidates of Redis, the time precedes the field, and
/// is 0 for none.
pub const WITH_TIMES: u8 = 22;
/// A listpack of fields, values and times, which are 0 for none.
const ONLY_PACKED: u8 = 23;
/// The earliest time, followed by a listpack as in [`ONLY_PACKED`].
const PACKED: u8 = 25;

/// Appends the hash, beginning with its earliest deadline. Each field is preceded by 0 if it has no
/// deadline, or else by its offset from the earliest one plus 1.
pub fn put(hash: &ExpiringHash, now: Clock, payload: &mut Vec<u8>) {
    let times = hash.first_deadlines().into_iter().flatten().map(|deadline| on_wall(deadline, now));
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

/// Decodes a value of the type with this number; `None` if that is no hash with deadlines.
pub fn read(key: &[u8], form: u8, decoder: &mut Decoder) -> Option<Decoded<ExpiringHash>> {
    let last = if decoder.is_valkey() { WITH_TIMES } else { PACKED };
    ((WITH_TIMES..=last).contains(&form) && !decoder.is_level_9()).then(|| {
        let mut hash = ExpiringHash::of(Collection::new(Kind::Hash, key));
        read_all(&mut hash, form, decoder)?;
        Some(hash).filter(|hash| !hash.fields.is_empty()).ok_or(DecodeError::Empty)
    })
}

fn read_all(hash: &mut ExpiringHash, form: u8, decoder: &mut Decoder) -> Decoded<()> {
    let earliest = if form >= EXPIRING_HASH { decoder.time()? } else { 1 };
    if form == PACKED || form == ONLY_PACKED {
        return packed::read(decoder, Packing::Listpack, |decoder, words| {
            let (member, value) = (&*words.word()?.text(), &*words.word()?.text());
            let time = Some(words.number()?).filter(|time| *time != 0);
            Some(add(hash, Element { member, value }, time, decoder))
        });
    }
    (0..decoder.number()?).try_for_each(|_| {
        let later = if decoder.is_valkey() { 0 } else { decoder.number()? };
        let (member, value) = (&decoder.string()?, &decoder.string()?);
        let time = match decoder.is_valkey() {
            true => Some(decoder.time()?).filter(|time| *time != -1),
            false => later.checked_sub(1).map(|later| earliest.saturating_add_unsigned(later)),
        };
        add(hash, Element { member, value }, time, decoder)
    })
}

fn add(
    hash: &mut ExpiringHash,
    field: Element,
    time: Option<i64>,
    decoder: &mut Decoder,
) -> Decoded<()> {
    decoder.check(hash.fields.put(field).then_some(()), "it has a field twice")?;
    if let Some(millis) = time {
        let (millis, scale) = (millis.min(LATEST_STORED), decoder.now.absolute_time_base());
        let deadline = Deadline::at(Moment { millis, scale });
        decoder.check(deadline.map(drop), "the time of a field is invalid")?;
        hash.set_deadline(field.member, deadline);
        decoder.spend(2, 0)?;
    }
    decoder.check_growth(hash.fields.size(), memory(hash))
}
