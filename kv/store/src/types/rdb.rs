//! The parts of Redis's RDB format that all types share: lengths, strings, and the end of a payload
//! of `DUMP`, which is that format's version and a checksum.

use crc::{CRC_64_REDIS, Crc};
use messages::Level;

use crate::protocol::limits::MAX_VALUE;
use crate::protocol::reply;

static CHECKSUM: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// The version that Redis 7.0 writes.
const VERSION: u16 = 10;
/// The version that Redis 7.4 writes.
const WITH_EXPIRING_HASHES: u16 = 12;
/// The versions that are read from level 10 on: those of Redis up to 8.8, and that of Valkey 9.
const NEWEST_OF_REDIS: u16 = 14;
const OF_VALKEY: u16 = 80;

/// The first type that Redis 7.0 does not have.
pub const FIRST_NEWER_TYPE: u8 = 20;
/// The only one of those that is written.
pub const EXPIRING_HASH: u8 = 24;

pub const DAMAGED: &str = "ERR DUMP payload version or checksum are wrong";

// The first byte of a length or a string. A lower one is a length itself.
const LENGTH_14: u8 = 0x40;
const LENGTH_32: u8 = 0x80;
const LENGTH_64: u8 = 0x81;
const INTEGER_8: u8 = 0xc0;
const INTEGER_16: u8 = 0xc1;
const INTEGER_32: u8 = 0xc2;
const COMPRESSED: u8 = 0xc3;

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

pub fn put_length(length: usize, payload: &mut Vec<u8>) {
    match (length as u32).to_be_bytes() {
        [0, 0, 0, low @ 0..LENGTH_14] => payload.push(low),
        [0, 0, high @ 0..LENGTH_14, low] => payload.extend([LENGTH_14 | high, low]),
        length => payload.extend([LENGTH_32].into_iter().chain(length)),
    }
}

/// Like [`put_length`], for a number of up to 64 bits.
pub fn put_number(number: u64, payload: &mut Vec<u8>) {
    match u32::try_from(number) {
        Ok(short) => put_length(short as usize, payload),
        Err(_) => payload.extend([LENGTH_64].into_iter().chain(number.to_be_bytes())),
    }
}

pub fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let Some(long) = rest.strip_prefix(&[LENGTH_64]) else {
        return take_length(rest).map(|length| length as u64);
    };
    *rest = long;
    take(rest).map(u64::from_be_bytes)
}

/// Adds the checksum, and the lowest version that has the type.
pub fn sealed(mut payload: Vec<u8>) -> Vec<u8> {
    let is_newer = payload.first() == Some(&EXPIRING_HASH);
    payload.extend(if is_newer { WITH_EXPIRING_HASHES } else { VERSION }.to_le_bytes());
    payload.extend(CHECKSUM.checksum(&payload).to_le_bytes());
    payload
}

/// Returns type and value, if version and checksum are right.
pub fn checked(payload: &[u8], level: Level) -> Option<&[u8]> {
    let (summed, sum) = payload.split_last_chunk()?;
    let (value, version) = summed.split_last_chunk()?;
    let is_whole = CHECKSUM.checksum(summed) == u64::from_le_bytes(*sum);
    let is_known = match u16::from_le_bytes(*version) {
        ..=VERSION => true,
        version => level >= Level::TENTH && (version <= NEWEST_OF_REDIS || version == OF_VALKEY),
    };
    (is_whole && is_known).then_some(value)
}

pub fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

pub fn take_byte(rest: &mut &[u8]) -> Option<usize> {
    take(rest).map(|[byte]| byte.into())
}

pub fn take_length(rest: &mut &[u8]) -> Option<usize> {
    match take(rest)? {
        [length @ 0..LENGTH_14] => Some(length.into()),
        [high @ LENGTH_14..LENGTH_32] => {
            Some(usize::from(high - LENGTH_14) * 256 + take_byte(rest)?)
        }
        [LENGTH_32] => Some(u32::from_be_bytes(take(rest)?) as usize),
        _ => None,
    }
}

/// Takes a string. Of a compressed one, makes hardly more than `room` bytes, or than a value has.
pub fn take_string(rest: &mut &[u8], room: usize) -> Option<Vec<u8>> {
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
            let room = room.min(MAX_VALUE);
            let string = decompress(rest.split_off(..compressed)?, room)?;
            return (string.len() == length || string.len() > room).then_some(string);
        }
        _ => return None,
    };
    Some(number.to_string().into_bytes())
}

/// Decodes LZF, whose items are bytes as they are, or repeat earlier ones. Stops once the string is
/// longer than `room`.
fn decompress(mut items: &[u8], room: usize) -> Option<Vec<u8>> {
    let mut string = Vec::new();
    while let Some(first) = take_byte(&mut items).filter(|_| string.len() <= room) {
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
        fn garbage_takes_no_memory_that_it_only_claims(form in 0x3e..0xc5_u8, rest: Vec<u8>) {
            let compressed = [COMPRESSED, rest.len() as u8 % 64, form, 0, b'a'];
            for start in [&[form][..], &compressed] {
                let value = [start, &rest].concat();
                prop_assert!(take_string(&mut &value[..], usize::MAX).unwrap_or_default().len() <= 100 * value.len());
            }
        }
    }
}
