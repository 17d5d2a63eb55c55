//! Commands on parts of strings.

use std::ops::Range;

use messages::Level;

use super::arguments::Arguments;
use super::command::{Command, Handled, Keys, fallible, integer, read, since, write};
use super::strings::TOO_LONG;
use super::view::View;
use super::{MAX_VALUE, Store, reply};

pub const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        read("getrange", 4, Keys::First, fallible!(getrange)),
        read("substr", 4, Keys::First, fallible!(getrange)),
        write("setrange", 4, Keys::First, fallible!(setrange)),
    ],
);

/// Returns the places from `first` to `last` among `length`. Negative ones count from the end, and
/// those before the beginning mean the first place.
pub fn between(first: i64, last: i64, length: usize) -> Range<usize> {
    let place =
        |at: i64| (if at < 0 { at + length as i64 } else { at }).clamp(0, length as i64) as usize;
    let end = length.min(place(last) + 1);
    place(first).min(end)..end
}

/// Returns whether both places count from the end, and are in the wrong order.
pub fn is_reversed(first: i64, last: i64) -> bool {
    last < first && first < 0
}

fn getrange(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    let (first, last) = (integer(arguments.shift())?, integer(arguments.shift())?);
    let string = view.string(key)?.unwrap_or_default();
    let range = if is_reversed(first, last) { 0..0 } else { between(first, last, string.len()) };
    reply::bulk(reply, &string[range]);
    Ok(())
}

fn setrange(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, offset, bytes) = (arguments.shift(), arguments.shift(), arguments.shift());
    let offset = u64::try_from(integer(offset)?).or(Err("ERR offset is out of range"))?;
    store.string(key)?;
    if !bytes.is_empty() {
        if offset + bytes.len() as u64 > MAX_VALUE as u64 {
            return Err(TOO_LONG);
        }
        store.change(key, |pair| pair.write_at(offset as usize, bytes));
    }
    reply::count(reply, store.get(key).map_or(0, <[u8]>::len));
    Ok(())
}
