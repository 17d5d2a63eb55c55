//! Commands on ranges of sorted sets: by rank, by score or by member.

use std::ops::Range;

use crate::commands::collection_helpers::{self, IndexRange, ReplyShape};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::collection::Collection;
use crate::memory::element::Element;
use crate::memory::element::End::{self, Back, Front};
use crate::memory::element::Kind::SortedSet;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, SORTED_SET};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{DELETES, READS, REPLACES, key, mixed_keys};
use crate::protocol::keys::Keys::Two;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("zrange", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z 0 N")
        .reads(|view, call| list(view, call, None)),
    row("zrevrange", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z 0 N")
        .reads(|view, call| list(view, call, Some((RangeKind::Rank, Back)))),
    row("zrangebyscore", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z N N")
        .reads(|view, call| list(view, call, Some((RangeKind::Score, Front)))),
    row("zrevrangebyscore", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z N N")
        .reads(|view, call| list(view, call, Some((RangeKind::Score, Back)))),
    row("zrangebylex", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z - +")
        .reads(|view, call| list(view, call, Some((RangeKind::Member, Front)))),
    row("zrevrangebylex", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z + -")
        .reads(|view, call| list(view, call, Some((RangeKind::Member, Back)))),
    row("zcount", 4, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N N")
        .reads(|view, call| count(view, call, RangeKind::Score)),
    row("zlexcount", 4, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z - +")
        .reads(|view, call| count(view, call, RangeKind::Member)),
    row("zrangestore", -5, NINTH, &[SORTED_SET], mixed_keys(Two, REPLACES, READS), PerArgument,
        "y z 0 N")
        .grows(zrangestore),
    row("zremrangebyrank", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "z N N")
        .writes(|store, call| remove(store, call, RangeKind::Rank)),
    row("zremrangebyscore", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "y N N")
        .writes(|store, call| remove(store, call, RangeKind::Score)),
    row("zremrangebylex", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "y [2 [3")
        .writes(|store, call| remove(store, call, RangeKind::Member)),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RangeKind {
    Rank,
    Score,
    Member,
}

/// A boundary between two elements of a sorted set. The flag says whether elements equal to the
/// value lie before the boundary.
#[derive(Clone, Copy)]
enum Boundary<'a> {
    At(End),
    Score(f64, bool),
    Member(&'a [u8], bool),
}

impl Boundary<'_> {
    fn parse<'a>(
        view: View,
        by: RangeKind,
        bound: &'a [u8],
        is_upper: bool,
    ) -> Result<Boundary<'a>> {
        let score = |text| {
            scores::parse_bound(text)
                .or_else(|| scores::hexadecimal(view.store.state.level, text))
                .ok_or("ERR min or max is not a float")
        };
        Ok(match (by, bound) {
            (RangeKind::Score, [b'(', text @ ..]) => Boundary::Score(score(text)?, !is_upper),
            (RangeKind::Score, text) => Boundary::Score(score(text)?, is_upper),
            (_, b"-") => Boundary::At(Front),
            (_, b"+") => Boundary::At(Back),
            (_, [b'(', member @ ..]) => Boundary::Member(member, !is_upper),
            (_, [b'[', member @ ..]) => Boundary::Member(member, is_upper),
            _ => return Err("ERR min or max not valid string range item".into()),
        })
    }

    fn index_in(self, set: &Collection) -> usize {
        match self {
            Boundary::At(Front) => 0,
            Boundary::At(Back) => set.len(),
            Boundary::Score(score, or_equal) => set.count_below(score, or_equal),
            // Search by index instead of descending the tree. Members with different scores are not
            // in lexicographic order, so the result would depend on the tree's shape, which may
            // differ between nodes.
            Boundary::Member(bound, or_equal) => {
                let mut open = 0..set.len();
                while !open.is_empty() {
                    let middle = open.start.midpoint(open.end);
                    let order = set.get(middle).member.cmp(bound);
                    let is_before = order.is_lt() || (or_equal && order.is_eq());
                    open = if is_before { middle + 1..open.end } else { open.start..middle };
                }
                open.start
            }
        }
    }
}

/// Returns the sorted set at `key`, and the range of indexes between two bounds. The bounds are
/// given in the direction that starts at `from`.
fn resolve_range<'a>(
    view: View<'a>,
    [key, first, last]: [&[u8]; 3],
    by: RangeKind,
    from: End,
) -> Result<(&'a Collection, Range<usize>)> {
    if by == RangeKind::Rank {
        let (span, set) = (IndexRange::parse(first, last)?, view.collection(key, SortedSet)?);
        let ranks = span.resolve_within(set.len());
        return Ok((set, from.subrange(0..set.len(), ranks.start, ranks.len())));
    }
    let (lower, upper) = if from == Front { (first, last) } else { (last, first) };
    let cuts = [Boundary::parse(view, by, lower, false)?, Boundary::parse(view, by, upper, true)?];
    let set = view.collection(key, SortedSet)?;
    let [start, end] = cuts.map(|cut| cut.index_in(set));
    Ok((set, start.min(end)..end))
}

/// The range of elements that `ZRANGE` or one of its variants has selected.
struct Selection<'a> {
    set: &'a Collection,
    indexes: Range<usize>,
    from: End,
    shape: ReplyShape,
}

/// Parses the arguments and selects the range. `named` is the kind and direction that the command's
/// name implies, which options then cannot override.
fn select<'a>(
    view: View<'a>,
    arguments: &mut Arguments,
    named: Option<(RangeKind, End)>,
    stores: bool,
) -> Result<Selection<'a>> {
    let (bounds, (mut by, mut from)) = (arguments.shift_array(), named.unzip());
    let (mut shape, mut skipped, mut count) = (ReplyShape::Members, 0, -1);
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WITHSCORES" if !stores => shape = ReplyShape::WithScores,
            b"LIMIT" if arguments.len() >= 2 => {
                (skipped, count) = (integer(arguments.shift())?, integer(arguments.shift())?)
            }
            b"REV" if from.is_none() => from = Some(Back),
            b"BYSCORE" if by.is_none() => by = Some(RangeKind::Score),
            b"BYLEX" if by.is_none() => by = Some(RangeKind::Member),
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    let (by, from) = (by.unwrap_or(RangeKind::Rank), from.unwrap_or(Front));
    match by {
        RangeKind::Rank if count == -1 => skipped = 0,
        RangeKind::Rank => {
            let text = "ERR syntax error, LIMIT is only supported in combination with either \
                        BYSCORE or BYLEX";
            return Err(text.into());
        }
        RangeKind::Member if shape == ReplyShape::WithScores => {
            return Err(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX".into()
            );
        }
        RangeKind::Member | RangeKind::Score => {}
    }
    let (set, indexes) = resolve_range(view, bounds, by, from)?;
    let [skipped, count] =
        [skipped, count].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    Ok(Selection { set, indexes: from.subrange(indexes, skipped, count), from, shape })
}

fn list(view: View, call: &mut Call, named: Option<(RangeKind, End)>) -> Result {
    let Selection { set, indexes, from, shape } = select(view, &mut call.arguments, named, false)?;
    collection_helpers::put_all(view, call.reply, shape, indexes.len(), set.elements(indexes, from))
}

fn zrangestore(store: &mut Store, call: &mut Call) -> Result {
    let target = call.shift();
    let Selection { set, indexes, .. } = select(store.view(), &mut call.arguments, None, true)?;
    store.check_building(SortedSet, set.elements(indexes.clone(), Front).map(Element::size))?;
    let copy = Collection::of(SortedSet, target, set.elements(indexes, Front));
    store.view().spend(work_costs::of(&copy));
    reply::count(call.reply, store.set_collection(target, copy));
    Ok(())
}

fn count(view: View, call: &mut Call, by: RangeKind) -> Result {
    resolve_range(view, call.arguments.shift_array(), by, Front)
        .map(|(_, indexes)| reply::count(call.reply, indexes.len()))
}

fn remove(store: &mut Store, call: &mut Call, by: RangeKind) -> Result {
    let bounds @ [key, _, _] = call.arguments.shift_array();
    let (_, indexes) = resolve_range(store.view(), bounds, by, Front)?;
    store.check_old_values(key, indexes.len())?;
    reply::count(call.reply, store.edit(key, SortedSet, |set| set.remove(indexes.clone()))?);
    store.replicate_change(key, |writer, _| {
        let [first, last] = [indexes.start, indexes.end - 1].map(|place| place.to_string());
        writer.put(&[b"ZREMRANGEBYRANK", key, first.as_bytes(), last.as_bytes()]);
    });
    Ok(())
}
