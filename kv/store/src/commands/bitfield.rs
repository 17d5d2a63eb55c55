//! `BITFIELD`: integers of any width, at any bit of a string.

use std::ops::Range;

use crate::commands::row::Price::{Free, Growth};
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::{bits, strings};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{BITMAP, FAST};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{CHANGES, KeyFlags, READS, key, key_by};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("bitfield", -2, NINTH, &[BITMAP], key_by(key_use_of_request), Growth(0), "K incrby u8 N N")
        .event_name("setbit").grows(bitfield),
    row("bitfield_ro", -2, NINTH, &[BITMAP, FAST], key(READS), Free, "K get u8 N")
        .reads(bitfield_ro),
];

const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not \
                        supported but i64 is.";

/// The bit positions of an integer field, and the range of values that it can hold.
struct Field {
    bits: Range<u64>,
    values: Range<i128>,
}

/// How to handle a value that does not fit in its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl Field {
    fn parse(arguments: &mut Arguments) -> Result<Field> {
        let (sign, width) = arguments.shift().split_first().ok_or(BAD_TYPE)?;
        let (width, values) = match (sign, reply::parse_decimal(width)) {
            (b'i', Some(width @ 1..=64)) => (width as u32, -1 << (width - 1)..1 << (width - 1)),
            (b'u', Some(width @ 1..=63)) => (width as u32, 0..1 << width),
            _ => return Err(BAD_TYPE.into()),
        };
        let start = match arguments.shift() {
            [b'#', fields @ ..] => bits::offset(fields, width)?,
            offset => bits::offset(offset, 1)?,
        };
        Ok(Field { bits: start..start + u64::from(width), values })
    }

    fn wrap(&self, value: i128) -> i64 {
        let Range { start, end } = self.values;
        (start + (value - start).rem_euclid(end - start)) as i64
    }

    fn handle_overflow(&self, value: i128, overflow: Overflow) -> Option<i64> {
        match overflow {
            Overflow::Wrap => Some(self.wrap(value)),
            Overflow::Saturate => Some(value.clamp(self.values.start, self.values.end - 1) as i64),
            Overflow::Fail => self.values.contains(&value).then_some(value as i64),
        }
    }

    fn read(&self, string: Option<&[u8]>) -> i64 {
        let bits = self.bits.clone().map(|at| bits::bit(string.unwrap_or_default(), at));
        self.wrap(bits.fold(0, |value, bit| 2 * value + i128::from(bit)))
    }

    /// Returns the byte offset of the field, and the bytes of `string` that it overlaps with the
    /// field set to `value`.
    fn bytes_with_value(&self, string: &[u8], value: i64) -> (usize, Vec<u8>) {
        let first = self.bits.start / 8;
        let mut bytes = string[first as usize..self.bits.end.div_ceil(8) as usize].to_vec();
        for (shift, at) in self.bits.clone().rev().enumerate() {
            bits::set_bit(&mut bytes, at - 8 * first, (value >> shift) & 1 == 1);
        }
        (first as usize, bytes)
    }
}

fn parse(arguments: &mut Arguments) -> Result<Vec<(Field, Operation)>> {
    let (mut steps, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(name) = arguments.next() {
        match (&name.to_ascii_uppercase()[..], arguments.len()) {
            (b"GET", 2..) => steps.push((Field::parse(arguments)?, Operation::Get)),
            (name @ (b"SET" | b"INCRBY"), 3..) => {
                let (field, number) = (Field::parse(arguments)?, integer(arguments.shift())?);
                let operation = if name == b"SET" { Operation::Set } else { Operation::Add };
                steps.push((field, operation(number, overflow)));
            }
            (b"OVERFLOW", 1..) => {
                overflow = match &arguments.shift().to_ascii_uppercase()[..] {
                    b"WRAP" => Overflow::Wrap,
                    b"SAT" => Overflow::Saturate,
                    b"FAIL" => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified".into()),
                };
            }
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    Ok(steps)
}

/// Returns the number of bits up to the last one that is written; 0 if none is.
fn end_of_written_bits(steps: &[(Field, Operation)]) -> u64 {
    let writes = steps.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    writes.map(|(field, _)| field.bits.end).max().unwrap_or(0)
}

fn key_use_of_request(request: Arguments) -> KeyFlags {
    let writes = |word: &[u8]| matches!(&word.to_ascii_uppercase()[..], b"SET" | b"INCRBY");
    if request.skip(1).any(writes) { CHANGES } else { READS }
}

fn bitfield_ro(view: View, call: &mut Call) -> Result {
    let (string, steps) = (view.string(call.shift()), parse(&mut call.arguments)?);
    if end_of_written_bits(&steps) > 0 {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    let string = string?;
    reply::array(call.reply, steps.len());
    steps.iter().for_each(|(field, _)| reply::integer(call.reply, field.read(string)));
    Ok(())
}

fn bitfield(store: &mut Store, call: &mut Call) -> Result {
    let (key, steps) = (call.shift(), parse(&mut call.arguments)?);
    let length = bits::length_for(end_of_written_bits(&steps))?;
    if store.string(key)?.map_or(0, <[u8]>::len) < length {
        strings::check_growth(store, key, length)?;
        store.write_at(key, length, &[]);
    }
    reply::array(call.reply, steps.len());
    for (field, operation) in steps {
        let old = field.read(store.get(key));
        let new = match operation {
            Operation::Get => Some(old),
            // For an unsigned field, Redis takes a negative value as a very large one.
            Operation::Set(value, overflow) if field.values.start == 0 => {
                field.handle_overflow(value.cast_unsigned().into(), overflow)
            }
            Operation::Set(value, overflow) => field.handle_overflow(value.into(), overflow),
            Operation::Add(more, overflow) => {
                field.handle_overflow(i128::from(old) + i128::from(more), overflow)
            }
        };
        let Some(new) = new else {
            reply::null(call.reply);
            continue;
        };
        if new != old {
            let (offset, bytes) = field.bytes_with_value(store.get(key).unwrap_or_default(), new);
            store.write_at(key, offset, &bytes);
        }
        reply::integer(call.reply, if let Operation::Set(..) = operation { old } else { new });
    }
    Ok(())
}
