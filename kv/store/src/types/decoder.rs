//! Reads the lengths and strings of Redis's RDB format, from a payload of `DUMP` or from a file of
//! any size. Must never take memory for bytes that a length only claims.

use std::collections::BTreeMap;
use std::io::{self, BufRead};
use std::rc::Rc;

use crc::{Digest, Table};
use messages::Level;

use crate::memory::deadline::Clock;
use crate::protocol::arguments::put_number;
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::reply;
use crate::types::rdb::{
    CHECKSUM, COMPRESSED, INTEGER_8, INTEGER_16, INTEGER_32, LENGTH_14, LENGTH_32, LENGTH_64,
    OF_VALKEY, WITH_TEMPLATES,
};

/// Maximum number of bytes that are taken from the source at once.
const WINDOW: usize = 64 << 10;

/// Number of bytes whose copy is as much work as one element.
const BYTES_OF_UNIT: usize = 64;

/// The reason why something cannot be decoded.
#[derive(Debug)]
pub enum Flaw {
    /// The bytes end too early.
    Cut,
    /// The source has failed.
    Unreadable(io::Error),
    /// What is wrong with the bytes.
    Invalid(&'static str),
    /// A value of a type with this number.
    UnknownType(u8),
    /// A collection without elements. All of it was read.
    Empty,
    /// A string above the limit of a value, or in a payload any such value.
    TooLong,
    /// A stream remembers what its producers have sent, which streams cannot do here.
    Producers,
    /// The value of a payload takes more memory than there is.
    NoRoom,
    /// The value of a payload takes more work than is allowed.
    TooMuchWork,
}

pub type Decoded<T> = Result<T, Flaw>;

/// What a payload may take.
#[derive(Clone, Copy)]
pub struct Allowance {
    pub level: Level,
    /// Memory, in bytes.
    pub room: usize,
    /// Work, in elements.
    pub work: usize,
}

/// A place in bytes of RDB. Once it is dropped, its source stands behind the last byte that was
/// decoded.
pub struct Decoder<'a> {
    source: &'a mut dyn BufRead,
    /// A copy of the next bytes of the source, of which those before `at` are decoded.
    window: Vec<u8>,
    at: usize,
    /// Number of bytes before the window.
    before: u64,
    /// The checksum of these, in a file.
    sum: Option<Digest<'static, u64, Table<16>>>,
    /// A file has none.
    allowance: Option<Allowance>,
    work: usize,
    /// What keeps the present value of a file out of the store. It is still read to its end, so
    /// that it can be left out.
    lack: Option<Flaw>,
    /// The version of the format. The meaning of some types depends on it.
    pub version: u16,
    pub(crate) now: Clock,
    /// The lists of fields that the hashes of a file share, by their ids.
    templates: BTreeMap<u64, Rc<[u8]>>,
}

impl Drop for Decoder<'_> {
    fn drop(&mut self) {
        self.settle();
    }
}

impl<'a> Decoder<'a> {
    /// Begins a file. Its times are those of a store whose log time is that of the wall clocks.
    pub fn of_file(source: &'a mut dyn BufRead) -> Decoder<'a> {
        Decoder {
            source,
            window: Vec::new(),
            at: 0,
            before: 0,
            sum: Some(CHECKSUM.digest()),
            allowance: None,
            work: 0,
            lack: None,
            version: 0,
            now: Clock { ahead: Some(0), ..Clock::default() },
            templates: BTreeMap::new(),
        }
    }

    pub(crate) fn of_payload(source: &'a mut dyn BufRead, allowance: Allowance) -> Decoder<'a> {
        let mut decoder = Decoder::of_file(source);
        (decoder.sum, decoder.allowance) = (None, Some(allowance));
        decoder
    }

    /// Returns whether the numbers of types and marks are those of Valkey 9.
    pub fn is_of_valkey(&self) -> bool {
        self.version == OF_VALKEY
    }

    /// Returns whether the version has the hash templates of Redis 8.10.
    pub fn has_templates(&self) -> bool {
        self.version >= WITH_TEMPLATES && !self.is_of_valkey()
    }

    /// Takes the definition of a template in a file: its id, and its fields.
    pub fn define_template(&mut self) -> Decoded<()> {
        let (id, fields) = (self.number()?, self.names()?);
        match self.templates.insert(id, fields.into()) {
            Some(_) => Err(Flaw::Invalid("a hash template is defined twice")),
            None => Ok(()),
        }
    }

    /// Returns the fields of a template that the file has defined.
    pub(crate) fn template(&self, id: u64) -> Decoded<Rc<[u8]>> {
        self.templates.get(&id).cloned().ok_or(Flaw::Invalid("its hash template is not defined"))
    }

    /// Takes a number of strings, and returns each behind its length.
    pub(crate) fn names(&mut self) -> Decoded<Vec<u8>> {
        let mut names = Vec::new();
        for _ in 0..self.number()? {
            let name = self.string()?;
            self.add_name(&mut names, &name)?;
        }
        Ok(names)
    }

    pub(crate) fn add_name(&mut self, names: &mut Vec<u8>, name: &[u8]) -> Decoded<()> {
        put_number(names, name.len());
        names.extend_from_slice(name);
        self.grown(names.len(), names.len())
    }

    /// Returns whether only that is read which level 9 reads.
    pub(crate) fn is_ninth(&self) -> bool {
        !self.has_level(Level::TENTH)
    }

    /// Returns whether the rules of a level apply. A file is read by those of the newest.
    pub(crate) fn has_level(&self, level: Level) -> bool {
        self.allowance.is_none_or(|allowance| allowance.level >= level)
    }

    /// Number of bytes that are decoded.
    pub fn offset(&self) -> u64 {
        self.before + self.at as u64
    }

    /// The checksum of the bytes of a file that are decoded.
    pub fn checksum(&mut self) -> u64 {
        self.settle();
        self.sum.clone().map_or(0, |sum| sum.finalize())
    }

    fn settle(&mut self) {
        if let Some(sum) = &mut self.sum {
            sum.update(&self.window[..self.at]);
        }
        self.source.consume(self.at);
        self.before += self.at as u64;
        self.window.clear();
        self.at = 0;
    }

    /// Returns the next bytes, and none only at the end of the source.
    fn ahead(&mut self) -> Decoded<&[u8]> {
        if self.at == self.window.len() {
            self.settle();
            let bytes = self.source.fill_buf().map_err(Flaw::Unreadable)?;
            self.window.extend_from_slice(&bytes[..bytes.len().min(WINDOW)]);
        }
        Ok(&self.window[self.at..])
    }

    pub(crate) fn is_at_end(&mut self) -> bool {
        self.ahead().is_ok_and(<[u8]>::is_empty)
    }

    /// Hands on so many bytes, in parts.
    fn pass(&mut self, mut length: u64, mut put: impl FnMut(&[u8])) -> Decoded<()> {
        while length > 0 {
            let ahead = self.ahead()?;
            let count = length.min(ahead.len() as u64) as usize;
            if count == 0 {
                return Err(Flaw::Cut);
            }
            put(&ahead[..count]);
            (self.at, length) = (self.at + count, length - count as u64);
        }
        Ok(())
    }

    /// Takes some bytes.
    #[inline]
    pub fn take<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        if let Some(bytes) = self.window[self.at..].first_chunk() {
            self.at += N;
            return Ok(*bytes);
        }
        self.bytes(N as u64)?.try_into().or(Err(Flaw::Cut))
    }

    pub(crate) fn bytes(&mut self, length: u64) -> Decoded<Vec<u8>> {
        let mut bytes = Vec::new();
        self.append(length, &mut bytes).map(|()| bytes)
    }

    #[inline]
    fn append(&mut self, length: u64, bytes: &mut Vec<u8>) -> Decoded<()> {
        bytes.reserve_exact(length.min(WINDOW as u64) as usize);
        self.pass(length, |part| bytes.extend_from_slice(part))
    }

    /// Takes a length or another number.
    pub fn number(&mut self) -> Decoded<u64> {
        let [first] = self.take()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Decoded<u64> {
        Ok(match first {
            ..LENGTH_14 => first.into(),
            LENGTH_14..LENGTH_32 => {
                u16::from_be_bytes([first - LENGTH_14, self.take::<1>()?[0]]).into()
            }
            LENGTH_32 => u32::from_be_bytes(self.take()?).into(),
            LENGTH_64 if !self.is_ninth() => u64::from_be_bytes(self.take()?),
            _ => return Err(Flaw::Invalid("a length is invalid")),
        })
    }

    /// Takes a time in milliseconds since the UNIX epoch.
    pub fn time(&mut self) -> Decoded<i64> {
        self.take().map(i64::from_le_bytes)
    }

    /// Takes a string. In a file, one that is too long is skipped, and [noted](Self::take_lack).
    pub fn string(&mut self) -> Decoded<Vec<u8>> {
        let mut string = Vec::new();
        self.string_into(&mut string).map(|()| string)
    }

    /// Like [`string`](Self::string), but reuses a buffer, whose content it replaces.
    #[inline]
    pub(crate) fn string_into(&mut self, string: &mut Vec<u8>) -> Decoded<()> {
        string.clear();
        let mut put_digits = |number: i32| {
            string.extend_from_slice(reply::decimal(number.into(), &mut [0; reply::DECIMAL]))
        };
        match self.take()? {
            [INTEGER_8] => put_digits(i8::from_le_bytes(self.take()?).into()),
            [INTEGER_16] => put_digits(i16::from_le_bytes(self.take()?).into()),
            [INTEGER_32] => put_digits(i32::from_le_bytes(self.take()?)),
            [COMPRESSED] => *string = self.compressed()?,
            [first] => match self.number_from(first)? {
                length if length > MAX_VALUE as u64 => self.skip_long(length)?,
                length => self.append(length, string)?,
            },
        }
        self.spend(0, string.len())
    }

    fn skip_long(&mut self, stored: u64) -> Decoded<()> {
        self.pass(stored, |_| ())?;
        self.lacks(Flaw::TooLong)
    }

    fn compressed(&mut self) -> Decoded<Vec<u8>> {
        let (stored, length) = (self.number()?, self.number()?);
        // Level 9 goes by the content, and hands on the beginning of a string that is too long.
        let most = if self.is_ninth() {
            MAX_VALUE
        } else if length.max(stored) > MAX_VALUE as u64 {
            return self.skip_long(stored).map(|()| Vec::new());
        } else {
            self.check_room(length as usize).map(|()| length as usize)?
        };
        let items = self.bytes(stored)?;
        let mut string = Vec::with_capacity(length.min(stored * MOST_GROWTH).min(most as u64) as _);
        let is_valid = decompress(&items, most, &mut string).is_some()
            && (string.len() as u64 == length || (self.is_ninth() && string.len() > most));
        if !is_valid {
            self.spend(0, string.len())?;
            self.check(None, "a compressed string is invalid")?;
        }
        Ok(string)
    }

    /// Fails in a payload. In a file, notes why the present value cannot be kept.
    pub(crate) fn lacks(&mut self, flaw: Flaw) -> Decoded<()> {
        if self.allowance.is_some() {
            return Err(flaw);
        }
        self.lack.get_or_insert(flaw);
        Ok(())
    }

    /// Returns why that which was read of a file since the last call cannot be kept.
    pub fn take_lack(&mut self) -> Option<Flaw> {
        self.lack.take()
    }

    /// Fails unless something holds, or a skipped string may be the reason why it does not.
    pub(crate) fn check(&self, holds: Option<()>, otherwise: &'static str) -> Decoded<()> {
        match holds.is_some() || matches!(self.lack, Some(Flaw::TooLong)) {
            true => Ok(()),
            false => Err(Flaw::Invalid(otherwise)),
        }
    }

    /// Counts the work on so many elements and bytes.
    #[inline]
    pub(crate) fn spend(&mut self, elements: usize, bytes: usize) -> Decoded<()> {
        self.work += elements + bytes / BYTES_OF_UNIT;
        match self.allowance {
            Some(allowance) if self.work > allowance.work => Err(Flaw::TooMuchWork),
            _ => Ok(()),
        }
    }

    /// The work so far, in elements.
    pub(crate) fn work(&self) -> usize {
        self.work
    }

    fn check_room(&self, memory: usize) -> Decoded<()> {
        match self.allowance {
            Some(allowance) if memory > allowance.room => Err(Flaw::NoRoom),
            _ => Ok(()),
        }
    }

    /// Counts one more element of a value, which now has this size and takes this memory.
    #[inline]
    pub(crate) fn grown(&mut self, size: usize, memory: usize) -> Decoded<()> {
        self.check_room(memory)?;
        if self.allowance.is_some() && size > MAX_VALUE {
            return Err(Flaw::TooLong);
        }
        self.spend(1, 0)
    }
}

/// Maximum number of bytes that a byte of LZF stands for.
const MOST_GROWTH: u64 = 88;

/// Decodes LZF, whose items are bytes as they are, or repeat earlier ones. Stops once the string is
/// longer than `most`.
fn decompress(mut items: &[u8], most: usize, string: &mut Vec<u8>) -> Option<()> {
    let byte = |items: &mut &[u8]| items.split_off_first().map(|byte| usize::from(*byte));
    while let Some(first) = byte(&mut items).filter(|_| string.len() <= most) {
        let (high, low) = (first / 32, first % 32);
        if high == 0 {
            string.extend_from_slice(items.split_off(..low + 1)?);
            continue;
        }
        let end = string.len() + 2 + high + if high == 7 { byte(&mut items)? } else { 0 };
        let start = string.len().checked_sub(low * 256 + byte(&mut items)? + 1)?;
        // An item may repeat what it makes itself.
        while string.len() < end {
            string.extend_from_within(start..string.len().min(start + end - string.len()));
        }
    }
    Some(())
}
