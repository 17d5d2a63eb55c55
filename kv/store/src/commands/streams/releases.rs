//! What a link takes of the commands with which Redis 8.2 and later treat entries that groups refer
//! to: `XNACK`, which clients do not have here, and below level 12 the [deletions](super::deletions).

use super::deletions::{References, afford};
use super::ids;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::store::Store;
use crate::memory::deadline::Scale;
use crate::memory::element::End::Front;
use crate::memory::stream::groups::{OF_PENDING, Pending};
use crate::memory::stream::{Excess, Id};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::STREAM;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, UPDATES, key};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, SYNTAX_ERROR};

/// These are in no table. Nobody reads their replies.
#[rustfmt::skip]
pub const ONLY_FED: &[Row] = &[
    row("xdelex", -5, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .tells("xdel").writes(|store, call| delete(store, call, false)),
    row("xackdel", -6, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .tells("xdel").writes(|store, call| delete(store, call, true)),
    row("xnack", -7, TENTH, &[STREAM], key(UPDATES), PerArgument, "")
        .unpublished().writes(xnack),
];

/// Trims a stream entry by entry, and returns how many have gone.
pub fn trim(store: &mut Store, key: &[u8], excess: Excess, references: References) -> Result<u64> {
    let Some(stream) = store.view().stream(key)? else { return Ok(0) };
    let mut going = Vec::new();
    for id in stream.entries(Id::ZERO..=Id::MAX, Front).map(|entry| entry.id) {
        match excess {
            Excess::Above(most) if stream.len - going.len() as u64 <= most => break,
            Excess::Before(first) if id >= first => break,
            _ => afford(store.view(), stream, 1)?,
        }
        going.extend((!references.prevent(stream, id)).then_some(id));
    }
    store.edit_stream(key, |stream| references.trim(stream, &going));
    Ok(going.len() as u64)
}

/// Takes the ids behind `IDS` and their number. `option` gets each other word.
fn parse<'a>(
    rest: &mut Arguments<'a>,
    mut option: impl FnMut(&[u8], &mut Arguments<'a>) -> Option<()>,
) -> Result<Vec<Id>> {
    let mut ids = Vec::new();
    while let Some(word) = rest.next() {
        if word.eq_ignore_ascii_case(b"IDS") {
            let count = at_least(1, rest.shift(), SYNTAX_ERROR)?;
            ids = ids::all(rest.first(count))?;
            rest.nth(count - 1).ok_or(SYNTAX_ERROR)?;
        } else {
            option(&word.to_ascii_uppercase(), rest).ok_or(SYNTAX_ERROR)?;
        }
    }
    Ok(ids)
}

fn delete(store: &mut Store, call: &mut Call, has_group: bool) -> Result {
    let (key, name) = (call.shift(), has_group.then(|| call.shift()));
    let mut references = References::default();
    let ids =
        parse(&mut call.arguments, |word, _| References::named(word).map(|it| references = it))?;
    reply::ok(call.reply);
    let Some(stream) = store.view().stream(key)? else { return Ok(()) };
    afford(store.view(), stream, ids.len())?;
    let group = name.map(|name| stream.group(name));
    store.edit_stream(key, |stream| {
        for id in ids {
            if group.is_none_or(|group| group.is_some_and(|it| stream.acknowledge(it, id))) {
                references.delete(stream, id);
            }
        }
    });
    Ok(())
}

/// Here a pending entry always has a consumer. One that was released belongs to that with the empty
/// name, and has been idle for ever.
fn xnack(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, mode] = call.arguments.several();
    let recount: fn(u64) -> u64 = match &mode.to_ascii_uppercase()[..] {
        b"SILENT" => |count| count.saturating_sub(1),
        b"FAIL" => |count| count,
        b"FATAL" => |_| i64::MAX as u64,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    let (mut stated, mut forces) = (None, false);
    let ids = parse(&mut call.arguments, |word, rest| {
        match word {
            b"FORCE" => forces = true,
            b"RETRYCOUNT" => stated = Some(u64::try_from(integer(rest.next()?).ok()?).ok()?),
            _ => return None,
        }
        Some(())
    })?;
    let (stream, group) = super::pending::existing(store.view(), key, name)?;
    afford(store.view(), stream, ids.len())?;
    let bytes = ids.len() * OF_PENDING;
    store.check_room_to_drain(bytes, if forces { 0 } else { bytes })?;
    let (now, delivered) =
        (store.state.now.millis(Scale::Log), store.state.now.lead().saturating_neg());
    store.edit_stream(key, |stream| {
        for id in ids {
            let forced = || stream.entry(id).filter(|_| forces).map(|_| 0);
            let before = stream.pending(group, id).map(|it| it.deliveries).or_else(forced);
            if let Some(before) = before {
                let consumer = stream.see(group, b"", now, None);
                let deliveries = stated.unwrap_or_else(|| recount(before));
                stream.deliver(group, id, Pending { consumer, delivered, deliveries });
            }
        }
    });
    reply::ok(call.reply);
    Ok(())
}
