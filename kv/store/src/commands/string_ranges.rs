//! Commands on parts of strings.

use std::ops::Range;

use crate::commands::row::Price::{Free, Growth};
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::strings::{TOO_LONG, check_growth};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::protocol::categories::STRING;
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{READS, UPDATES, key};
use crate::protocol::limits::MAX_VALUE;
use crate::protocol::numbers::integer;
use crate::protocol::reply;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("getrange", 4, NINTH, &[STRING], key(READS), Free, "K 0 N")
        .reads(getrange),
    row("substr", 4, NINTH, &[STRING], key(READS), Free, "K 0 N")
        .reads(getrange),
    row("setrange", 4, NINTH, &[STRING], key(UPDATES), Growth(0), "K N N")
        .grows(setrange),
];

/// Converts inclusive indexes to a range within `length`. Negative indexes count from the end, and
/// are clamped to 0 if they lie before the start.
pub fn resolve_range(first: i64, last: i64, length: usize) -> Range<usize> {
    let place =
        |at: i64| (if at < 0 { at + length as i64 } else { at }).clamp(0, length as i64) as usize;
    let end = length.min(place(last) + 1);
    place(first).min(end)..end
}

/// Returns whether both indexes are negative and in descending order.
pub fn is_reversed(first: i64, last: i64) -> bool {
    last < first && first < 0
}

fn getrange(view: View, call: &mut Call) -> Result {
    let key = call.shift();
    let (first, last) = (integer(call.shift())?, integer(call.shift())?);
    let string = view.string(key)?.unwrap_or_default();
    let range =
        if is_reversed(first, last) { 0..0 } else { resolve_range(first, last, string.len()) };
    reply::bulk(call.reply, &string[range]);
    Ok(())
}

fn setrange(store: &mut Store, call: &mut Call) -> Result {
    let (key, offset, bytes) = (call.shift(), call.shift(), call.shift());
    let offset = u64::try_from(integer(offset)?).or(Err("ERR offset is out of range"))?;
    store.string(key)?;
    if !bytes.is_empty() {
        if offset + bytes.len() as u64 > MAX_VALUE as u64 {
            return Err(Error::over_limit(TOO_LONG));
        }
        check_growth(store, key, offset as usize + bytes.len())?;
        store.write_at(key, offset as usize, bytes);
    }
    reply::count(call.reply, store.get(key).map_or(0, <[u8]>::len));
    Ok(())
}
