//! Reads the lengths and strings of Redis's RDB format, from a `DUMP` payload or from a file of any
//! size. It must never allocate memory based on a length alone, before the bytes have been read.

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
    VALKEY_VERSION, WITH_TEMPLATES,
};

/// Maximum number of bytes that are taken from the source at once.
const WINDOW: usize = 64 << 10;

/// The number of copied bytes that count as much work as one element.
const BYTES_PER_WORK_UNIT: usize = 64;

/// The reason why something cannot be decoded.
#[derive(Debug)]
pub enum DecodeError {
    /// The bytes end too early.
    Truncated,
    /// The source has failed.
    Unreadable(io::Error),
    /// The bytes are malformed, for the given reason.
    Invalid(&'static str),
    /// The value has this unknown type number.
    UnknownType(u8),
    /// A collection has no elements. It was read to its end.
    Empty,
    /// A string exceeds the size limit of a value. In a payload, this applies to values of any
    /// type.
    TooLong,
    /// A stream has the state of idempotent producers, which this store does not support.
    Producers,
    /// The value of a payload needs more memory than is available.
    NoRoom,
    /// The value of a payload takes more work than is allowed.
    TooMuchWork,
}

pub type Decoded<T> = Result<T, DecodeError>;

/// The limits for decoding a `DUMP` payload.
#[derive(Clone, Copy)]
pub struct DecodeLimits {
    pub level: Level,
    /// Memory, in bytes.
    pub room: usize,
    /// Work, in elements.
    pub work: usize,
}

/// A reader of RDB data. When it is dropped, its source is positioned right after the last decoded
/// byte.
pub struct Decoder<'a> {
    source: &'a mut dyn BufRead,
    /// A copy of the next bytes of the source, of which those before `at` are decoded.
    window: Vec<u8>,
    at: usize,
    /// Number of bytes before the window.
    before: u64,
    /// For a file, the checksum of the bytes before the window.
    sum: Option<Digest<'static, u64, Table<16>>>,
    /// The limits for a payload. It is `None` for a file.
    allowance: Option<DecodeLimits>,
    work: usize,
    /// Why the current value of a file cannot be stored. The value is still read to its end, so
    /// that it can be skipped.
    rejection: Option<DecodeError>,
    /// The version of the format. The meaning of some types depends on it.
    pub version: u16,
    pub(crate) now: Clock,
    /// The lists of fields that the hashes of a file share, by their ids.
    templates: BTreeMap<u64, Rc<[u8]>>,
}

impl Drop for Decoder<'_> {
    fn drop(&mut self) {
        self.consume_window();
    }
}

impl<'a> Decoder<'a> {
    /// Creates a decoder for a file. Times are decoded as for a store whose log time equals the
    /// wall-clock time.
    pub fn of_file(source: &'a mut dyn BufRead) -> Decoder<'a> {
        Decoder {
            source,
            window: Vec::new(),
            at: 0,
            before: 0,
            sum: Some(CHECKSUM.digest()),
            allowance: None,
            work: 0,
            rejection: None,
            version: 0,
            now: Clock { wall_offset: Some(0), ..Clock::default() },
            templates: BTreeMap::new(),
        }
    }

    pub(crate) fn of_payload(source: &'a mut dyn BufRead, allowance: DecodeLimits) -> Decoder<'a> {
        let mut decoder = Decoder::of_file(source);
        (decoder.sum, decoder.allowance) = (None, Some(allowance));
        decoder
    }

    /// Returns whether the type numbers and opcodes are those of Valkey 9.
    pub fn is_valkey(&self) -> bool {
        self.version == VALKEY_VERSION
    }

    /// Returns whether the version has the hash templates of Redis 8.10.
    pub fn has_templates(&self) -> bool {
        self.version >= WITH_TEMPLATES && !self.is_valkey()
    }

    /// Reads the definition of a template in a file: its id, and its fields.
    pub fn define_template(&mut self) -> Decoded<()> {
        let (id, fields) = (self.number()?, self.names()?);
        match self.templates.insert(id, fields.into()) {
            Some(_) => Err(DecodeError::Invalid("a hash template is defined twice")),
            None => Ok(()),
        }
    }

    /// Returns the fields of a template that the file has defined.
    pub(crate) fn template(&self, id: u64) -> Decoded<Rc<[u8]>> {
        self.templates
            .get(&id)
            .cloned()
            .ok_or(DecodeError::Invalid("its hash template is not defined"))
    }

    /// Reads a count and that many strings, and returns them with each prefixed by its length.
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
        self.check_growth(names.len(), names.len())
    }

    /// Returns whether decoding is restricted to the formats of level 9.
    pub(crate) fn is_level_9(&self) -> bool {
        !self.has_level(Level::TENTH)
    }

    /// Returns whether the rules of a level apply. A file is read by the rules of the newest level.
    pub(crate) fn has_level(&self, level: Level) -> bool {
        self.allowance.is_none_or(|allowance| allowance.level >= level)
    }

    /// Number of bytes that are decoded.
    pub fn offset(&self) -> u64 {
        self.before + self.at as u64
    }

    /// The checksum of the bytes of a file that are decoded.
    pub fn checksum(&mut self) -> u64 {
        self.consume_window();
        self.sum.clone().map_or(0, |sum| sum.finalize())
    }

    fn consume_window(&mut self) {
        if let Some(sum) = &mut self.sum {
            sum.update(&self.window[..self.at]);
        }
        self.source.consume(self.at);
        self.before += self.at as u64;
        self.window.clear();
        self.at = 0;
    }

    /// Returns the next undecoded bytes, refilling the window if needed. They are empty only at the
    /// end of the source.
    fn fill_window(&mut self) -> Decoded<&[u8]> {
        if self.at == self.window.len() {
            self.consume_window();
            let bytes = self.source.fill_buf().map_err(DecodeError::Unreadable)?;
            self.window.extend_from_slice(&bytes[..bytes.len().min(WINDOW)]);
        }
        Ok(&self.window[self.at..])
    }

    pub(crate) fn is_at_end(&mut self) -> bool {
        self.fill_window().is_ok_and(<[u8]>::is_empty)
    }

    /// Reads `length` bytes, and passes them to `put` in parts.
    fn read_in_parts(&mut self, mut length: u64, mut put: impl FnMut(&[u8])) -> Decoded<()> {
        while length > 0 {
            let ahead = self.fill_window()?;
            let count = length.min(ahead.len() as u64) as usize;
            if count == 0 {
                return Err(DecodeError::Truncated);
            }
            put(&ahead[..count]);
            (self.at, length) = (self.at + count, length - count as u64);
        }
        Ok(())
    }

    /// Reads exactly `N` bytes.
    #[inline]
    pub fn take<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        if let Some(bytes) = self.window[self.at..].first_chunk() {
            self.at += N;
            return Ok(*bytes);
        }
        self.bytes(N as u64)?.try_into().or(Err(DecodeError::Truncated))
    }

    pub(crate) fn bytes(&mut self, length: u64) -> Decoded<Vec<u8>> {
        let mut bytes = Vec::new();
        self.append(length, &mut bytes).map(|()| bytes)
    }

    #[inline]
    fn append(&mut self, length: u64, bytes: &mut Vec<u8>) -> Decoded<()> {
        bytes.reserve_exact(length.min(WINDOW as u64) as usize);
        self.read_in_parts(length, |part| bytes.extend_from_slice(part))
    }

    /// Reads a length or another number.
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
            LENGTH_64 if !self.is_level_9() => u64::from_be_bytes(self.take()?),
            _ => return Err(DecodeError::Invalid("a length is invalid")),
        })
    }

    /// Reads a time in milliseconds since the UNIX epoch.
    pub fn time(&mut self) -> Decoded<i64> {
        self.take().map(i64::from_le_bytes)
    }

    /// Reads a string. In a file, one that is too long is skipped, and the error is
    /// [recorded](Self::take_rejection).
    pub fn string(&mut self) -> Decoded<Vec<u8>> {
        let mut string = Vec::new();
        self.string_into(&mut string).map(|()| string)
    }

    /// Like [`string`](Self::string), but reuses a buffer, whose content it replaces.
    #[inline]
    pub(crate) fn string_into(&mut self, string: &mut Vec<u8>) -> Decoded<()> {
        string.clear();
        let mut put_digits = |number: i32| {
            string.extend_from_slice(reply::decimal(
                number.into(),
                &mut [0; reply::MAX_DECIMAL_LENGTH],
            ))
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
        self.read_in_parts(stored, |_| ())?;
        self.reject_value(DecodeError::TooLong)
    }

    fn compressed(&mut self) -> Decoded<Vec<u8>> {
        let (stored, length) = (self.number()?, self.number()?);
        // Level 9 checks the decompressed content instead of the declared length, and returns the
        // start of a string that is too long.
        let most = if self.is_level_9() {
            MAX_VALUE
        } else if length.max(stored) > MAX_VALUE as u64 {
            return self.skip_long(stored).map(|()| Vec::new());
        } else {
            self.check_room(length as usize).map(|()| length as usize)?
        };
        let items = self.bytes(stored)?;
        let mut string =
            Vec::with_capacity(length.min(stored * MAX_LZF_EXPANSION).min(most as u64) as _);
        let is_valid = decompress(&items, most, &mut string).is_some()
            && (string.len() as u64 == length || (self.is_level_9() && string.len() > most));
        if !is_valid {
            self.spend(0, string.len())?;
            self.check(None, "a compressed string is invalid")?;
        }
        Ok(string)
    }

    /// Rejects the current value. For a payload, this returns the error. For a file, it records the
    /// error and decoding continues.
    pub(crate) fn reject_value(&mut self, flaw: DecodeError) -> Decoded<()> {
        if self.allowance.is_some() {
            return Err(flaw);
        }
        self.rejection.get_or_insert(flaw);
        Ok(())
    }

    /// Takes the reason why the data read from a file since the last call cannot be stored, if any.
    pub fn take_rejection(&mut self) -> Option<DecodeError> {
        self.rejection.take()
    }

    /// Returns the error `otherwise` if `holds` is `None`, unless a skipped long string may be the
    /// cause.
    pub(crate) fn check(&self, holds: Option<()>, otherwise: &'static str) -> Decoded<()> {
        match holds.is_some() || matches!(self.rejection, Some(DecodeError::TooLong)) {
            true => Ok(()),
            false => Err(DecodeError::Invalid(otherwise)),
        }
    }

    /// Charges the work for these elements and bytes, and returns an error if it exceeds the limit.
    #[inline]
    pub(crate) fn spend(&mut self, elements: usize, bytes: usize) -> Decoded<()> {
        self.work += elements + bytes / BYTES_PER_WORK_UNIT;
        match self.allowance {
            Some(allowance) if self.work > allowance.work => Err(DecodeError::TooMuchWork),
            _ => Ok(()),
        }
    }

    /// The work so far, in elements.
    pub(crate) fn work(&self) -> usize {
        self.work
    }

    fn check_room(&self, memory: usize) -> Decoded<()> {
        match self.allowance {
            Some(allowance) if memory > allowance.room => Err(DecodeError::NoRoom),
            _ => Ok(()),
        }
    }

    /// Charges for one more element of a value, and checks the value's new size and memory against
    /// the limits.
    #[inline]
    pub(crate) fn check_growth(&mut self, size: usize, memory: usize) -> Decoded<()> {
        self.check_room(memory)?;
        if self.allowance.is_some() && size > MAX_VALUE {
            return Err(DecodeError::TooLong);
        }
        self.spend(1, 0)
    }
}

/// Maximum number of bytes that a byte of LZF stands for.
const MAX_LZF_EXPANSION: u64 = 88;

/// Decompresses LZF, whose items are literal bytes or back-references. Stops once the string is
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
        // A back-reference may overlap the bytes that it produces.
        while string.len() < end {
            string.extend_from_within(start..string.len().min(start + end - string.len()));
        }
    }
    Some(())
}
