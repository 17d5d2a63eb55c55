//! The `cjson` library. A standard JSON parser cannot be used, because cjson strings may contain
//! arbitrary bytes, and scripts rely on its number handling and error messages.

mod decode;
mod encode;

use std::ops::RangeInclusive;

use lua::Value;

use super::native::{Call, Library, MAX_DEPTH, NativeError, NativeResult};

pub const CJSON: Library = &[
    ("encode", encode::encode),
    ("decode", decode::decode),
    ("encode_max_depth", |call| {
        integer_option(call, 0, 1..=UNLIMITED, |all| &mut all.encode_depth)
    }),
    ("decode_max_depth", |call| {
        integer_option(call, 0, 1..=UNLIMITED, |all| &mut all.decode_depth)
    }),
    ("encode_number_precision", |call| integer_option(call, 0, 1..=14, |all| &mut all.digits)),
    ("encode_keep_buffer", |call| switch_option(call, |all| &mut all.keeps_buffer)),
    ("encode_invalid_numbers", |call| switch_option(call, |all| &mut all.encodes_invalid)),
    ("decode_invalid_numbers", |call| switch_option(call, |all| &mut all.decodes_invalid)),
    ("encode_sparse_array", |call| {
        switch_option(call, |all| &mut all.converts_sparse)?;
        integer_option(call, 1, 0..=UNLIMITED, |all| &mut all.sparse_ratio)?;
        integer_option(call, 2, 0..=UNLIMITED, |all| &mut all.sparse_safe_length)
    }),
];

const UNLIMITED: i64 = i32::MAX as i64;

/// The bytes that have a single-character escape, and the corresponding escape characters.
const ESCAPED_BYTES: &[u8] = b"\"\\/\x08\x0c\n\r\t";
const ESCAPE_LETTERS: &[u8] = b"\"\\/bfnrt";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Switch {
    Off,
    On,
    Null,
}

/// The cjson settings, which a script can change for the rest of its run.
#[derive(Debug)]
pub struct Options {
    encode_depth: usize,
    decode_depth: usize,
    digits: usize,
    keeps_buffer: Switch,
    encodes_invalid: Switch,
    decodes_invalid: Switch,
    converts_sparse: Switch,
    sparse_ratio: usize,
    /// The length up to which an array may have any number of holes.
    sparse_safe_length: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            encode_depth: MAX_DEPTH,
            decode_depth: MAX_DEPTH,
            digits: 14,
            keeps_buffer: Switch::On,
            encodes_invalid: Switch::Off,
            decodes_invalid: Switch::On,
            converts_sparse: Switch::Off,
            sparse_ratio: 2,
            sparse_safe_length: 10,
        }
    }
}

/// Sets an option if the argument is there, and returns its value.
fn integer_option(
    call: &mut Call,
    at: usize,
    valid: RangeInclusive<i64>,
    option: fn(&mut Options) -> &mut usize,
) -> NativeResult {
    let old = *option(&mut call.settings.json);
    let new = call.integer_or(at, old as i64)?;
    if !valid.contains(&new) {
        let text = format!("expected integer between {} and {}", valid.start(), valid.end());
        return Err(NativeError::Argument(at, text));
    }
    *option(&mut call.settings.json) = new as usize;
    call.push_number(new as f64)
}

fn switch_option(call: &mut Call, option: fn(&mut Options) -> &mut Switch) -> NativeResult {
    let new = match call.value(0) {
        Value::Nil => *option(&mut call.settings.json),
        Value::Boolean(true) => Switch::On,
        Value::Boolean(false) => Switch::Off,
        _ => match call.bytes(0)? {
            b"on" => Switch::On,
            b"off" => Switch::Off,
            b"null" => Switch::Null,
            _ => return Err(NativeError::Argument(0, "invalid option".into())),
        },
    };
    *option(&mut call.settings.json) = new;
    if new == Switch::Null {
        call.push_message("null")
    } else {
        call.push(Value::Boolean(new == Switch::On))
    }
}

fn expect_one_argument(call: &Call) -> NativeResult {
    if call.count == 1 {
        Ok(())
    } else {
        Err(NativeError::Argument(0, "expected 1 argument".into()))
    }
}
