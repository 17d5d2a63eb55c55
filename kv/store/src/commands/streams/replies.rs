//! The parts of replies about streams.

use crate::commands::collection_helpers::put_each;
use crate::keyspace::typed::STREAM_BLOCK_WORK;
use crate::keyspace::view::View;
use crate::memory::stream::{Entry, Id};
use crate::protocol::error::{Error, Result};
use crate::protocol::reply::{self, quotable};

pub fn put_id(reply: &mut Vec<u8>, id: Id) {
    let (mut text, mut at) =
        ([b'-'; 2 * reply::MAX_DECIMAL_LENGTH + 1], 2 * reply::MAX_DECIMAL_LENGTH + 2);
    for mut half in id.halves().into_iter().rev() {
        at -= 1;
        for _ in 0..=half.checked_ilog10().unwrap_or(0) {
            at -= 1;
            (text[at], half) = (b'0' + (half % 10) as u8, half / 10);
        }
    }
    reply::bulk(reply, &text[at..]);
}

pub fn put_entry(reply: &mut Vec<u8>, entry: Entry) {
    reply::array(reply, 2);
    put_id(reply, entry.id);
    reply::array(reply, entry.words().count());
    entry.words().for_each(|word| reply::bulk(reply, word));
}

/// Appends an array whose length is not known in advance, by inserting the header afterwards.
pub fn put_array<T>(
    view: View,
    reply: &mut Vec<u8>,
    parts: impl IntoIterator<Item = T>,
    put: impl FnMut(&mut Vec<u8>, T),
) -> Result {
    let (begin, mut count, mut header) = (reply.len(), 0, Vec::new());
    put_each(view, reply, parts.into_iter().inspect(|_| count += 1), put)?;
    view.spend(STREAM_BLOCK_WORK + count);
    reply::array(&mut header, count);
    reply.splice(begin..begin, header);
    Ok(())
}

pub fn put_entries<'a>(
    view: View,
    reply: &mut Vec<u8>,
    entries: impl Iterator<Item = Entry<'a>>,
) -> Result {
    put_array(view, reply, entries, put_entry)
}

/// Returns an error that quotes two names.
fn error_with_names([before, between, after]: [&str; 3], one: &[u8], other: &[u8]) -> Error {
    let [one, other] = [one, other].map(|name| quotable(name, 1024));
    [before.as_bytes(), one, between.as_bytes(), other, after.as_bytes()].concat().into()
}

/// Returns the error for commands that do not distinguish a missing key from a missing group.
pub fn no_key_or_group(key: &[u8], group: &[u8], end: &str) -> Error {
    error_with_names(
        ["NOGROUP No such key '", "' or consumer group '", &format!("'{end}")],
        key,
        group,
    )
}

pub fn no_group(key: &[u8], group: &[u8]) -> Error {
    error_with_names(["NOGROUP No such consumer group '", "' for key name '", "'"], group, key)
}

/// Returns the error for a subcommand with invalid arguments.
pub fn subcommand_syntax_error(name: &str) -> Error {
    let (container, subcommand) = name.split_once('|').unwrap_or_default();
    let container = container.to_uppercase();
    format!("ERR unknown subcommand or wrong number of arguments for '{subcommand}'. Try {container} HELP.").into()
}
