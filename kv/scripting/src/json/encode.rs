//! `cjson.encode`.

use lua::{Table, Value};

use super::{ESCAPED, LETTERS, Switch, expect_one_argument};
use crate::budget::VALUE;
use crate::native::{Call, Failure, MAX_DEPTH, Outcome, buffer, fields, shape};
use crate::numbers;

pub fn encode(call: &mut Call) -> Outcome {
    expect_one_argument(call)?;
    let mut out = buffer();
    put(call, call.value(0), 1, &mut out)?;
    call.push_bytes(&out)
}

fn cannot(kind: &str, reason: &str) -> Failure {
    format!("Cannot serialise {kind}: {reason}").into()
}

fn put<'a>(call: &Call<'_, 'a>, value: Value<'a>, depth: usize, out: &mut Vec<u8>) -> Outcome {
    match value {
        Value::Nil | Value::Null => call.append(out, b"null"),
        Value::Boolean(yes) => call.append(out, if yes { b"true" } else { b"false" }),
        Value::String(string) => put_string(call, string.bytes(), out),
        Value::Table(_) if depth > call.settings.json.encode_depth.min(MAX_DEPTH) => {
            Err(format!("Cannot serialise, excessive nesting ({depth})").into())
        }
        Value::Table(table) => put_table(call, table, depth + 1, out),
        other => call.append(out, print(call, other, "type not supported")?.as_bytes()),
    }
}

/// Prints a number. For another value, fails with `reason`.
fn print(call: &Call, value: Value, reason: &str) -> Outcome<String> {
    let Value::Number(number) = value else { return Err(cannot(value.type_name(), reason)) };
    match call.settings.json.encodes_invalid {
        Switch::Off if !number.is_finite() => Err(cannot("number", "must not be NaN or Inf")),
        Switch::Null if !number.is_finite() => Ok("null".into()),
        _ => numbers::print(number, call.settings.json.digits, call.budget),
    }
}

fn put_string(call: &Call, string: &[u8], out: &mut Vec<u8>) -> Outcome {
    call.budget.spend(VALUE + string.len() / 2)?;
    call.budget.hold(out.len() + string.len())?;
    out.push(b'"');
    let mut rest = string;
    let is_special = |byte: &u8| matches!(byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f);
    while let Some(plain) = rest.iter().position(is_special) {
        out.extend_from_slice(&rest[..plain]);
        let byte = rest[plain];
        match ESCAPED.iter().position(|escaped| *escaped == byte) {
            Some(at) => out.extend([b'\\', LETTERS[at]]),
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

/// Returns the length of a table that is written as an array.
fn array_length<'a>(call: &Call<'_, 'a>, table: Table<'a>) -> Outcome<Option<usize>> {
    let (count, Some(length @ 1..)) = shape(call.state, table, call.budget)? else {
        return Ok(None);
    };
    let options = &call.settings.json;
    let longest = count.saturating_mul(options.sparse_ratio).max(options.never_sparse);
    match options.converts_sparse {
        _ if options.sparse_ratio == 0 || length <= longest => Ok(Some(length)),
        Switch::Off => Err(cannot("table", "excessively sparse array")),
        _ => Ok(None),
    }
}

fn put_table<'a>(
    call: &Call<'_, 'a>,
    table: Table<'a>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Outcome {
    if let Some(length) = array_length(call, table)? {
        for index in 1..=length {
            out.push(if index == 1 { b'[' } else { b',' });
            put(call, table.element(index as i64), depth, out)?;
        }
        return call.append(out, b"]");
    }
    out.push(b'{');
    for field in fields(call.state, table, call.budget) {
        let (key, value) = field?;
        match key {
            Value::String(name) => put_string(call, name.bytes(), out)?,
            other => {
                let name = print(call, other, "table key must be a number or string")?;
                put_string(call, name.as_bytes(), out)?;
            }
        }
        out.push(b':');
        put(call, value, depth, out)?;
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    call.append(out, b"}")
}
