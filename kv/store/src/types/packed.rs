//! Reads the strings into which Redis packs small values: listpacks, sets of integers, and the
//! ziplists and zipmaps of its older versions.

use std::borrow::Cow;

use crate::protocol::reply;
use crate::types::decoder::{Decoded, Decoder};
use crate::types::listpack::trailer_size;

/// The terminator of every packed format except a set of integers.
const END: u8 = 0xff;
/// In a ziplist or a zipmap, a length in four bytes follows.
const LONG: usize = 0xfe;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    Listpack,
    Ziplist,
    Zipmap,
    Integers,
}

/// An entry of a packed string.
#[derive(Clone, Copy)]
pub enum PackedEntry<'a> {
    Text(&'a [u8]),
    Number(i64),
}

impl<'a> PackedEntry<'a> {
    pub fn text(self) -> Cow<'a, [u8]> {
        match self {
            PackedEntry::Text(text) => text.into(),
            PackedEntry::Number(number) => number.to_string().into_bytes().into(),
        }
    }
}

/// The entries that are left of a packed string.
pub struct PackedEntries<'a> {
    packing: Packing,
    rest: &'a [u8],
    /// The size of each integer in a set of them, in bytes.
    width: usize,
    /// Whether the next entry of a zipmap is a value.
    is_value: bool,
}

/// Reads a packed string, and calls `read` until all its entries are consumed. `read` returns
/// `None` for invalid entries.
pub fn read(
    decoder: &mut Decoder,
    packing: Packing,
    mut read: impl FnMut(&mut Decoder, &mut PackedEntries) -> Option<Decoded<()>>,
) -> Decoded<()> {
    const INVALID: &str = "its packed elements are invalid";
    let string = decoder.string()?;
    let words =
        PackedEntries::of(packing, &string).filter(|it| !(it.is_empty() && decoder.is_level_9()));
    let Some(mut words) = words else { return decoder.check(None, INVALID) };
    while !words.is_empty() {
        let Some(read) = read(decoder, &mut words) else { return decoder.check(None, INVALID) };
        read?;
    }
    Ok(())
}

impl<'a> PackedEntries<'a> {
    fn of(packing: Packing, string: &'a [u8]) -> Option<PackedEntries<'a>> {
        let mut words = PackedEntries { packing, rest: string, width: 0, is_value: false };
        let head = match packing {
            Packing::Integers => {
                let [width @ (2 | 4 | 8), 0, 0, 0] = words.take()? else { return None };
                let size = u64::from(u32::from_le_bytes(words.take()?)) * u64::from(width);
                words.width = width.into();
                return (size == words.rest.len() as u64).then_some(words);
            }
            Packing::Zipmap => 1,
            Packing::Listpack => 6,
            Packing::Ziplist => 10,
        };
        words.rest = string.get(head..)?.strip_suffix(&[END])?;
        (packing == Packing::Zipmap || string[..4] == (string.len() as u32).to_le_bytes())
            .then_some(words)
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Takes an entry; `None` if there is no valid one.
    #[inline]
    pub fn word(&mut self) -> Option<PackedEntry<'a>> {
        match self.packing {
            Packing::Listpack => self.of_listpack(),
            Packing::Ziplist => self.of_ziplist(),
            Packing::Zipmap => self.of_zipmap(),
            Packing::Integers => self.integer(self.width),
        }
    }

    /// Takes an entry that must be an integer.
    pub fn number(&mut self) -> Option<i64> {
        match self.word()? {
            PackedEntry::Text(text) => reply::parse_decimal(text),
            PackedEntry::Number(number) => Some(number),
        }
    }

    fn of_listpack(&mut self) -> Option<PackedEntry<'a>> {
        let before = self.rest.len();
        let word = match self.byte()? {
            number @ 0..0x80 => PackedEntry::Number(number as i64),
            length @ 0x80..0xc0 => self.text(length % 64)?,
            high @ 0xc0..0xe0 => {
                PackedEntry::Number((((high << 8 | self.byte()?) << 3) as i16 >> 3).into())
            }
            high @ 0xe0..0xf0 => self.byte().and_then(|low| self.text(high % 16 * 256 + low))?,
            0xf0 => self.take().and_then(|it| self.text(u32::from_le_bytes(it) as usize))?,
            form @ 0xf1..=0xf4 => self.integer([2, 3, 4, 8][form - 0xf1])?,
            _ => return None,
        };
        self.text(trailer_size(before - self.rest.len())).map(|_| word)
    }

    /// Reads a ziplist entry, which begins with the size of the previous one.
    fn of_ziplist(&mut self) -> Option<PackedEntry<'a>> {
        self.old_length()?;
        match self.byte()? {
            length @ 0..0x40 => self.text(length),
            high @ 0x40..0x80 => self.byte().and_then(|low| self.text(high % 64 * 256 + low)),
            0x80..0xc0 => self.take().and_then(|it| self.text(u32::from_be_bytes(it) as usize)),
            0xc0 => self.integer(2),
            0xd0 => self.integer(4),
            0xe0 => self.integer(8),
            0xf0 => self.integer(3),
            0xfe => self.integer(1),
            small @ 0xf1..0xfe => Some(PackedEntry::Number(small as i64 - 0xf1)),
            _ => None,
        }
    }

    /// Reads a zipmap entry. A value is followed by padding, and preceded by the padding's length.
    fn of_zipmap(&mut self) -> Option<PackedEntry<'a>> {
        let length = self.old_length()?;
        let unused = if self.is_value { self.byte()? } else { 0 };
        self.is_value = !self.is_value;
        self.text(length).filter(|_| self.text(unused).is_some())
    }

    fn old_length(&mut self) -> Option<usize> {
        match self.byte()? {
            LONG => self.take().map(|length| u32::from_le_bytes(length) as usize),
            short => Some(short).filter(|short| *short < LONG),
        }
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.rest.split_off(..N)?.try_into().ok()
    }

    fn byte(&mut self) -> Option<usize> {
        self.take().map(|[byte]| byte.into())
    }

    fn text(&mut self, length: usize) -> Option<PackedEntry<'a>> {
        self.rest.split_off(..length).map(PackedEntry::Text)
    }

    /// Takes a signed little-endian integer of 1 to 8 bytes.
    fn integer(&mut self, width: usize) -> Option<PackedEntry<'a>> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(self.rest.split_off(..width)?);
        Some(PackedEntry::Number(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }
}
