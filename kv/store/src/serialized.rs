//! `DUMP` and `RESTORE`, in the format of Redis, so that keys can move between the two: a type, the
//! value as in an RDB file, that format's version, and a checksum.

mod collections;

use crc::{CRC_64_REDIS, Crc};
use messages::Level;

use super::arguments::Arguments;
use super::categories::DANGEROUS;
use super::command::{Command, Handled, Keys, fallible, integer, read, since, write};
use super::elements::REPLY_TOO_LONG;
use super::expiry::{Form, RequestedTtl};
use super::reply::{self, SYNTAX_ERROR};
use super::strings::TOO_LONG;
use super::view::View;
use super::{MAX_VALUE, Store, work};

pub const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        read("dump", 2, Keys::First, dump),
        write("restore", -4, Keys::First, fallible!(restore)).with(DANGEROUS),
    ],
);

static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// The version that Redis 7.0 writes.
const VERSION: u16 = 10;

pub const DAMAGED: &str = "ERR DUMP payload version or checksum are wrong";

const STRING: u8 = 0;

// The first byte of a length or a string. A lower one is a length itself.
const LENGTH_14: u8 = 0x40;
const LENGTH_32: u8 = 0x80;
const INTEGER_8: u8 = 0xc0;
const INTEGER_16: u8 = 0xc1;
const INTEGER_32: u8 = 0xc2;
const COMPRESSED: u8 = 0xc3;

fn dump(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let Some(pair) = view.pair(arguments.shift()) else { return reply::null(reply) };
    let mut payload = Vec::new();
    match pair.collection() {
        Some(all) if all.size() > MAX_VALUE => return reply::error(reply, REPLY_TOO_LONG),
        Some(all) => {
            view.spend(work::of(all));
            collections::put(all, &mut payload);
        }
        None => {
            payload.push(STRING);
            put_string(pair.string(), &mut payload);
        }
    }
    reply::bulk(reply, &sealed(payload));
}

pub fn put_string(string: &[u8], payload: &mut Vec<u8>) {
    let number = reply::parse_decimal(string).and_then(|number| i32::try_from(number).ok());
    if let Some(number) = number {
        let (form, bytes) = match number {
            _ if i8::try_from(number).is_ok() => (INTEGER_8, 1),
            _ if i16::try_from(number).is_ok() => (INTEGER_16, 2),
            _ => (INTEGER_32, 4),
        };
        payload.push(form);
        payload.extend(&number.to_le_bytes()[..bytes]);
    } else {
        put_length(string.len(), payload);
        payload.extend(string);
    }
}

fn put_length(length: usize, payload: &mut Vec<u8>) {
    match (length as u32).to_be_bytes() {
        [0, 0, 0, low @ 0..LENGTH_14] => payload.push(low),
        [0, 0, high @ 0..LENGTH_14, low] => payload.extend([LENGTH_14 | high, low]),
        length => payload.extend([LENGTH_32].into_iter().chain(length)),
    }
}

/// Adds version and checksum.
pub fn sealed(mut payload: Vec<u8>) -> Vec<u8> {
    payload.extend(VERSION.to_le_bytes());
    payload.extend(CHECKSUM.checksum(&payload).to_le_bytes());
    payload
}

fn restore(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, time, payload) = (arguments.shift(), arguments.shift(), arguments.shift());
    let (replaces, form) = options(arguments)?;
    if !replaces && store.contains(key) {
        return Err("BUSYKEY Target key name already exists.");
    }
    let lasting = match integer(time)? {
        ..0 => return Err("ERR Invalid TTL value, must be >= 0"),
        0 => RequestedTtl::Endless,
        _ => RequestedTtl::For(form, time),
    };
    let value = checked(payload).ok_or(DAMAGED)?;
    let collection = (store.level >= Level::NINTH).then(|| collections::read(key, value)).flatten();
    store.view().spend(collection.as_ref().map_or(0, work::of));
    let string = match collection {
        Some(_) => Vec::new(),
        None => value.strip_prefix(&[STRING]).and_then(string).ok_or("ERR Bad data format")?,
    };
    if string.len() > MAX_VALUE {
        return Err(TOO_LONG);
    }
    if let Some(lifetime) = lasting.lifetime(store.now, "restore", reply) {
        store.set(key, &string, lifetime);
        // Unless its time is over, the key is there now, with its deadline.
        if let Some((collection, pair)) = collection.zip(store.pair(key)) {
            store.set_collection(key, collection, pair.deadline());
        }
        reply::ok(reply);
    }
    Ok(())
}

/// Returns whether a key may be replaced, and the form of its time. Hints for eviction are only checked.
fn options(arguments: &mut Arguments) -> Handled<(bool, Form)> {
    let (mut replaces, mut form) = (false, Form::MILLISECONDS);
    let (mut idle, mut frequency) = (None, None);
    while let Some(option) = arguments.next() {
        let mut number = || integer(arguments.next().ok_or(SYNTAX_ERROR)?);
        match &option.to_ascii_uppercase()[..] {
            b"REPLACE" => replaces = true,
            b"ABSTTL" => form = Form::UNIX_MILLISECONDS,
            b"IDLETIME" if frequency.is_none() => {
                let error = "ERR Invalid IDLETIME value, must be >= 0";
                idle = Some(u64::try_from(number()?).or(Err(error))?);
            }
            b"FREQ" if idle.is_none() => {
                let error = "ERR Invalid FREQ value, must be >= 0 and <= 255";
                frequency = Some(u8::try_from(number()?).or(Err(error))?);
            }
            _ => return Err(SYNTAX_ERROR),
        }
    }
    Ok((replaces, form))
}

/// Returns type and value, if version and checksum are right.
pub fn checked(payload: &[u8]) -> Option<&[u8]> {
    let (summed, sum) = payload.split_last_chunk()?;
    let (value, version) = summed.split_last_chunk()?;
    let is_whole = CHECKSUM.checksum(summed) == u64::from_le_bytes(*sum);
    (is_whole && u16::from_le_bytes(*version) <= VERSION).then_some(value)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

fn take_byte(rest: &mut &[u8]) -> Option<usize> {
    take(rest).map(|[byte]| byte.into())
}

fn take_length(rest: &mut &[u8]) -> Option<usize> {
    match take(rest)? {
        [length @ 0..LENGTH_14] => Some(length.into()),
        [high @ LENGTH_14..LENGTH_32] => {
            Some(usize::from(high - LENGTH_14) * 256 + take_byte(rest)?)
        }
        [LENGTH_32] => Some(u32::from_be_bytes(take(rest)?) as usize),
        _ => None,
    }
}

fn string(mut value: &[u8]) -> Option<Vec<u8>> {
    take_string(&mut value)
}

pub fn take_string(rest: &mut &[u8]) -> Option<Vec<u8>> {
    if *rest.first()? < INTEGER_8 {
        let length = take_length(rest)?;
        return rest.split_off(..length).map(<[u8]>::to_vec);
    }
    let number = match *rest.split_off_first()? {
        INTEGER_8 => i8::from_le_bytes(take(rest)?).into(),
        INTEGER_16 => i16::from_le_bytes(take(rest)?).into(),
        INTEGER_32 => i32::from_le_bytes(take(rest)?),
        COMPRESSED => {
            let (compressed, length) = (take_length(rest)?, take_length(rest)?);
            let string = decompress(rest.split_off(..compressed)?)?;
            return (string.len() == length || string.len() > MAX_VALUE).then_some(string);
        }
        _ => return None,
    };
    Some(number.to_string().into_bytes())
}

/// Decodes LZF, whose items are bytes as they are, or repeat earlier ones. Stops once the string is too
/// long for the store.
fn decompress(mut items: &[u8]) -> Option<Vec<u8>> {
    let mut string = Vec::new();
    while let Some(first) = take_byte(&mut items).filter(|_| string.len() <= MAX_VALUE) {
        let (high, low) = (first / 32, first % 32);
        if high == 0 {
            string.extend(items.split_off(..low + 1)?);
            continue;
        }
        let length = 2 + high + if high == 7 { take_byte(&mut items)? } else { 0 };
        let start = string.len().checked_sub(low * 256 + take_byte(&mut items)? + 1)?;
        (start..start + length).for_each(|at| string.push(string[at]));
    }
    Some(string)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 5_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn garbage_is_refused_or_a_collection_that_can_be_dumped(form in 1..20_u8, mut rest: Vec<u8>) {
            rest.truncate(rest.len() % 12);
            let size = rest.len() as u8 + 7;
            let listpack = [&[size, size, 0, 0, 0, 0, 0][..], &rest, &[0xff]].concat();
            for value in [&rest, &listpack].map(|body| [&[][..], &[1], &[1, 2]].map(|start| [&[form], start, body].concat())).as_flattened() {
                if let Some(all) = collections::read(b"key", value) {
                    let mut again = Vec::new();
                    collections::put(&all, &mut again);
                    prop_assert!(collections::read(b"key", &again).unwrap().iter().eq(all.iter()));
                }
            }
        }

        #[test]
        fn garbage_takes_no_memory_that_it_only_claims(form in 0x3e..0xc5_u8, rest: Vec<u8>) {
            let compressed = [COMPRESSED, rest.len() as u8 % 64, form, 0, b'a'];
            for start in [&[form][..], &compressed] {
                let value = [start, &rest].concat();
                prop_assert!(string(&value).unwrap_or_default().len() <= 100 * value.len());
            }
        }
    }
}
