//! `XNACK`, and what a link takes of the commands of Redis 8.2 and later before clients have them:
//! `XNACK` below level 13, and the [deletions](super::deletions) below level 12.
//!
//! A released entry belongs to [`NOBODY`], and has been idle since the UNIX epoch. Below level 14 it
//! is given to a *placeholder* instead: a consumer with the empty name that has never got an entry,
//! and which replies hide from level 13 on. Raising the level does not visit the streams, so a
//! placeholder keeps its entries until a client uses its name.

use messages::Level;

use super::deletions::{References, afford};
use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, THIRTEENTH, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::deadline::Scale;
use crate::memory::element::End::Front;
use crate::memory::stream::groups::{Consumer, Group, NOBODY, Pending};
use crate::memory::stream::{Excess, Id, Stream};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{DELETES, UPDATES, key};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, SYNTAX_ERROR, quotable};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("xnack", -7, THIRTEENTH, &[STREAM, FAST], key(UPDATES), PerArgument,
        "x g fail ids 2 N N | x g silent ids 1 N retrycount N force")
        .unpublished().writes(xnack),
];

/// These are in no table. Nobody reads their replies.
#[rustfmt::skip]
pub const ONLY_FED: &[Row] = &[
    row("xdelex", -5, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .tells("xdel").writes(|store, call| delete(store, call, false)),
    row("xackdel", -6, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .tells("xdel").writes(|store, call| delete(store, call, true)),
    row("xnack", -7, TENTH, &[STREAM], key(UPDATES), PerArgument, "")
        .unpublished().writes(xnack_of_link),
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

/// Returns the placeholder, if the group has one and replies hide it.
fn placeholder(view: View, stream: &Stream, group: Group) -> Option<Consumer> {
    (view.store.state.level >= THIRTEENTH).then(|| inactive_unnamed(stream, group))?
}

fn inactive_unnamed(stream: &Stream, group: Group) -> Option<Consumer> {
    stream.consumer(group, b"").filter(|consumer| consumer.active.is_none())
}

/// Returns the consumer numbers whose pending entries count as released.
pub fn owners_of_released(view: View, stream: &Stream, group: Group) -> [u64; 2] {
    [NOBODY, placeholder(view, stream, group).map_or(NOBODY, |consumer| consumer.number)]
}

/// Keeps the entries of a placeholder from a consumer that is about to get entries under its name.
pub fn free_name(stream: &mut Stream, group: Group, name: &[u8], level: Level) {
    if name.is_empty()
        && level >= Level::FOURTEENTH
        && let Some(placeholder) = inactive_unnamed(stream, group)
    {
        stream.release_all(group, placeholder.number);
    }
}

/// Iterates over the consumers that replies show.
pub fn visible_consumers<'a>(
    view: View,
    stream: &'a Stream,
    group: Group,
) -> impl Iterator<Item = (&'a [u8], Consumer)> + use<'a> {
    // The empty name comes first.
    stream.consumers(group).skip(placeholder(view, stream, group).is_some().into())
}

pub fn count_visible_consumers(view: View, stream: &Stream, group: Group) -> usize {
    stream.count_consumers(group) - usize::from(placeholder(view, stream, group).is_some())
}

/// The arguments of `XNACK` after the group.
struct Release {
    ids: Vec<Id>,
    /// Returns an entry's new number of deliveries, unless one is `stated`.
    recount: fn(u64) -> u64,
    stated: Option<u64>,
    /// An entry that is not pending becomes so.
    forces: bool,
}

impl Release {
    fn of_mode(mode: &[u8]) -> Option<Release> {
        let recount: fn(u64) -> u64 = match &mode.to_ascii_uppercase()[..] {
            b"SILENT" => |count| count.saturating_sub(1),
            b"FAIL" => |count| count,
            b"FATAL" => |_| i64::MAX as u64,
            _ => return None,
        };
        Some(Release { ids: Vec::new(), recount, stated: None, forces: false })
    }

    /// Returns the entries that were released.
    fn apply(self, store: &mut Store, key: &[u8], name: &[u8]) -> Result<Vec<Id>> {
        let Release { mut ids, recount, stated, forces } = self;
        let (stream, group) = super::pending::existing(store.view(), key, name)?;
        afford(store.view(), stream, ids.len())?;
        let bytes = ids.len() * group.bytes_per_pending();
        store.check_room_to_drain(bytes, if forces { 0 } else { bytes })?;
        let (now, delivered) =
            (store.state.now.millis(Scale::Log), store.state.now.lead().saturating_neg());
        let has_nobody = store.state.level >= Level::FOURTEENTH;
        store.edit_stream(key, |stream| {
            ids.retain(|&id| {
                let forced = || stream.entry(id).filter(|_| forces).map(|_| 0);
                let before = stream.pending(group, id).map(|it| it.deliveries).or_else(forced);
                let Some(before) = before else { return false };
                let consumer = if has_nobody { NOBODY } else { stream.see(group, b"", now, None) };
                let deliveries = stated.unwrap_or_else(|| recount(before));
                stream.deliver(group, id, Pending { consumer, delivered, deliveries });
                true
            });
        });
        Ok(ids)
    }
}

fn xnack(store: &mut Store, call: &mut Call) -> Result {
    let ([key, name, mode], rest) = (call.arguments.several(), &mut call.arguments);
    super::pending::existing(store.view(), key, name)?;
    let mut release = Release::of_mode(mode).ok_or("ERR mode must be SILENT, FAIL, or FATAL")?;
    let mut words = None;
    while let Some(option) = rest.next() {
        match (&option.to_ascii_uppercase()[..], rest.len()) {
            (b"IDS", 1..) => {
                let count = at_least(1, rest.shift(), "ERR numids must be a positive integer")?;
                words = Some(rest.first(count));
                rest.nth(count - 1).ok_or("ERR number of IDs doesn't match numids")?;
            }
            (b"FORCE", _) => release.forces = true,
            (b"RETRYCOUNT", 1..) => {
                let count = u64::try_from(integer(rest.shift())?);
                release.stated = Some(count.or(Err("ERR Invalid RETRYCOUNT value, must be >= 0"))?);
            }
            _ => {
                let text = [b"ERR Unrecognized XNACK option '", quotable(option, 128), b"'"];
                return Err(Error::from(text.concat()));
            }
        }
    }
    release.ids = ids::all(words.ok_or("ERR syntax error, expected IDS keyword")?)?;
    let released = release.apply(store, key, name)?;
    if !released.is_empty() {
        replica_effects::deliveries(store, [key, name, b""], &released, &[]);
    }
    reply::count(call.reply, released.len());
    Ok(())
}

/// Below level 13. A link records its errors in the replicated state, so they must stay as they are.
fn xnack_of_link(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, mode] = call.arguments.several();
    let mut release = Release::of_mode(mode).ok_or(SYNTAX_ERROR)?;
    release.ids = parse(&mut call.arguments, |word, rest| {
        match word {
            b"FORCE" => release.forces = true,
            b"RETRYCOUNT" => release.stated = Some(integer(rest.next()?).ok()?.try_into().ok()?),
            _ => return None,
        }
        Some(())
    })?;
    release.apply(store, key, name)?;
    reply::ok(call.reply);
    Ok(())
}
