//! Redis's listpacks, in which `DUMP` has small collections and the blocks of streams. A listpack
//! has its size and its length, then entries, then a byte of ones.

use crate::protocol::reply;
use crate::types::rdb::{take, take_byte};

/// Returns the encoded entries of a listpack that has some.
pub fn entries(listpack: &[u8]) -> Option<&[u8]> {
    let entries = listpack.get(6..)?.strip_suffix(&[0xff])?;
    (!entries.is_empty() && listpack[..4] == (listpack.len() as u32).to_le_bytes())
        .then_some(entries)
}

/// Takes a signed little-endian integer of 1 to 8 bytes, as text.
pub fn take_integer(rest: &mut &[u8], width: usize) -> Option<Vec<u8>> {
    let mut bytes = [0; 8];
    bytes[8 - width..].copy_from_slice(rest.split_off(..width)?);
    Some((i64::from_le_bytes(bytes) >> (64 - 8 * width)).to_string().into())
}

/// An entry's size follows it, for reading backwards. Returns the bytes that this takes.
fn trailer_size(size: usize) -> usize {
    [0, 128, 16_383, 2_097_151, 268_435_455].into_iter().filter(|step| size >= *step).count()
}

pub fn take_entry(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let before = rest.len();
    let bytes = |length: usize, rest: &mut &[u8]| rest.split_off(..length).map(<[u8]>::to_vec);
    let entry = match take_byte(rest)? {
        number @ 0..0x80 => number.to_string().into(),
        length @ 0x80..0xc0 => bytes(length % 64, rest)?,
        high @ 0xc0..0xe0 => (((high << 8 | take_byte(rest)?) << 3) as i16 >> 3).to_string().into(),
        high @ 0xe0..0xf0 => bytes(high % 16 * 256 + take_byte(rest)?, rest)?,
        0xf0 => bytes(u32::from_le_bytes(take(rest)?) as usize, rest)?,
        form @ 0xf1..=0xf4 => take_integer(rest, [2, 3, 4, 8][form - 0xf1])?,
        _ => return None,
    };
    rest.split_off(..trailer_size(before - rest.len())).map(|_| entry)
}

/// A listpack that is being written.
pub struct Listpack {
    bytes: Vec<u8>,
    len: usize,
}

impl Listpack {
    pub fn new() -> Listpack {
        Listpack { bytes: vec![0; 6], len: 0 }
    }

    pub fn number(&mut self, number: i64) {
        match u8::try_from(number) {
            Ok(small @ ..0x80) => self.push(&[small], &[]),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    pub fn word(&mut self, word: &[u8]) {
        match (reply::parse_decimal(word), word.len()) {
            (Some(number), _) => self.number(number),
            (None, length @ ..64) => self.push(&[0x80 | length as u8], word),
            (None, length @ ..4096) => self.push(&(0xe000 | length as u16).to_be_bytes(), word),
            (None, length) => {
                self.push(&[&[0xf0][..], &(length as u32).to_le_bytes()].concat(), word)
            }
        }
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        let size = head.len() + body.len();
        let last = trailer_size(size) - 1;
        let seven =
            |at: usize| (size >> (7 * (last - at))) as u8 & 0x7f | if at > 0 { 0x80 } else { 0 };
        self.bytes.extend(head.iter().chain(body).copied().chain((0..=last).map(seven)));
        self.len += 1;
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(0xff);
        let (size, len) = (self.bytes.len() as u32, u16::try_from(self.len).unwrap_or(u16::MAX));
        self.bytes[..4].copy_from_slice(&size.to_le_bytes());
        self.bytes[4..6].copy_from_slice(&len.to_le_bytes());
        self.bytes
    }
}
