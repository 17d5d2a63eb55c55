//! Reply writers, index ranges and handlers shared by the commands on hashes, lists, sets and
//! sorted sets.

use std::ops::Range;

use crate::commands::row::Call;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::element::{Element, End, Kind};
use crate::protocol::arguments::Arguments;
use crate::protocol::error::Result;
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

pub const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
pub const INVALID_NUMKEYS: &str = "ERR numkeys should be greater than 0";
pub const FEWER_ELEMENTS_HINT: &str = "ask for fewer elements at a time";

/// The layout of a reply that lists elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyShape {
    Members,
    Values,
    Set,
    Map,
    /// Field-value pairs, which are nested in RESP3 and flat in RESP2.
    WithValues,
    WithScores,
    /// Members and scores in one array, in both protocols.
    FlatScores,
    /// An array for each member and its score, in both protocols.
    NestedScores,
}

/// Appends each part with `put`, and fails as soon as the reply exceeds the size limit.
pub fn put_each<T>(
    view: View,
    reply: &mut Vec<u8>,
    parts: impl IntoIterator<Item = T>,
    mut put: impl FnMut(&mut Vec<u8>, T),
) -> Result {
    let begin = reply.len();
    for part in parts {
        put(reply, part);
        let checked = view.check_reply(reply.len() - begin, FEWER_ELEMENTS_HINT);
        checked.inspect_err(|_| {
            view.spend(view.store.state.limits.reply / work_costs::BYTES_PER_UNIT)
        })?;
    }
    Ok(())
}

/// Appends a reply with `count` elements.
pub fn put_all<'a>(
    view: View,
    reply: &mut Vec<u8>,
    shape: ReplyShape,
    count: usize,
    elements: impl Iterator<Item = Element<'a>>,
) -> Result {
    match shape {
        ReplyShape::Members | ReplyShape::Values | ReplyShape::NestedScores => {
            reply::array(reply, count)
        }
        ReplyShape::Set => reply::set(reply, count),
        ReplyShape::Map => reply::map(reply, count),
        ReplyShape::WithValues | ReplyShape::WithScores => reply::pairs(reply, count),
        ReplyShape::FlatScores => reply::array(reply, 2 * count),
    }
    put_each(view, reply, elements, |reply, element| {
        if shape == ReplyShape::NestedScores {
            reply::array(reply, 2);
        }
        if shape != ReplyShape::Values {
            reply::bulk(reply, element.member);
        }
        match shape {
            ReplyShape::Members | ReplyShape::Set => {}
            ReplyShape::Values | ReplyShape::Map | ReplyShape::WithValues => {
                reply::bulk(reply, element.value)
            }
            ReplyShape::WithScores | ReplyShape::FlatScores | ReplyShape::NestedScores => {
                put_score(view, reply, Some(element.score()))
            }
        }
    })
}

/// Appends a score or nil as part of a longer reply, and charges for formatting it.
#[inline]
pub fn put_score(view: View, reply: &mut Vec<u8>, score: Option<f64>) {
    view.charge_if_strict(|| score.map_or(0, scripting::price_of_printing));
    scores::put(view.store.state.level, reply, score);
}

/// An inclusive range of indexes. Negative indexes count from the end.
#[derive(Clone, Copy, Debug)]
pub struct IndexRange(i64, i64);

impl IndexRange {
    pub fn parse(first: &[u8], last: &[u8]) -> Result<IndexRange> {
        Ok(IndexRange(integer(first)?, integer(last)?))
    }

    pub fn resolve_within(self, len: usize) -> Range<usize> {
        let [first, last] = [self.0, self.1].map(|at| if at < 0 { at + len as i64 } else { at });
        let end = last.saturating_add(1).clamp(0, len as i64);
        first.clamp(0, end) as usize..end as usize
    }
}

/// Parses `LEFT` or `RIGHT` for a list, and `MIN` or `MAX` for a sorted set.
pub fn parse_end(word: &[u8], kind: Kind) -> Result<End> {
    match (kind, &word.to_ascii_uppercase()[..]) {
        (Kind::List, b"LEFT") | (Kind::SortedSet, b"MIN") => Ok(End::Front),
        (Kind::List, b"RIGHT") | (Kind::SortedSet, b"MAX") => Ok(End::Back),
        _ => Err(SYNTAX_ERROR.into()),
    }
}

/// Parses how many elements to pop, which is the last argument if there is one.
pub fn optional_count(arguments: &mut Arguments) -> Result<Option<usize>> {
    if arguments.len() > 1 {
        return Err(SYNTAX_ERROR.into());
    }
    arguments.next().map(|count| at_least(0, count, NOT_POSITIVE)).transpose()
}

/// `HLEN`, `LLEN`, `SCARD` and `ZCARD`.
pub fn length(view: View, call: &mut Call, kind: Kind) -> Result {
    view.live_elements(call.shift(), kind).map(|all| reply::count(call.reply, all.len()))
}

/// `HEXISTS` and `SISMEMBER`.
pub fn contains(view: View, call: &mut Call, kind: Kind) -> Result {
    view.live_elements(call.shift(), kind)
        .map(|all| reply::boolean(call.reply, all.value(call.arguments.shift()).is_some()))
}

/// `HGETALL`, `HKEYS`, `HVALS` and `SMEMBERS`.
pub fn list_all(view: View, call: &mut Call, kind: Kind, shape: ReplyShape) -> Result {
    let all = view.live_elements(call.shift(), kind)?;
    view.spend(all.count_expired());
    put_all(view, call.reply, shape, all.len(), all.iter())
}

/// `SREM` and `ZREM`.
pub fn delete(store: &mut Store, call: &mut Call, kind: Kind) -> Result {
    let count = store.edit(call.shift(), kind, |all| {
        call.arguments.by_ref().map(|member| all.delete(member)).sum()
    })?;
    reply::count(call.reply, count);
    Ok(())
}

/// Returns the name of the keyspace event for a pop from this end.
pub fn pop_event_name(kind: Kind, end: End) -> &'static str {
    match (kind, end) {
        (Kind::List, End::Front) => "lpop",
        (Kind::List, End::Back) => "rpop",
        (_, End::Front) => "zpopmin",
        (_, End::Back) => "zpopmax",
    }
}

/// A request to remove elements from one end of a list or sorted set.
pub struct Pop {
    pub kind: Kind,
    pub end: End,
    pub count: usize,
    pub shape: ReplyShape,
}

impl Pop {
    /// Replies with the elements and removes them. Removes nothing if the reply would be too long.
    pub fn apply(self, store: &mut Store, key: &[u8], reply: &mut Vec<u8>) -> Result {
        let all = store.collection(key, self.kind)?;
        let places = self.end.subrange(0..all.len(), 0, self.count);
        put_all(
            store.view(),
            reply,
            self.shape,
            places.len(),
            all.elements(places.clone(), self.end),
        )?;
        store.set_event_name(pop_event_name(self.kind, self.end));
        let count = store.edit(key, self.kind, |all| all.remove(places))?;
        replicate_pop(store, key, (self.kind, self.end), count);
        Ok(())
    }
}

/// Replicates a pop as a plain pop of the chosen key. A Redis replica could otherwise choose a
/// different key, since it may still hold keys that have expired here.
pub fn replicate_pop(store: &mut Store, key: &[u8], (kind, end): (Kind, End), count: usize) {
    store.replicate_change(key, |writer, _| {
        let name = pop_event_name(kind, end).to_uppercase();
        writer.put(&[name.as_bytes(), key, count.to_string().as_bytes()]);
    });
}

/// Parses the arguments of `LMPOP` and `ZMPOP`: keys, an end, and a count.
pub fn parse_multi_pop(mut rest: Arguments, kind: Kind) -> Result<(Arguments, End, usize)> {
    let count = at_least(1, rest.shift(), INVALID_NUMKEYS)?;
    let keys = rest.first(count);
    let (end, mut count) = (parse_end(rest.nth(count).unwrap_or_default(), kind)?, 1);
    if let Some(behind) = rest.strip_name(b"COUNT").filter(|behind| behind.len() > 0) {
        rest = behind;
        count = at_least(1, rest.shift(), "ERR count should be greater than 0")?;
    }
    if rest.len() > 0 { Err(SYNTAX_ERROR.into()) } else { Ok((keys, end, count)) }
}

/// Returns the first key that holds a non-empty collection. A key of the wrong type is also
/// returned, so that the pop reports the error, unless the client has already been blocked.
pub fn first_nonempty_key<'a>(
    store: &Store,
    mut keys: Arguments<'a>,
    kind: Kind,
) -> Option<&'a [u8]> {
    keys.find(|key| {
        store.collection(key, kind).map_or(!store.request.has_waited, |all| !all.is_empty())
    })
}

/// `LMPOP` and `ZMPOP`.
pub fn pop_from_first(store: &mut Store, call: &mut Call, kind: Kind) -> Result {
    let (keys, end, count) = parse_multi_pop(call.arguments.clone(), kind)?;
    let Some(key) = first_nonempty_key(store, keys, kind) else {
        reply::null_array(call.reply);
        return Ok(());
    };
    reply::array(call.reply, 2);
    reply::bulk(call.reply, key);
    let shape = if kind == Kind::List { ReplyShape::Members } else { ReplyShape::NestedScores };
    Pop { kind, end, count, shape }.apply(store, key, call.reply)
}
