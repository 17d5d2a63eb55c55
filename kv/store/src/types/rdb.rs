//! The parts of Redis's RDB format that all types share: lengths, strings, and the end of a payload
//! of `DUMP`, which is that format's version and a checksum.

use crc::{CRC_64_REDIS, Crc, Table};
use messages::Level;

use crate::protocol::reply;

pub static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The version that Redis 7.0 writes.
const VERSION: u16 = 10;
/// The version that Redis 7.4 writes.
const WITH_EXPIRING_HASHES: u16 = 12;
/// The version that Redis 8.10 writes. Level 10 reads all earlier versions.
pub const WITH_TEMPLATES: u16 = 15;
/// The newest version of Redis that is read, from level 12 on.
pub const NEWEST_REDIS_VERSION: u16 = WITH_TEMPLATES;
/// The version of Valkey 9, which is read from level 10 on.
pub const VALKEY_VERSION: u16 = 80;

/// The only type number that this store writes and that Redis 7.0 cannot read.
pub const EXPIRING_HASH: u8 = 24;

pub const DAMAGED: &str = "ERR DUMP payload version or checksum are wrong";

// The first byte of a length or a string. A lower one is a length itself.
pub const LENGTH_14: u8 = 0x40;
pub const LENGTH_32: u8 = 0x80;
pub const LENGTH_64: u8 = 0x81;
pub const INTEGER_8: u8 = 0xc0;
pub const INTEGER_16: u8 = 0xc1;
pub const INTEGER_32: u8 = 0xc2;
pub const COMPRESSED: u8 = 0xc3;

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

/// Appends the lowest RDB version that supports the payload's type, and the checksum.
pub fn with_footer(mut payload: Vec<u8>) -> Vec<u8> {
    let is_newer = payload.first() == Some(&EXPIRING_HASH);
    payload.extend(if is_newer { WITH_EXPIRING_HASHES } else { VERSION }.to_le_bytes());
    payload.extend(CHECKSUM.checksum(&payload).to_le_bytes());
    payload
}

/// Splits a payload into its type and value, and its version. Returns `None` if the version is
/// unsupported or the checksum is wrong.
pub fn verify_footer(payload: &[u8], level: Level) -> Option<(&[u8], u16)> {
    let (summed, sum) = payload.split_last_chunk()?;
    let (value, version) = summed.split_last_chunk()?;
    // Redis takes 0 for no checksum, and 8.10 sends such payloads to its replicas.
    let (sum, is_twelfth) = (u64::from_le_bytes(*sum), level >= Level::TWELFTH);
    let is_whole = (is_twelfth && sum == 0) || CHECKSUM.checksum(summed) == sum;
    let version = u16::from_le_bytes(*version);
    let is_known = version <= VERSION
        || level >= Level::TENTH && (version < WITH_TEMPLATES || version == VALKEY_VERSION)
        || is_twelfth && version <= NEWEST_REDIS_VERSION;
    (is_whole && is_known).then_some((value, version))
}
