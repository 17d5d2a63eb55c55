//! `XNACK`, and early versions of commands from Redis 8.2 and later that only a link can use:
//! `XNACK` below level 13, and the [deletions](super::deletions) below level 12.
//!
//! A released entry belongs to [`NO_CONSUMER`], and has been idle since the UNIX epoch. Below level
//! 14 it is given to a *placeholder* instead: a consumer with the empty name that has never got an
//! entry, and which replies hide from level 13 on. Raising the level does not visit the streams, so
//! a placeholder keeps its entries until a client uses its name.

use messages::Level;

use super::deletions::{ReferencePolicy, charge_lookups};
use super::{ids, replica_effects};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, THIRTEENTH, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::deadline::TimeBase;
use crate::memory::element::End::Front;
use crate::memory::stream::groups::{Consumer, Group, NO_CONSUMER, Pending};
use crate::memory::stream::{Id, Stream, TrimRule};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STREAM};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{DELETES, UPDATES, key};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, SYNTAX_ERROR, quotable};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("xnack", -7, THIRTEENTH, &[STREAM, FAST], key(UPDATES), PerArgument,
        "x g fail ids 2 N N | x g silent ids 1 N retrycount N force")
        .without_notification().writes(xnack),
];

/// Accepted only from a migration's source. They are not in the command table, and their replies
/// are discarded.
#[rustfmt::skip]
pub const LINK_ONLY_COMMANDS: &[Row] = &[
    row("xdelex", -5, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .event_name("xdel").writes(|store, call| delete(store, call, false)),
    row("xackdel", -6, TENTH, &[STREAM], key(DELETES), PerArgument, "")
        .event_name("xdel").writes(|store, call| delete(store, call, true)),
    row("xnack", -7, TENTH, &[STREAM], key(UPDATES), PerArgument, "")
        .without_notification().writes(xnack_from_link),
];

/// Trims a stream entry by entry, and returns the number of entries removed.
pub fn trim(
    store: &mut Store,
    key: &[u8],
    excess: TrimRule,
    references: ReferencePolicy,
) -> Result<u64> {
    let Some(stream) = store.view().stream(key)? else { return Ok(0) };
    let mut to_remove = Vec::new();
    for id in stream.entries(Id::ZERO..=Id::MAX, Front).map(|entry| entry.id) {
        match excess {
            TrimRule::Above(most) if stream.len - to_remove.len() as u64 <= most => break,
            TrimRule::Before(first) if id >= first => break,
            _ => charge_lookups(store.view(), stream, 1)?,
        }
        to_remove.extend((!references.prevents_deletion(stream, id)).then_some(id));
    }
    store.edit_stream(key, |stream| references.trim(stream, &to_remove));
    Ok(to_remove.len() as u64)
}

/// Parses `IDS`, the count and the ids that follow it. Calls `option` for every other argument.
fn parse<'a>(
    rest: &mut Arguments<'a>,
    mut option: impl FnMut(&[u8], &mut Arguments<'a>) -> Option<()>,
) -> Result<Vec<Id>> {
    let mut ids = Vec::new();
    while let Some(word) = rest.next() {
        if word.eq_ignore_ascii_case(b"IDS") {
            let count = at_least(1, rest.shift(), SYNTAX_ERROR)?;
            ids = ids::parse_all(rest.first(count))?;
            rest.nth(count - 1).ok_or(SYNTAX_ERROR)?;
        } else {
            option(&word.to_ascii_uppercase(), rest).ok_or(SYNTAX_ERROR)?;
        }
    }
    Ok(ids)
}

fn delete(store: &mut Store, call: &mut Call, has_group: bool) -> Result {
    let (key, name) = (call.shift(), has_group.then(|| call.shift()));
    let mut references = ReferencePolicy::default();
    let ids = parse(&mut call.arguments, |word, _| {
        ReferencePolicy::named(word).map(|it| references = it)
    })?;
    reply::ok(call.reply);
    let Some(stream) = store.view().stream(key)? else { return Ok(()) };
    charge_lookups(store.view(), stream, ids.len())?;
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
    [NO_CONSUMER, placeholder(view, stream, group).map_or(NO_CONSUMER, |consumer| consumer.number)]
}

/// Moves the placeholder's pending entries to [`NO_CONSUMER`] before a real consumer with the empty
/// name receives entries.
pub fn vacate_placeholder(stream: &mut Stream, group: Group, name: &[u8], level: Level) {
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
    /// Computes an entry's new delivery count, unless `retry_count` is given.
    recount: fn(u64) -> u64,
    retry_count: Option<u64>,
    /// `FORCE`: an entry that is not pending is made pending.
    forces: bool,
}

impl Release {
    fn from_mode(mode: &[u8]) -> Option<Release> {
        let recount: fn(u64) -> u64 = match &mode.to_ascii_uppercase()[..] {
            b"SILENT" => |count| count.saturating_sub(1),
            b"FAIL" => |count| count,
            b"FATAL" => |_| i64::MAX as u64,
            _ => return None,
        };
        Some(Release { ids: Vec::new(), recount, retry_count: None, forces: false })
    }

    /// Releases the entries, and returns the ids of those that were affected.
    fn apply(self, store: &mut Store, key: &[u8], name: &[u8]) -> Result<Vec<Id>> {
        let Release { mut ids, recount, retry_count, forces } = self;
        let (stream, group) = super::pending::existing_group(store.view(), key, name)?;
        charge_lookups(store.view(), stream, ids.len())?;
        let bytes = ids.len() * group.bytes_per_pending();
        store.check_room_to_drain(bytes, if forces { 0 } else { bytes })?;
        let (now, delivered) = (
            store.state.now.millis(TimeBase::Log),
            store.state.now.wall_offset_millis().saturating_neg(),
        );
        let has_nobody = store.state.level >= Level::FOURTEENTH;
        store.edit_stream(key, |stream| {
            ids.retain(|&id| {
                let forced = || stream.entry(id).filter(|_| forces).map(|_| 0);
                let before = stream.pending(group, id).map(|it| it.deliveries).or_else(forced);
                let Some(before) = before else { return false };
                let consumer = if has_nobody {
                    NO_CONSUMER
                } else {
                    stream.touch_consumer(group, b"", now, None)
                };
                let deliveries = retry_count.unwrap_or_else(|| recount(before));
                stream.deliver(group, id, Pending { consumer, delivered, deliveries });
                true
            });
        });
        Ok(ids)
    }
}

fn xnack(store: &mut Store, call: &mut Call) -> Result {
    let ([key, name, mode], rest) = (call.arguments.shift_array(), &mut call.arguments);
    super::pending::existing_group(store.view(), key, name)?;
    let mut release = Release::from_mode(mode).ok_or("ERR mode must be SILENT, FAIL, or FATAL")?;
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
                release.retry_count =
                    Some(count.or(Err("ERR Invalid RETRYCOUNT value, must be >= 0"))?);
            }
            _ => {
                let text = [b"ERR Unrecognized XNACK option '", quotable(option, 128), b"'"];
                return Err(Error::from(text.concat()));
            }
        }
    }
    release.ids = ids::parse_all(words.ok_or("ERR syntax error, expected IDS keyword")?)?;
    let released = release.apply(store, key, name)?;
    if !released.is_empty() {
        replica_effects::replicate_deliveries(store, [key, name, b""], &released, &[]);
    }
    reply::count(call.reply, released.len());
    Ok(())
}

/// Handles `XNACK` from a link below level 13. A link records errors in the replicated state, so
/// these error messages must not change.
fn xnack_from_link(store: &mut Store, call: &mut Call) -> Result {
    let [key, name, mode] = call.arguments.shift_array();
    let mut release = Release::from_mode(mode).ok_or(SYNTAX_ERROR)?;
    release.ids = parse(&mut call.arguments, |word, rest| {
        match word {
            b"FORCE" => release.forces = true,
            b"RETRYCOUNT" => {
                release.retry_count = Some(integer(rest.next()?).ok()?.try_into().ok()?)
            }
            _ => return None,
        }
        Some(())
    })?;
    release.apply(store, key, name)?;
    reply::ok(call.reply);
    Ok(())
}
