//! The library `struct`, with the sizes and the byte order of x86-64 on every machine.

use lua::canonicalize_nan;

use super::budget::VALUE_PRICE;
use super::native::{Call, Library, NativeError, NativeResult, new_buffer};
use super::numbers::truncate;

pub const STRUCT: Library = &[("pack", pack), ("unpack", unpack), ("size", size)];

/// Maximum size of an integer, in bytes.
const MAX_INTEGER_BYTES: usize = 32;

/// A parser for a format string: the unparsed remainder, and the options set so far.
struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

struct Field {
    letter: u8,
    offset: usize,
    /// The size in bytes, or 0 for a string whose size depends on the data.
    size: usize,
}

impl<'a> Format<'a> {
    fn new(call: &Call, text: &'a [u8]) -> NativeResult<Format<'a>> {
        call.budget.spend(text.len() * VALUE_PRICE)?;
        Ok(Format { rest: text, is_big_endian: false, alignment: 1 })
    }

    fn number_or(&mut self, default: usize) -> NativeResult<usize> {
        let digits;
        (digits, self.rest) =
            self.rest.split_at(self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
        if digits.is_empty() {
            return Ok(default);
        }
        let number = digits.iter().try_fold(0_i32, |number, digit| {
            number.checked_mul(10)?.checked_add((digit - b'0').into())
        });
        Ok(number.ok_or("integral size overflow")? as usize)
    }

    /// Parses the next field. `end` is the offset at which the previous field ends.
    fn next_field(&mut self, end: usize) -> NativeResult<Option<Field>> {
        while let Some(&letter @ 1..) = self.rest.split_off_first() {
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'i' | b'I' => self.number_or(4)?,
                b'c' => return Ok(Some(Field { letter, offset: end, size: self.number_or(1)? })),
                b's' => 0,
                _ => {
                    self.apply_option(letter)?;
                    continue;
                }
            };
            if size > MAX_INTEGER_BYTES {
                return Err(format!(
                    "integral size {size} is larger than limit of {MAX_INTEGER_BYTES}"
                )
                .into());
            }
            let offset = end.next_multiple_of(size.clamp(1, self.alignment));
            return Ok(Some(Field { letter, offset, size }));
        }
        Ok(None)
    }

    fn apply_option(&mut self, option: u8) -> NativeResult {
        match option {
            b' ' => {}
            b'<' | b'>' => self.is_big_endian = option == b'>',
            b'!' => match self.number_or(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                other => return Err(format!("alignment {other} is not a power of 2").into()),
            },
            _ => {
                return Err(NativeError::Argument(
                    0,
                    format!("invalid format option '{}'", char::from(option)),
                ));
            }
        }
        Ok(())
    }

    /// Turns little-endian bytes into the chosen order, or back.
    fn apply_byte_order(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }
}

fn pack(call: &mut Call) -> NativeResult {
    let text = call.bytes(0)?;
    let (mut format, mut out, mut at) = (Format::new(call, text)?, new_buffer(), 0);
    while let Some(Field { letter, offset, size }) = format.next_field(out.len())? {
        call.budget.check_buffer(offset)?;
        out.resize(offset, 0);
        at += usize::from(letter != b'x');
        match letter {
            b'x' => out.push(0),
            b'c' | b's' => {
                let string = call.bytes(at)?;
                let part = string.get(..if size == 0 { string.len() } else { size });
                call.append(
                    &mut out,
                    part.ok_or_else(|| NativeError::Argument(at, "string too short".into()))?,
                )?;
                out.extend((letter == b's').then_some(0));
            }
            _ => {
                out.extend(bits_of(letter, call.number(at)?).to_le_bytes());
                out.resize(offset + size, 0);
                format.apply_byte_order(&mut out[offset..]);
            }
        }
    }
    call.push_bytes(&out)
}

fn bits_of(letter: u8, number: f64) -> u64 {
    match letter {
        b'f' if number.is_nan() => 0xffc0_0000,
        b'f' => (number as f32).to_bits().into(),
        b'd' => canonicalize_nan(number).to_bits(),
        _ if number < 0.0 => truncate(number) as u64,
        _ => number as u64,
    }
}

fn number_of(letter: u8, little_endian: &[u8]) -> f64 {
    let is_negative = letter.is_ascii_lowercase() && little_endian.last() >= Some(&0x80);
    let sign = if is_negative { u64::MAX } else { 0 };
    let bits = little_endian.iter().rfold(sign, |bits, byte| (bits << 8) | u64::from(*byte));
    canonicalize_nan(match letter {
        b'f' => f32::from_bits(bits as u32).into(),
        b'd' => f64::from_bits(bits),
        b'a'..=b'z' => bits as i64 as f64,
        _ => bits as f64,
    })
}

fn unpack(call: &mut Call) -> NativeResult {
    let (text, data) = (call.bytes(0)?, call.bytes(1)?);
    let mut format = Format::new(call, text)?;
    let mut end = usize::try_from(call.integer_or(2, 1)? - 1)
        .map_err(|_| NativeError::Argument(2, "offset must be 1 or greater".into()))?;
    let too_short = || NativeError::Argument(1, "data string too short".into());
    // Delay pushing each number, because it is not returned if it turns out to be the length of a
    // following `c0` string.
    let mut pending_number: Option<f64> = None;
    while let Some(Field { letter, offset, size }) = format.next_field(end)? {
        let rest = data.get(offset..).ok_or_else(too_short)?;
        let size = match (letter, size) {
            (b'c', 0) => {
                truncate(pending_number.take().ok_or("format 'c0' needs a previous size")?) as usize
            }
            (b's', _) => {
                let length = rest.iter().position(|byte| *byte == 0);
                call.budget.spend_bytes(length.unwrap_or(rest.len()))?;
                length.ok_or("unfinished string in data")?
            }
            _ => size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        end = offset + size + usize::from(letter == b's');
        if letter == b'x' {
            continue;
        }
        pending_number.take().map_or(Ok(()), |number| call.push_number(number))?;
        if matches!(letter, b'c' | b's') {
            call.push_bytes(bytes)?;
        } else {
            let mut buffer = [0; MAX_INTEGER_BYTES];
            let ordered = &mut buffer[..size];
            ordered.copy_from_slice(bytes);
            format.apply_byte_order(ordered);
            pending_number = Some(number_of(letter, ordered));
        }
    }
    pending_number.map_or(Ok(()), |number| call.push_number(number))?;
    call.push_number((end + 1) as f64)
}

fn size(call: &mut Call) -> NativeResult {
    let text = call.bytes(0)?;
    let (mut format, mut end) = (Format::new(call, text)?, 0);
    while let Some(Field { letter, offset, size }) = format.next_field(end)? {
        if matches!((letter, size), (b's' | b'c', 0)) {
            let option = if letter == b's' { "s" } else { "c0" };
            return Err(NativeError::Argument(0, format!("option '{option}' has no fixed size")));
        }
        end = offset + size;
    }
    call.push_number(end as f64)
}
