//! `BITFIELD`: integers of any width, at any bit of a string.

use std::ops::Range;

use messages::Level;

use super::arguments::Arguments;
use super::categories::FAST;
use super::command::{Command, Handled, Keys, fallible, integer, read, since, write};
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{Store, bits};

pub const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        write("bitfield", -2, Keys::First, fallible!(bitfield)),
        read("bitfield_ro", -2, Keys::First, fallible!(bitfield_ro)).with(FAST),
    ],
);

const BAD_TYPE: &str = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not \
                        supported but i64 is.";

/// The place and the type of an integer.
struct Field {
    bits: Range<u64>,
    values: Range<i128>,
}

/// What becomes of a value that does not fit its field.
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
    fn parse(arguments: &mut Arguments) -> Handled<Field> {
        let (sign, width) = arguments.shift().split_first().ok_or(BAD_TYPE)?;
        let (width, values) = match (sign, reply::parse_decimal(width)) {
            (b'i', Some(width @ 1..=64)) => (width as u32, -1 << (width - 1)..1 << (width - 1)),
            (b'u', Some(width @ 1..=63)) => (width as u32, 0..1 << width),
            _ => return Err(BAD_TYPE),
        };
        let start = match arguments.shift() {
            [b'#', fields @ ..] => bits::offset(fields, width)?,
            offset => bits::offset(offset, 1)?,
        };
        Ok(Field { bits: start..start + u64::from(width), values })
    }

    fn wrapped(&self, value: i128) -> i64 {
        let Range { start, end } = self.values;
        (start + (value - start).rem_euclid(end - start)) as i64
    }

    fn fitted(&self, value: i128, overflow: Overflow) -> Option<i64> {
        match overflow {
            Overflow::Wrap => Some(self.wrapped(value)),
            Overflow::Saturate => Some(value.clamp(self.values.start, self.values.end - 1) as i64),
            Overflow::Fail => self.values.contains(&value).then_some(value as i64),
        }
    }

    fn read(&self, string: Option<&[u8]>) -> i64 {
        let bits = self.bits.clone().map(|at| bits::bit(string.unwrap_or_default(), at));
        self.wrapped(bits.fold(0, |value, bit| 2 * value + i128::from(bit)))
    }

    fn write(&self, string: &mut [u8], value: i64) {
        for (shift, at) in self.bits.clone().rev().enumerate() {
            bits::set_bit(string, at, (value >> shift) & 1 == 1);
        }
    }
}

fn parse(arguments: &mut Arguments) -> Handled<Vec<(Field, Operation)>> {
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
                    _ => return Err("ERR Invalid OVERFLOW type specified"),
                };
            }
            _ => return Err(SYNTAX_ERROR),
        }
    }
    Ok(steps)
}

/// Returns the number of bits up to the last one that is written; 0 if none is.
fn written_end(steps: &[(Field, Operation)]) -> u64 {
    let writes = steps.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    writes.map(|(field, _)| field.bits.end).max().unwrap_or(0)
}

fn bitfield_ro(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (string, steps) = (view.string(arguments.shift()), parse(arguments)?);
    if written_end(&steps) > 0 {
        return Err("ERR BITFIELD_RO only supports the GET subcommand");
    }
    let string = string?;
    reply::array(reply, steps.len());
    steps.iter().for_each(|(field, _)| reply::integer(reply, field.read(string)));
    Ok(())
}

fn bitfield(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, steps) = (arguments.shift(), parse(arguments)?);
    let length = bits::length_for(written_end(&steps))?;
    if store.string(key)?.map_or(0, <[u8]>::len) < length {
        store.change(key, |pair| pair.write_at(length, &[]));
    }
    reply::array(reply, steps.len());
    for (field, operation) in steps {
        let old = field.read(store.get(key));
        let new = match operation {
            Operation::Get => Some(old),
            // For an unsigned field, Redis takes a negative value as a very large one.
            Operation::Set(value, overflow) if field.values.start == 0 => {
                field.fitted(value.cast_unsigned().into(), overflow)
            }
            Operation::Set(value, overflow) => field.fitted(value.into(), overflow),
            Operation::Add(more, overflow) => {
                field.fitted(i128::from(old) + i128::from(more), overflow)
            }
        };
        let Some(new) = new else {
            reply::null(reply);
            continue;
        };
        if new != old {
            store.change(key, |pair| pair.change_padded(length, |all| field.write(all, new)));
        }
        reply::integer(reply, if let Operation::Set(..) = operation { old } else { new });
    }
    Ok(())
}
