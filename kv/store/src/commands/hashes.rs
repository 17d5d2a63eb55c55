//! Commands on hashes.

use rustc_apfloat::Float;

use crate::commands::elements::{self, Shape};
use crate::commands::row::Price::{By, PerArgument};
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::{draws, floats, scan, strings};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::element::Element;
use crate::memory::element::Kind::Hash;
use crate::protocol::categories::{FAST, HASH};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, DELETES, INSERTS, INSPECTS, READS, UPDATES, key};
use crate::protocol::numbers::integer;
use crate::protocol::{reply, scores};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("hset", -4, NINTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N N N N")
        .grows(hset),
    row("hmset", -4, NINTH, &[HASH, FAST], key(UPDATES), PerArgument, "h N N")
        .grows(hmset),
    row("hsetnx", 4, NINTH, &[HASH, FAST], key(INSERTS), PerArgument, "h N N")
        .grows(hsetnx),
    row("hdel", -3, NINTH, &[HASH, FAST], key(DELETES), PerArgument, "h N")
        .writes(|store, call| elements::delete(store, call, Hash)),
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
        .reads(|view, call| elements::contains(view, call, Hash)),
    row("hlen", 2, NINTH, &[HASH, FAST], key(INSPECTS), PerArgument, "h")
        .reads(|view, call| elements::length(view, call, Hash)),
    row("hgetall", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| elements::list_all(view, call, Hash, Shape::Map)),
    row("hkeys", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| elements::list_all(view, call, Hash, Shape::Members)),
    row("hvals", 2, NINTH, &[HASH], key(READS), PerArgument, "h")
        .reads(|view, call| elements::list_all(view, call, Hash, Shape::Values)),
    row("hrandfield", -2, NINTH, &[HASH], key(READS), PerArgument, "h N")
        .reads(|view, call| draws::random_elements(view, call, Hash)),
    row("hscan", -3, NINTH, &[HASH], key(READS), PerArgument, "h 0")
        .reads(|view, call| scan::scan_elements(view, call, Hash)),
];

fn hset(store: &mut Store, call: &mut Call) -> Result {
    set_given(store, call).map(|added| reply::count(call.reply, added))
}

fn hmset(store: &mut Store, call: &mut Call) -> Result {
    set_given(store, call).map(|_| reply::ok(call.reply))
}

/// Sets the fields that follow the key, and returns how many of them are new.
fn set_given(store: &mut Store, call: &mut Call) -> Result<usize> {
    let key = call.shift();
    if !call.arguments.len().is_multiple_of(2) {
        return Err(Error::wrong_arity(call.row.name));
    }
    let field = || Some(Element { member: call.arguments.next()?, value: call.arguments.next()? });
    set(store, key, std::iter::from_fn(field))
}

/// Sets fields, and returns how many of them are new.
fn set<'a>(
    store: &mut Store,
    key: &[u8],
    fields: impl IntoIterator<Item = Element<'a>>,
) -> Result<usize> {
    let mut added = 0;
    store.edit(key, Hash, |hash| {
        added = fields.into_iter().filter(|field| hash.put(*field)).count();
        1
    })?;
    Ok(added)
}

fn hsetnx(store: &mut Store, call: &mut Call) -> Result {
    let (key, member, value) = (call.shift(), call.shift(), call.shift());
    let added = store.edit(key, Hash, |hash| {
        (!hash.contains(member) && hash.put(Element { member, value })).into()
    });
    added.map(|added| reply::count(call.reply, added))
}

fn hincrby(store: &mut Store, call: &mut Call) -> Result {
    let (key, member, more) = (call.shift(), call.shift(), integer(call.shift())?);
    let old = store.collection(key, Hash)?.value(member).map_or(Some(0), reply::parse_decimal);
    let new = old
        .ok_or("ERR hash value is not an integer")?
        .checked_add(more)
        .ok_or(strings::OVERFLOW)?;
    set(store, key, [Element { member, value: reply::decimal(new, &mut Default::default()) }])?;
    reply::integer(call.reply, new);
    Ok(())
}

fn hincrbyfloat(store: &mut Store, call: &mut Call) -> Result {
    let (key, member) = (call.shift(), call.shift());
    let more = floats::parse(call.shift()).ok_or(scores::NOT_A_FLOAT)?;
    if !more.is_finite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    let old = store.collection(key, Hash)?.value(member).unwrap_or(b"0");
    store.view().spend(old.len());
    let sum = floats::sum(floats::parse(old).ok_or("ERR hash value is not a float")?, more)?;
    set(store, key, [Element { member, value: sum.as_bytes() }])?;
    reply::bulk(call.reply, sum.as_bytes());
    Ok(())
}

fn hget(view: View, call: &mut Call) -> Result {
    let value = view.collection(call.shift(), Hash)?.value(call.shift());
    reply::optional_bulk(call.reply, value);
    Ok(())
}

fn hmget(view: View, call: &mut Call) -> Result {
    let hash = view.collection(call.shift(), Hash)?;
    reply::array(call.reply, call.arguments.len());
    let found = call.arguments.by_ref().map(|field| hash.value(field));
    elements::put_each(view, call.reply, found, reply::optional_bulk)
}

fn hstrlen(view: View, call: &mut Call) -> Result {
    let value = view.collection(call.shift(), Hash)?.value(call.shift());
    reply::count(call.reply, value.map_or(0, <[u8]>::len));
    Ok(())
}
