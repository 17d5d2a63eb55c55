//! The library `cmsgpack`: MessagePack without its binary and extension types.

use lua::{Scalar, Stack, Table, Value, canonicalize_nan};

use super::budget::{Budget, Rules, VALUE_PRICE};
use super::calls;
use super::native::{Call, Library, MAX_DEPTH, NativeResult, count_keys, fields, new_buffer};
use super::numbers::truncate;

pub const CMSGPACK: Library = &[
    ("pack", pack),
    ("unpack", |call| unpack(call, 0, 0)),
    ("unpack_one", |call| unpack(call, 1, call.integer_or(1, 0)?)),
    ("unpack_limit", |call| unpack(call, call.integer(1)?, call.integer_or(2, 0)?)),
];

/// Tables nested this deeply are packed as nil, which also terminates cycles.
const MAX_PACKED_DEPTH: usize = 16;

/// The memory that counts for each unpacked value. It is replicated state, so it must not depend on
/// the compiler's layout of a `Value`.
const BYTES_PER_VALUE: usize = 16;

// MessagePack format markers. The markers of wider numbers and lengths directly follow the
// narrowest one. The short forms hold their value or length in the marker itself.
const SHORT_MAP: u8 = 0x80;
const SHORT_ARRAY: u8 = 0x90;
const SHORT_STRING: u8 = 0xa0;
const NIL: u8 = 0xc0;
const FALSE: u8 = 0xc2;
const TRUE: u8 = 0xc3;
const FLOAT: u8 = 0xca;
const DOUBLE: u8 = 0xcb;
const UNSIGNED_8: u8 = 0xcc;
const SIGNED_8: u8 = 0xd0;
const SIGNED_64: u8 = 0xd3;
const STRING_8: u8 = 0xd9;
const ARRAY_16: u8 = 0xdc;
const MAP_16: u8 = 0xde;
const SHORT_NEGATIVE: u8 = 0xe0;

fn pack(call: &mut Call) -> NativeResult {
    if call.count == 0 {
        return Err("bad argument #0 to 'pack' (MessagePack pack needs input.)".into());
    }
    let mut out = new_buffer();
    (0..call.count).try_for_each(|at| put_value(call, call.value(at), 0, &mut out))?;
    call.push_bytes(&out)
}

fn put_value<'a>(
    call: &Call<'_, 'a>,
    value: Value<'a>,
    depth: usize,
    out: &mut Vec<u8>,
) -> NativeResult {
    call.budget.spend(VALUE_PRICE)?;
    call.budget.check_buffer(out.len())?;
    match value {
        Value::Boolean(yes) => out.push(if yes { TRUE } else { FALSE }),
        Value::String(string) => {
            let bytes = string.bytes();
            match bytes.len() {
                length @ 0..32 => out.push(SHORT_STRING + length as u8),
                length => put_narrowest(STRING_8, 1, length as i64, out),
            }
            call.append(out, bytes)?;
        }
        Value::Table(table) if depth < MAX_PACKED_DEPTH => put_table(call, table, depth + 1, out)?,
        Value::Number(number) => put_number(number, out),
        _ => out.push(NIL),
    }
    Ok(())
}

/// Appends a number in the narrowest format that holds it, starting from `marker`, whose payload
/// has `size` bytes.
fn put_narrowest(mut marker: u8, mut size: usize, number: i64, out: &mut Vec<u8>) {
    let bits = if number < 0 { 65 - number.leading_ones() } else { 64 - number.leading_zeros() };
    while size * 8 < bits as usize {
        (marker, size) = (marker + 1, size * 2);
    }
    out.push(marker);
    out.extend(&number.to_be_bytes()[8 - size..]);
}

fn put_number(number: f64, out: &mut Vec<u8>) {
    match Some(truncate(number)).filter(|whole| *whole as f64 == number) {
        Some(whole @ -32..128) => out.push(whole as u8),
        Some(whole) => put_narrowest(if whole < 0 { SIGNED_8 } else { UNSIGNED_8 }, 1, whole, out),
        None if f64::from(number as f32) == number => {
            out.extend([FLOAT].into_iter().chain((number as f32).to_be_bytes()))
        }
        None => out.extend([DOUBLE].into_iter().chain(canonicalize_nan(number).to_be_bytes())),
    }
}

fn put_table<'a>(
    call: &Call<'_, 'a>,
    table: Table<'a>,
    depth: usize,
    out: &mut Vec<u8>,
) -> NativeResult {
    let (count, highest) = count_keys(call.state, table, call.budget)?;
    let is_array = highest == Some(count);
    let (short, long) = if is_array { (SHORT_ARRAY, ARRAY_16) } else { (SHORT_MAP, MAP_16) };
    match count {
        0..16 => out.push(short + count as u8),
        _ => put_narrowest(long, 2, count as i64, out),
    }
    if is_array {
        return (1..=count)
            .try_for_each(|index| put_value(call, table.element(index as i64), depth, out));
    }
    fields(call.state, table, call.budget).try_for_each(|field| {
        let (key, value) = field?;
        put_value(call, key, depth, out)?;
        put_value(call, value, depth, out)
    })
}

/// Returns the next offset and at most `limit` values; with neither limit nor offset, all values.
fn unpack(call: &mut Call, limit: i64, offset: i64) -> NativeResult {
    let bytes = call.bytes(0)?;
    if limit < 0 || offset < 0 {
        return Err(format!(
            "Invalid request to unpack with offset of {offset} and limit of {limit}."
        )
        .into());
    }
    let beyond = || format!("Start offset {offset} greater than input length {}.", bytes.len());
    let mut rest = bytes.get(offset as usize..).ok_or_else(beyond)?;
    let (takes_all, mut values) = (limit == 0 && offset == 0, Vec::new());
    // Below level 14, the values pass through a table, whose memory and searches count.
    let table = (call.budget.rules() < Rules::Level14).then(|| call.new_table()).transpose()?;
    while !rest.is_empty() && (takes_all || values.len() < limit as usize) {
        let value = take_value(call, &mut rest, 0)?;
        values.push(value);
        match table {
            Some(table) => call.state.set_element(table, values.len(), value),
            None => call.budget.check_buffer(values.len() * BYTES_PER_VALUE)?,
        }
    }
    if !takes_all {
        call.push_number(if rest.is_empty() { -1.0 } else { (bytes.len() - rest.len()) as f64 })?;
    }
    (1..)
        .zip(values)
        .try_for_each(|(index, value)| call.push(table.map_or(value, |table| table.element(index))))
}

fn take<'a>(rest: &mut &'a [u8], size: u64) -> NativeResult<&'a [u8]> {
    Ok(rest.split_off(..size as usize).ok_or("Missing bytes in input.")?)
}

fn take_unsigned(rest: &mut &[u8], size: u64) -> NativeResult<u64> {
    Ok(take(rest, size)?.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte)))
}

fn take_number(marker: u8, rest: &mut &[u8]) -> NativeResult<f64> {
    Ok(match marker {
        ..SHORT_MAP | SHORT_NEGATIVE.. => (marker as i8).into(),
        FLOAT => f32::from_bits(take_unsigned(rest, 4)? as u32).into(),
        DOUBLE => f64::from_bits(take_unsigned(rest, 8)?),
        UNSIGNED_8..SIGNED_8 => take_unsigned(rest, 1 << (marker - UNSIGNED_8))? as f64,
        SIGNED_8..=SIGNED_64 => {
            let size = 1 << (marker - SIGNED_8);
            let unused = 64 - 8 * size;
            ((take_unsigned(rest, size)? << unused) as i64 >> unused) as f64
        }
        _ => return Err("Bad data format in input.".into()),
    })
}

/// A decoded scalar, or the header of an array or map.
enum Head<'a> {
    Scalar(Scalar<'a>),
    /// The marker of the short form, and the length.
    Table(u8, u64),
}

fn take_head<'a>(rest: &mut &'a [u8]) -> NativeResult<Head<'a>> {
    let marker = take(rest, 1)?[0];
    let (kind, length) = match marker {
        NIL => return Ok(Head::Scalar(Scalar::Nil)),
        FALSE | TRUE => return Ok(Head::Scalar(Scalar::Boolean(marker == TRUE))),
        SHORT_MAP..SHORT_STRING => (marker & 0xf0, u64::from(marker & 15)),
        SHORT_STRING..NIL => (SHORT_STRING, u64::from(marker - SHORT_STRING)),
        STRING_8..ARRAY_16 => (SHORT_STRING, take_unsigned(rest, 1 << (marker - STRING_8))?),
        ARRAY_16..MAP_16 => (SHORT_ARRAY, take_unsigned(rest, 2 << (marker - ARRAY_16))?),
        MAP_16..SHORT_NEGATIVE => (SHORT_MAP, take_unsigned(rest, 2 << (marker - MAP_16))?),
        _ => return Ok(Head::Scalar(Scalar::Number(canonicalize_nan(take_number(marker, rest)?)))),
    };
    Ok(match kind {
        SHORT_STRING => Head::Scalar(Scalar::String(take(rest, length)?)),
        _ => Head::Table(kind, length),
    })
}

/// The fast path for `cmsgpack.unpack`. Declines unless the values fit on the stack and all map
/// keys are strings.
pub fn shortcut(stack: &mut Stack, budget: &Budget) -> Option<()> {
    let Scalar::String(mut rest) = stack.arguments().next()?? else { return None };
    while !rest.is_empty() {
        push_value(stack, budget, &mut rest)?;
    }
    Some(())
}

fn push_value(stack: &mut Stack, budget: &Budget, rest: &mut &[u8]) -> Option<()> {
    let (kind, length) = match take_head(rest).ok()? {
        Head::Scalar(scalar) => return calls::push(stack, budget, scalar),
        Head::Table(kind, length) => (kind, length),
    };
    // Reserving memory would change the length of a list with nils, and the order of `pairs`.
    calls::push_table(stack, budget, 0, 0)?;
    (1..=length as usize).try_for_each(|index| {
        push_value(stack, budget, rest)?;
        match kind {
            SHORT_ARRAY => stack.set_element(index),
            _ => push_value(stack, budget, rest).and_then(|()| stack.set_field()),
        }
    })
}

fn take_value<'a>(call: &Call<'_, 'a>, rest: &mut &[u8], depth: usize) -> NativeResult<Value<'a>> {
    call.budget.spend(VALUE_PRICE)?;
    let (kind, length) = match take_head(rest)? {
        Head::Scalar(Scalar::Nil) => return Ok(Value::Nil),
        Head::Scalar(Scalar::Boolean(yes)) => return Ok(Value::Boolean(yes)),
        Head::Scalar(Scalar::Number(number)) => return Ok(Value::Number(number)),
        Head::Scalar(Scalar::String(string)) => return call.new_string(string),
        Head::Table(kind, length) => (kind, length),
    };
    if depth == MAX_DEPTH {
        return Err("Too many nested tables in input.".into());
    }
    let table = call.new_table()?;
    for index in 1..=length as usize {
        let first = take_value(call, rest, depth + 1)?;
        match kind {
            SHORT_ARRAY => call.state.set_element(table, index, first),
            _ => call.set(table, first, take_value(call, rest, depth + 1)?)?,
        }
    }
    Ok(Value::Table(table))
}
