//! Commands on hashes. A write first tries the fast path for hashes without field deadlines, so
//! that field expiry adds no cost to them.

use std::collections::BTreeSet;

use rustc_apfloat::Float;

use crate::commands::collection_helpers::{self, ReplyShape};
use crate::commands::row::Price::{By, PerArgument};
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::{floats, random_elements, scan, strings};
use crate::keyspace::field_expiry::FIELD_DEADLINE_WORK;
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::memory::collection::Collection;
use crate::memory::element::Element;
use crate::memory::element::Kind::Hash;
use crate::protocol::categories::{FAST, HASH};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, DELETES, INSERTS, INSPECTS, READS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::{reply, scores};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("hset", -4, NINTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N N N N")
        .grows(hset),
    row("hmset", -4, NINTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N N")
        .event_name("hset").grows(hmset),
    row("hsetnx", 4, NINTH, &[HASH, FAST], key(INSERTS), PerArgument, "h N N")
        .event_name("hset").grows(hsetnx),
    row("hdel", -3, NINTH, &[HASH, FAST], key(DELETES), PerArgument, "h N")
        .writes(hdel),
    row("hincrby", 4, NINTH, &[HASH, FAST], key(CHANGES), PerArgument, "h N N")
        .grows(hincrby),
    row("hincrbyfloat", 4, NINTH, &[HASH, FAST], key(CHANGES), By(floats::price), "h N 0.1")
        .grows(hincrbyfloat),
    row("hget", 3, NINTH, &[HASH, FAST], key(READS), PerArgument, "h N")
        .reads(hget),
    row("hmget", -3, NINTH, &[HASH, FAST], key(READS), PerArgument, "h N N")
        .reads(hmget),
    row("hstrlen", 3, NINTH, &[HASH, FAST], key(INSPECTS), PerArgument, "h N")
        .reads(hstrlen),
    row("hexists", 3, NINTH, &[HASH, FAST], key(INSPECTS), PerArgument, "h N")
        .reads(|view, call| collection_helpers::contains(view, call, Hash)),
    row("hlen", 2, NINTH, &[HASH, FAST], key(INSPECTS), PerArgument, "h")
        .reads(|view, call| collection_helpers::length(view, call, Hash)),
    row("hgetall", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| collection_helpers::list_all(view, call, Hash, ReplyShape::Map)),
    row("hkeys", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| collection_helpers::list_all(view, call, Hash, ReplyShape::Members)),
    row("hvals", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| collection_helpers::list_all(view, call, Hash, ReplyShape::Values)),
    row("hrandfield", -2, NINTH, &[HASH], key(READS), PerArgument, "h N")
        .reads(|view, call| random_elements::random_elements(view, call, Hash)),
    row("hscan", -3, NINTH, &[HASH], key(READS), PerArgument, "h 0")
        .reads(|view, call| scan::scan_elements(view, call, Hash)),
];

fn hset(store: &mut Store, call: &mut Call) -> Result {
    set_from_arguments(store, call).map(|added| reply::count(call.reply, added))
}

fn hmset(store: &mut Store, call: &mut Call) -> Result {
    set_from_arguments(store, call).map(|_| reply::ok(call.reply))
}

/// Sets the fields that follow the key, and returns how many of them are new.
fn set_from_arguments(store: &mut Store, call: &mut Call) -> Result<usize> {
    let key = call.shift();
    if !call.arguments.len().is_multiple_of(2) {
        return Err(Error::wrong_arity(call.row.name));
    }
    let field = || Some(Element { member: call.arguments.next()?, value: call.arguments.next()? });
    set(store, key, std::iter::from_fn(field), Lifetime::Persistent)
}

/// Sets fields, and returns how many of them are new.
pub fn set<'a>(
    store: &mut Store,
    key: &[u8],
    fields: impl IntoIterator<Item = Element<'a>>,
    lifetime: Lifetime,
) -> Result<usize> {
    let (mut fields, mut added) = (fields.into_iter(), 0);
    let without_deadlines = |hash: &mut Collection| {
        added = fields.by_ref().filter(|field| hash.put(*field)).count();
        1
    };
    if !matches!(lifetime, Lifetime::Until(_)) && store.edit(key, Hash, without_deadlines).is_ok() {
        return Ok(added);
    }
    store.view().live_elements(key, Hash)?;
    let (now, mut count) = (store.state.now, 0);
    store.edit_fields(key, |hash| {
        for field in fields {
            (count, added) = (count + 1, added + usize::from(hash.put(field, now)));
            match lifetime {
                Lifetime::Persistent => hash.set_deadline(field.member, None),
                Lifetime::Keep => {}
                Lifetime::Until(deadline) => hash.set_deadline(field.member, Some(deadline)),
            }
        }
    });
    store.view().spend(count * FIELD_DEADLINE_WORK);
    Ok(added)
}

fn hsetnx(store: &mut Store, call: &mut Call) -> Result {
    let (key, member, value) = (call.shift(), call.shift(), call.shift());
    let field = Element { member, value };
    let without_deadlines =
        store.edit(key, Hash, |hash| (!hash.contains(member) && hash.put(field)).into());
    let added =
        without_deadlines.or_else(|_| match store.view().live_elements(key, Hash)?.value(member) {
            Some(_) => Ok(0),
            None => set(store, key, [field], Lifetime::Persistent),
        });
    added.map(|added| reply::count(call.reply, added))
}

fn hdel(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    delete(store, key, call.arguments.clone()).map(|count| reply::count(call.reply, count))
}

/// Removes fields, and returns how many of them were there.
pub fn delete<'a>(
    store: &mut Store,
    key: &[u8],
    mut fields: impl Iterator<Item = &'a [u8]>,
) -> Result<usize> {
    let without_deadlines =
        store.edit(key, Hash, |hash| fields.by_ref().map(|it| hash.delete(it)).sum());
    without_deadlines.or_else(|_| {
        let hash = store.view().live_elements(key, Hash)?;
        let found = BTreeSet::from_iter(fields.filter(|field| hash.value(field).is_some()));
        if !found.is_empty() {
            store.view().spend(found.len() * FIELD_DEADLINE_WORK);
            store.edit_fields(key, |hash| found.iter().for_each(|field| hash.delete(field)));
        }
        Ok(found.len())
    })
}

fn hincrby(store: &mut Store, call: &mut Call) -> Result {
    let (key, member, more) = (call.shift(), call.shift(), integer(call.shift())?);
    let old =
        store.view().live_elements(key, Hash)?.value(member).map_or(Some(0), reply::parse_decimal);
    let new = old
        .ok_or("ERR hash value is not an integer")?
        .checked_add(more)
        .ok_or(strings::OVERFLOW)?;
    let mut digits = [0; reply::MAX_DECIMAL_LENGTH];
    set(store, key, [Element { member, value: reply::decimal(new, &mut digits) }], Lifetime::Keep)?;
    reply::integer(call.reply, new);
    Ok(())
}

fn hincrbyfloat(store: &mut Store, call: &mut Call) -> Result {
    let (key, member) = (call.shift(), call.shift());
    let more = floats::parse_metered(store.view(), call.shift())?.ok_or(scores::NOT_A_FLOAT)?;
    if !more.is_finite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    let old = store.view().live_elements(key, Hash)?.value(member).unwrap_or(b"0");
    store.view().spend(old.len());
    let old = floats::parse_metered(store.view(), old)?.ok_or("ERR hash value is not a float")?;
    let sum = floats::sum(old, more)?;
    set(store, key, [Element { member, value: sum.as_bytes() }], Lifetime::Keep)?;
    reply::bulk(call.reply, sum.as_bytes());
    Ok(())
}

fn hget(view: View, call: &mut Call) -> Result {
    let value = view.live_elements(call.shift(), Hash)?.value(call.shift());
    reply::optional_bulk(call.reply, value);
    Ok(())
}

fn hmget(view: View, call: &mut Call) -> Result {
    let hash = view.live_elements(call.shift(), Hash)?;
    reply::array(call.reply, call.arguments.len());
    let found = call.arguments.by_ref().map(|field| hash.value(field));
    collection_helpers::put_each(view, call.reply, found, reply::optional_bulk)
}

fn hstrlen(view: View, call: &mut Call) -> Result {
    let value = view.live_elements(call.shift(), Hash)?.value(call.shift());
    reply::count(call.reply, value.map_or(0, <[u8]>::len));
    Ok(())
}
