//! Commands on the bits of strings. Bit 0 is the highest of the first byte.

use std::ops::Range;

use messages::Level;

use crate::commands::row::Price::{By, Free, Growth};
use crate::commands::row::{Call, NINTH, PriceInput, Row, TENTH, price_of_strings, row};
use crate::commands::{string_ranges, strings};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{BITMAP, FAST};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, READS, REPLACES, key, mixed_keys};
use crate::protocol::keys::Keys::Rest;
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("getbit", 3, NINTH, &[BITMAP, FAST], key(READS), Free, "K N")
        .reads(getbit),
    row("setbit", 4, NINTH, &[BITMAP], key(CHANGES), Growth(0), "K N 1")
        .grows(setbit),
    row("bitcount", -2, NINTH, &[BITMAP], key(READS), By(price_of_reading), "K")
        .reads(bitcount),
    row("bitpos", -3, NINTH, &[BITMAP], key(READS), By(price_of_reading), "K 1")
        .reads(bitpos),
    row("bitop", -4, NINTH, &[BITMAP], mixed_keys(Rest, REPLACES, READS), By(price_of_bitop),
        "xor K K K")
        .event_name("set").grows(bitop),
];

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";

/// The maximum total size of the strings that one `BITOP` reads. It is limited because the command
/// blocks every node while it runs.
const MAX_BITOP_INPUT_BYTES: u64 = 1 << 30;

/// Parses the offset of a bit, which is given in units of `width` bits.
pub fn offset(argument: &[u8], width: u32) -> Result<u64> {
    let bits = reply::parse_decimal(argument).and_then(|units| units.checked_mul(width.into()));
    Ok(bits.and_then(|bits| u32::try_from(bits).ok()).map(u64::from).ok_or(BAD_OFFSET)?)
}

/// Returns the length in bytes of a string with this many bits. Fails if that exceeds the maximum
/// value size.
pub fn length_for(bits: u64) -> Result<usize> {
    let length = Some(bits.div_ceil(8) as usize).filter(|length| *length <= MAX_VALUE);
    length.ok_or_else(|| Error::over_limit(BAD_OFFSET))
}

/// Returns the bit at `offset`. Bits past the end of the string are zero.
pub fn bit(string: &[u8], offset: u64) -> bool {
    string.get((offset / 8) as usize).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

pub fn set_bit(string: &mut [u8], offset: u64, on: bool) {
    if bit(string, offset) != on {
        string[(offset / 8) as usize] ^= 0x80 >> (offset % 8);
    }
}

fn getbit(view: View, call: &mut Call) -> Result {
    let (key, offset) = (call.shift(), offset(call.shift(), 1)?);
    reply::boolean(call.reply, bit(view.string(key)?.unwrap_or_default(), offset));
    Ok(())
}

fn setbit(store: &mut Store, call: &mut Call) -> Result {
    let (key, offset) = (call.shift(), offset(call.shift(), 1)?);
    let length = length_for(offset + 1)?;
    let on = match call.shift() {
        b"0" => false,
        b"1" => true,
        _ => return Err("ERR bit is not an integer or out of range".into()),
    };
    let string = store.string(key)?.unwrap_or_default();
    let before = bit(string, offset);
    if before != on || string.len() < length {
        let mut byte = [string.get(length - 1).copied().unwrap_or(0)];
        set_bit(&mut byte, offset % 8, on);
        strings::check_growth(store, key, length)?;
        store.write_at(key, length - 1, &byte);
    }
    reply::boolean(call.reply, before);
    Ok(())
}

/// Parses the unit of a range, and returns its number of bits.
fn parse_unit(argument: Option<&[u8]>) -> Result<usize> {
    match argument.map(<[u8]>::to_ascii_uppercase).as_deref() {
        None | Some(b"BYTE") => Ok(8),
        Some(b"BIT") => Ok(1),
        Some(_) => Err(SYNTAX_ERROR.into()),
    }
}

fn bits_between(first: i64, last: i64, unit: usize, string: &[u8]) -> Range<u64> {
    let units = string_ranges::resolve_range(first, last, string.len() * 8 / unit);
    (units.start * unit) as u64..(units.end * unit) as u64
}

/// Splits a range of bits into the leading partial byte, the whole bytes, and the trailing partial
/// byte.
fn split_at_bytes(string: &[u8], bits: Range<u64>) -> (Range<u64>, &[u8], Range<u64>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let end = (bits.end / 8 * 8).max(start);
    (bits.start..start, &string[(start / 8) as usize..(end / 8) as usize], end..bits.end)
}

fn price_of_reading(input: PriceInput) -> usize {
    if input.view.pays_per_visit() { 0 } else { price_of_strings(input) }
}

fn pay_for_reading(view: View, bytes: usize) -> Result {
    view.try_charge(if view.pays_per_visit() { bytes / 8 } else { 0 })
}

fn bitcount(view: View, call: &mut Call) -> Result {
    let string = view.string(call.shift())?;
    let bits = match (string, call.arguments.len()) {
        (None, _) => 0..0,
        (Some(string), 0) => bits_between(0, -1, 8, string),
        (Some(string), 1) if view.store.state.level >= Level::THIRTEENTH => {
            bits_between(integer(call.shift())?, -1, 8, string)
        }
        (Some(string), 2 | 3) => match (integer(call.shift())?, integer(call.shift())?) {
            (first, last) if string_ranges::is_reversed(first, last) => 0..0,
            (first, last) => bits_between(first, last, parse_unit(call.arguments.next())?, string),
        },
        (Some(_), _) => return Err(SYNTAX_ERROR.into()),
    };
    let string = string.unwrap_or_default();
    let (before, bytes, after) = split_at_bytes(string, bits);
    pay_for_reading(view, bytes.len())?;
    let (words, rest) = bytes.as_chunks();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word));
    let words = words.chain(rest.iter().map(|byte| u64::from(*byte)));
    let in_bytes = words.map(|word| u64::from(word.count_ones())).sum::<u64>() as usize;
    reply::count(call.reply, in_bytes + before.chain(after).filter(|at| bit(string, *at)).count());
    Ok(())
}

fn bitpos(view: View, call: &mut Call) -> Result {
    let (key, wanted) = (call.shift(), integer(call.shift())?);
    if !matches!(wanted, 0 | 1) {
        return Err("ERR The bit argument must be 1 or 0.".into());
    }
    let found = match view.string(key)? {
        Some(string) => find_bit(view, string, wanted == 1, &mut call.arguments)?,
        None => (wanted == 0).then_some(0),
    };
    reply::integer(call.reply, found.map_or(-1, u64::cast_signed));
    Ok(())
}

/// Returns the offset of the first bit in a range that equals `wanted`. A range without an explicit
/// end includes the implicit zeros after the string.
fn find_bit(view: View, string: &[u8], wanted: bool, range: &mut Arguments) -> Result<Option<u64>> {
    if range.len() > 3 {
        return Err(SYNTAX_ERROR.into());
    }
    let first = range.next().map_or(Ok(0), integer)?;
    let (last, unit) = (range.next(), parse_unit(range.next())?);
    let bits = bits_between(first, last.map_or(Ok(-1), integer)?, unit, string);
    let end = bits.end + u64::from(last.is_none() && !bits.is_empty());
    let (before, bytes, _) = split_at_bytes(string, bits);
    if let Some(early) = before.clone().find(|at| bit(string, *at) == wanted) {
        return Ok(Some(early));
    }
    let other = if wanted { 0 } else { u8::MAX };
    let skipped = count_leading(bytes, other);
    pay_for_reading(view, skipped)?;
    let rest = before.end + 8 * skipped as u64..end;
    Ok({ rest }.find(|at| bit(string, *at) == wanted))
}

/// Counts the bytes at the front that have this value.
fn count_leading(bytes: &[u8], value: u8) -> usize {
    const BLOCK: usize = 64;
    // Without a branch for each byte, the compiler vectorizes this.
    let is_uniform =
        |block: &&[u8; BLOCK]| block.iter().fold(0, |all, byte| all | (byte ^ value)) == 0;
    let in_blocks = BLOCK * bytes.as_chunks().0.iter().take_while(is_uniform).count();
    in_blocks + bytes[in_blocks..].iter().take_while(|byte| **byte == value).count()
}

fn price_of_bitop(input: PriceInput) -> usize {
    input.string_lengths().max().unwrap_or(0).saturating_mul(input.arguments.len()) / 8
}

fn bitop(store: &mut Store, call: &mut Call) -> Result {
    let (operation, target) = (call.shift(), call.shift());
    let strings: Vec<&[u8]> =
        call.arguments.clone().map(|key| store.get(key).unwrap_or_default()).collect();
    let longest = strings.iter().map(|string| string.len()).max().unwrap_or(0);
    if longest as u64 * strings.len() as u64 > MAX_BITOP_INPUT_BYTES {
        return Err(Error::over_limit(
            "ERR BITOP would read more than 1 GiB: combine fewer keys at a time",
        ));
    }
    store.check_room(longest)?;
    let result = match &operation.to_ascii_uppercase()[..] {
        b"AND" => combine(vec![u8::MAX; longest], &strings, |one, other| one & other),
        b"OR" => combine(vec![0; longest], &strings, |one, other| one | other),
        b"XOR" => combine(vec![0; longest], &strings, |one, other| one ^ other),
        b"NOT" if strings.len() == 1 => strings[0].iter().map(|byte| !byte).collect(),
        b"NOT" => return Err("ERR BITOP NOT must be called with a single source key.".into()),
        _ if store.state.level <= TENTH => return Err(SYNTAX_ERROR.into()),
        b"DIFF" => {
            combine_others_with_first("DIFF", longest, &strings, |others, first| first & !others)?
        }
        b"DIFF1" => {
            combine_others_with_first("DIFF1", longest, &strings, |others, first| !first & others)?
        }
        b"ANDOR" => {
            combine_others_with_first("ANDOR", longest, &strings, |others, first| first & others)?
        }
        b"ONE" => {
            store.check_room(2 * longest).map(|()| bits_set_in_exactly_one(longest, &strings))?
        }
        _ => return Err(SYNTAX_ERROR.into()),
    };
    call.arguments.by_ref().try_for_each(|key| store.string(key).map(drop))?;
    if result.is_empty() {
        store.remove(target);
    } else {
        store.set(target, &result, Lifetime::Persistent);
    }
    reply::count(call.reply, longest);
    Ok(())
}

/// Applies `operation` to the bitwise OR of all strings except the first, and the first string.
fn combine_others_with_first(
    name: &str,
    length: usize,
    strings: &[&[u8]],
    operation: impl Fn(u8, u8) -> u8,
) -> Result<Vec<u8>> {
    if strings.len() < 2 {
        return Err(
            format!("ERR BITOP {name} must be called with at least two source keys.").into()
        );
    }
    let others = combine(vec![0; length], &strings[1..], |one, other| one | other);
    Ok(combine(others, &strings[..1], operation))
}

fn bits_set_in_exactly_one(length: usize, strings: &[&[u8]]) -> Vec<u8> {
    let (mut once, mut ever) = (vec![0; length], vec![0_u8; length]);
    for string in strings {
        for ((once, ever), byte) in once.iter_mut().zip(&mut ever).zip(*string) {
            (*once, *ever) = ((*once & !byte) | (byte & !*ever), *ever | byte);
        }
    }
    once
}

/// Combines `result` with each string, filled with zeros to the same length.
fn combine(mut result: Vec<u8>, strings: &[&[u8]], operation: impl Fn(u8, u8) -> u8) -> Vec<u8> {
    for string in strings {
        let (front, rest) = result.split_at_mut(string.len());
        front.iter_mut().zip(*string).for_each(|(byte, other)| *byte = operation(*byte, *other));
        rest.iter_mut().for_each(|byte| *byte = operation(*byte, 0));
    }
    result
}
