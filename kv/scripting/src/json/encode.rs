//! `cjson.encode`.

use lua::{Table, Value};

use super::{ESCAPE_LETTERS, ESCAPED_BYTES, Switch, expect_one_argument};
use crate::budget::VALUE_PRICE;
use crate::native::{Call, MAX_DEPTH, NativeError, NativeResult, count_keys, fields, new_buffer};
use crate::numbers;

pub fn encode(call: &mut Call) -> NativeResult {
    expect_one_argument(call)?;
    let mut out = new_buffer();
    put_value(call, call.value(0), 1, &mut out)?;
    call.push_bytes(&out)
}

fn serialise_error(kind: &str, reason: &str) -> NativeError {
    format!("Cannot serialise {kind}: {reason}").into()
}

fn put_value<'a>(
    call: &Call<'_, 'a>,
    value: Value<'a>,
    depth: usize,
    out: &mut Vec<u8>,
) -> NativeResult {
    match value {
        Value::Nil | Value::Null => call.append(out, b"null"),
        Value::Boolean(yes) => call.append(out, if yes { b"true" } else { b"false" }),
        Value::String(string) => put_string(call, string.bytes(), out),
        Value::Table(_) if depth > call.settings.json.encode_depth.min(MAX_DEPTH) => {
            Err(format!("Cannot serialise, excessive nesting ({depth})").into())
        }
        Value::Table(table) => put_table(call, table, depth + 1, out),
        other => call.append(out, print_number(call, other, "type not supported")?.as_bytes()),
    }
}

/// Formats a number. Fails with `reason` if `value` has another type.
fn print_number(call: &Call, value: Value, reason: &str) -> NativeResult<String> {
    let Value::Number(number) = value else {
        return Err(serialise_error(value.type_name(), reason));
    };
    match call.settings.json.encodes_invalid {
        Switch::Off if !number.is_finite() => {
            Err(serialise_error("number", "must not be NaN or Inf"))
        }
        Switch::Null if !number.is_finite() => Ok("null".into()),
        _ => numbers::print(number, call.settings.json.digits, call.budget),
    }
}

fn put_string(call: &Call, string: &[u8], out: &mut Vec<u8>) -> NativeResult {
    call.budget.spend(VALUE_PRICE + string.len() / 2)?;
    call.budget.check_buffer(out.len() + string.len())?;
    out.push(b'"');
    let mut rest = string;
    let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f);
    while let Some(plain) = rest.iter().position(is_special) {
        out.extend_from_slice(&rest[..plain]);
        let byte = rest[plain];
        match ESCAPED_BYTES.iter().position(|escaped| *escaped == byte) {
            Some(at) => out.extend([b'\\', ESCAPE_LETTERS[at]]),
            None => {
                let [high, low] =
                    [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
                call.append(out, &[b'\\', b'u', b'0', b'0', high, low])?;
            }
        }
        rest = &rest[plain + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
    Ok(())
}

/// Returns the table's length if it is encoded as a JSON array, or `None` if it is an object.
fn array_length<'a>(call: &Call<'_, 'a>, table: Table<'a>) -> NativeResult<Option<usize>> {
    let (count, Some(length @ 1..)) = count_keys(call.state, table, call.budget)? else {
        return Ok(None);
    };
    let options = &call.settings.json;
    let longest = count.saturating_mul(options.sparse_ratio).max(options.sparse_safe_length);
    match options.converts_sparse {
        _ if options.sparse_ratio == 0 || length <= longest => Ok(Some(length)),
        Switch::Off => Err(serialise_error("table", "excessively sparse array")),
        _ => Ok(None),
    }
}

fn put_table<'a>(
    call: &Call<'_, 'a>,
    table: Table<'a>,
    depth: usize,
    out: &mut Vec<u8>,
) -> NativeResult {
    if let Some(length) = array_length(call, table)? {
        for index in 1..=length {
            out.push(if index == 1 { b'[' } else { b',' });
            put_value(call, table.element(index as i64), depth, out)?;
        }
        return call.append(out, b"]");
    }
    out.push(b'{');
    for field in fields(call.state, table, call.budget) {
        let (key, value) = field?;
        match key {
            Value::String(name) => put_string(call, name.bytes(), out)?,
            other => {
                let name = print_number(call, other, "table key must be a number or string")?;
                put_string(call, name.as_bytes(), out)?;
            }
        }
        out.push(b':');
        put_value(call, value, depth, out)?;
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    call.append(out, b"}")
}
