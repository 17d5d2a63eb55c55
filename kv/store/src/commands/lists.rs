//! The Redis list commands (`LPUSH`, `LPOP`, `LRANGE` and so on), apart from the blocking ones.

use crate::commands::collection_helpers::{self, IndexRange, Pop, ReplyShape};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::collection::Collection;
use crate::memory::element::End::{self, Back, Front};
use crate::memory::element::Kind::List;
use crate::protocol::categories::{FAST, LIST};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{
    DELETES, INSERTS, INSPECTS, READS, TAKES, UPDATES, key, keys, mixed_keys,
};
use crate::protocol::keys::Keys::{Counted, Two};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, SYNTAX_ERROR};

/// The command table's entries for the list commands. Each gives the command's name, its arity as
/// in Redis, the feature level that introduced it, its ACL categories, its keys, its cost, example
/// arguments for tests, and its handler.
#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("lpush", -3, NINTH, &[LIST, FAST], key(INSERTS), PerArgument, "l N N N")
        .grows(|store, call| push(store, call, Front)),
    row("rpush", -3, NINTH, &[LIST, FAST], key(INSERTS), PerArgument, "l N N N")
        .grows(|store, call| push(store, call, Back)),
    row("lpushx", -3, NINTH, &[LIST, FAST], key(INSERTS), PerArgument, "l N")
        .grows(|store, call| push_if_exists(store, call, Front)),
    row("rpushx", -3, NINTH, &[LIST, FAST], key(INSERTS), PerArgument, "l N")
        .grows(|store, call| push_if_exists(store, call, Back)),
    row("lpop", -2, NINTH, &[LIST, FAST], key(TAKES), PerArgument, "l")
        .writes(|store, call| pop(store, call, Front)),
    row("rpop", -2, NINTH, &[LIST, FAST], key(TAKES), PerArgument, "l")
        .writes(|store, call| pop(store, call, Back)),
    row("lmpop", -4, NINTH, &[LIST], keys(Counted, TAKES), PerArgument, "2 m l left")
        .writes(|store, call| collection_helpers::pop_from_first(store, call, List)),
    row("lmove", 5, NINTH, &[LIST], mixed_keys(Two, TAKES, INSERTS), PerArgument, "l m left right")
        .grows(lmove),
    row("rpoplpush", 3, NINTH, &[LIST], mixed_keys(Two, TAKES, INSERTS), PerArgument, "l l")
        .grows(lmove),
    row("linsert", 5, NINTH, &[LIST], key(INSERTS), PerArgument, "l before N N")
        .grows(linsert),
    row("lset", 4, NINTH, &[LIST], key(UPDATES), PerArgument, "l 0 N")
        .grows(lset),
    row("lrem", 4, NINTH, &[LIST], key(DELETES), PerArgument, "l 0 N")
        .writes(lrem),
    row("ltrim", 4, NINTH, &[LIST], key(DELETES), PerArgument, "l 0 N")
        .writes(ltrim),
    row("llen", 2, NINTH, &[LIST, FAST], key(INSPECTS), PerArgument, "l")
        .reads(|view, call| collection_helpers::length(view, call, List)),
    row("lindex", 3, NINTH, &[LIST], key(READS), PerArgument, "l N")
        .reads(lindex),
    row("lrange", 4, NINTH, &[LIST], key(READS), PerArgument, "l 0 N")
        .reads(lrange),
    row("lpos", -3, NINTH, &[LIST], key(READS), PerArgument, "l N")
        .reads(lpos),
];

/// Handles `LPUSH` and `RPUSH`: adds the elements at `end`, and replies with the list's new length.
fn push(store: &mut Store, call: &mut Call, end: End) -> Result {
    push_all(store, call.shift(), end, &mut call.arguments)
        .map(|length| reply::count(call.reply, length))
}

/// Adds `members` one by one at `end` of the list at `key`, creating the list if necessary. Returns
/// its new length.
fn push_all<'a>(
    store: &mut Store,
    key: &[u8],
    end: End,
    members: impl IntoIterator<Item = &'a [u8]>,
) -> Result<usize> {
    store.set_event_name(if end == Front { "lpush" } else { "rpush" });
    store.edit(key, List, |list| {
        for member in members {
            list.insert(if end == Front { 0 } else { list.len() }, member);
        }
        list.len()
    })
}

/// Handles `LPUSHX` and `RPUSHX`: pushes only if the key exists, and replies 0 otherwise.
fn push_if_exists(store: &mut Store, call: &mut Call, end: End) -> Result {
    if store.contains(call.arguments.clone().shift()) {
        return push(store, call, end);
    }
    reply::count(call.reply, 0);
    Ok(())
}

/// Handles `LPOP` and `RPOP`, with or without a count.
fn pop(store: &mut Store, call: &mut Call, end: End) -> Result {
    let key = call.shift();
    if call.arguments.len() > 1 {
        return Err(Error::wrong_arity(call.row.name));
    }
    match collection_helpers::optional_count(&mut call.arguments)? {
        Some(_) if !store.contains(key) => reply::null_array(call.reply),
        Some(count) => Pop { kind: List, end, count, shape: ReplyShape::Members }
            .apply(store, key, call.reply)?,
        None => pop_one(store, key, end, call.reply)?,
    }
    Ok(())
}

/// Removes the element at `end` of the list, and writes it to `reply`, or null if there is none.
fn pop_one(store: &mut Store, key: &[u8], end: End, reply: &mut Vec<u8>) -> Result {
    store.set_event_name(collection_helpers::pop_event_name(List, end));
    let popped = store.edit(key, List, |list| {
        reply::optional_bulk(reply, element_at_end(list, end));
        list.remove(end.subrange(0..list.len(), 0, 1))
    });
    popped.map(drop)
}

/// Returns the first or last element of the list, or `None` if the list is empty.
fn element_at_end(list: &Collection, end: End) -> Option<&[u8]> {
    end.subrange(0..list.len(), 0, 1).next().map(|at| list.get(at).member)
}

/// Handles `LMOVE` and `RPOPLPUSH`. The latter has no direction arguments, and moves from the back
/// of the source to the front of the target.
fn lmove(store: &mut Store, call: &mut Call) -> Result {
    let (source, target) = (call.shift(), call.shift());
    let mut end = |default| {
        call.arguments.next().map_or(Ok(default), |word| collection_helpers::parse_end(word, List))
    };
    move_element(store, (source, end(Back)?), (target, end(Front)?), call.reply)
}

/// Moves one element from the given end of the list `source` to the given end of the list `target`,
/// which may be the same. Writes the element to `reply`, or null if `source` is empty.
pub fn move_element(
    store: &mut Store,
    (source, from): (&[u8], End),
    (target, to): (&[u8], End),
    reply: &mut Vec<u8>,
) -> Result {
    // Push before popping. The push may fail, and must then leave the source unchanged. Also,
    // popping first would delete a one-element list that is rotated, and lose its TTL.
    if let Some(member) = element_at_end(store.collection(source, List)?, from).map(<[u8]>::to_vec)
    {
        push_all(store, target, to, [&member[..]])?;
    }
    pop_one(store, source, from, reply)
}

/// Iterates over the indexes at which `member` occurs in the list. Scans at most `max_scanned`
/// elements, starting at the end `from`, and charges the scan to the command's work budget. The
/// indexes always count from the front.
fn indexes_of<'a>(
    view: View<'a>,
    list: &'a Collection,
    member: &'a [u8],
    from: End,
    max_scanned: usize,
) -> impl Iterator<Item = usize> {
    /// Number of short elements whose comparison is charged as one unit of work.
    const ELEMENTS_PER_WORK_UNIT: usize = 32;
    let elements = list.elements(0..list.len(), from).take(max_scanned).enumerate();
    elements.filter_map(move |(offset, element)| {
        if offset.is_multiple_of(ELEMENTS_PER_WORK_UNIT) {
            view.spend(1 + member.len() / work_costs::BYTES_PER_UNIT);
        }
        (element.member == member).then(|| from.subrange(0..list.len(), offset, 1).start)
    })
}

/// Handles `LINSERT`. Replies with the new length, 0 if the key does not exist, or -1 if the pivot
/// is not found.
fn linsert(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let offset = match &call.shift().to_ascii_uppercase()[..] {
        b"BEFORE" => 0,
        b"AFTER" => 1,
        _ => return Err(SYNTAX_ERROR.into()),
    };
    let list = store.collection(key, List)?;
    let Some(pivot) = indexes_of(store.view(), list, call.shift(), Front, usize::MAX).next() else {
        reply::integer(call.reply, if list.is_empty() { 0 } else { -1 });
        return Ok(());
    };
    let length = store.edit(key, List, |list| {
        list.insert(pivot + offset, call.shift());
        list.len()
    });
    length.map(|length| reply::count(call.reply, length))
}

/// Parses an index argument, which counts from the back if it is negative. Returns the index from
/// the front, or `None` if it is out of range.
fn resolve_index(list: &Collection, index: &[u8]) -> Result<Option<usize>> {
    Ok(IndexRange::parse(index, index)?.resolve_within(list.len()).next())
}

/// Handles `LSET`: replaces the element at an index.
fn lset(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    store.pair(key).ok_or("ERR no such key")?;
    let at = resolve_index(store.collection(key, List)?, call.shift())?
        .ok_or("ERR index out of range")?;
    let replaced = store.edit(key, List, |list| {
        list.insert(at + 1, call.shift());
        list.remove(at..at + 1)
    });
    replaced.map(|_| reply::ok(call.reply))
}

/// Splits a signed argument (`LREM`'s count, `LPOS`'s rank) into the end to scan from, which is the
/// back if it is negative, and its absolute value.
fn split_direction_and_count(number: i64) -> (End, usize) {
    (if number < 0 { Back } else { Front }, number.unsigned_abs() as usize)
}

/// Maps a count of 0, which means "no limit" in Redis, to `usize::MAX`.
fn zero_as_unlimited(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

/// Handles `LREM`: removes occurrences of an element, and replies with the number removed.
fn lrem(store: &mut Store, call: &mut Call) -> Result {
    let (key, (from, count)) = (call.shift(), split_direction_and_count(integer(call.shift())?));
    let found =
        indexes_of(store.view(), store.collection(key, List)?, call.shift(), from, usize::MAX);
    let indexes = Vec::from_iter(found.take(zero_as_unlimited(count)));
    store.check_old_values(key, indexes.len())?;
    store
        .edit(key, List, |list| list.remove_each(indexes))
        .map(|count| reply::count(call.reply, count))
}

/// Handles `LTRIM`: removes all elements outside a range of indexes.
fn ltrim(store: &mut Store, call: &mut Call) -> Result {
    let (key, span) = (call.shift(), IndexRange::parse(call.shift(), call.shift())?);
    // Redis counts `LTRIM` as a change even if it removes nothing, hence the `1 +`.
    let trimmed = store.edit(key, List, |list| {
        let kept = span.resolve_within(list.len());
        1 + list.remove(kept.end..list.len()) + list.remove(0..kept.start)
    });
    trimmed.map(|_| reply::ok(call.reply))
}

/// Handles `LINDEX`: replies with the element at an index, or null.
fn lindex(view: View, call: &mut Call) -> Result {
    let list = view.collection(call.shift(), List)?;
    let at = if list.is_empty() { None } else { resolve_index(list, call.shift())? };
    reply::optional_bulk(call.reply, at.map(|at| list.get(at).member));
    Ok(())
}

/// Handles `LRANGE`: replies with the elements in a range of indexes.
fn lrange(view: View, call: &mut Call) -> Result {
    let (key, span) = (call.shift(), IndexRange::parse(call.shift(), call.shift())?);
    let list = view.collection(key, List)?;
    let range = span.resolve_within(list.len());
    collection_helpers::put_all(
        view,
        call.reply,
        ReplyShape::Members,
        range.len(),
        list.elements(range, Front),
    )
}

/// Handles `LPOS`: replies with the index of a matching element, or with an array of indexes if
/// `COUNT` is given.
fn lpos(view: View, call: &mut Call) -> Result {
    const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the \
        second ... or use negative to start from the end of the list";
    let (key, member) = (call.shift(), call.shift());
    let (mut from, mut rank, mut count, mut max_len) = (Front, 1, None, 0);
    while let Some(option) = call.arguments.next() {
        let value = call.arguments.next().ok_or(SYNTAX_ERROR)?;
        match &option.to_ascii_uppercase()[..] {
            b"RANK" if integer(value)? == 0 => return Err(ZERO_RANK.into()),
            b"RANK" => (from, rank) = split_direction_and_count(integer(value)?),
            b"COUNT" => count = Some(at_least(0, value, "ERR COUNT can't be negative")?),
            b"MAXLEN" => max_len = at_least(0, value, "ERR MAXLEN can't be negative")?,
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    let found =
        indexes_of(view, view.collection(key, List)?, member, from, zero_as_unlimited(max_len));
    let indexes: Vec<usize> =
        found.skip(rank - 1).take(count.map_or(1, zero_as_unlimited)).collect();
    if count.is_some() {
        reply::array(call.reply, indexes.len());
    } else if indexes.is_empty() {
        reply::null(call.reply);
    }
    collection_helpers::put_each(view, call.reply, indexes, reply::count)
}
