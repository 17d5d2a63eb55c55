//! Commands on ranges of sorted sets: by rank, by score or by member.

use std::ops::Range;

use crate::commands::collection_helpers::{self, Shape, Span};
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
use crate::protocol::key_uses::{DELETES, READS, REPLACES, key, unlike};
use crate::protocol::keys::Keys::Two;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("zrange", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z 0 N")
        .reads(|view, call| list(view, call, None)),
    row("zrevrange", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z 0 N")
        .reads(|view, call| list(view, call, Some((By::Rank, Back)))),
    row("zrangebyscore", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z N N")
        .reads(|view, call| list(view, call, Some((By::Score, Front)))),
    row("zrevrangebyscore", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z N N")
        .reads(|view, call| list(view, call, Some((By::Score, Back)))),
    row("zrangebylex", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z - +")
        .reads(|view, call| list(view, call, Some((By::Member, Front)))),
    row("zrevrangebylex", -4, NINTH, &[SORTED_SET], key(READS), PerArgument, "z + -")
        .reads(|view, call| list(view, call, Some((By::Member, Back)))),
    row("zcount", 4, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N N")
        .reads(|view, call| count(view, call, By::Score)),
    row("zlexcount", 4, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z - +")
        .reads(|view, call| count(view, call, By::Member)),
    row("zrangestore", -5, NINTH, &[SORTED_SET], unlike(Two, REPLACES, READS), PerArgument,
        "y z 0 N")
        .grows(zrangestore),
    row("zremrangebyrank", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "z N N")
        .writes(|store, call| remove(store, call, By::Rank)),
    row("zremrangebyscore", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "y N N")
        .writes(|store, call| remove(store, call, By::Score)),
    row("zremrangebylex", 4, NINTH, &[SORTED_SET], key(DELETES), PerArgument, "y [2 [3")
        .writes(|store, call| remove(store, call, By::Member)),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

/// A cut through a sorted set. The flags say whether what is equal lies before it.
#[derive(Clone, Copy)]
enum Cut<'a> {
    At(End),
    Score(f64, bool),
    Member(&'a [u8], bool),
}

impl Cut<'_> {
    fn parse<'a>(view: View, by: By, bound: &'a [u8], is_upper: bool) -> Result<Cut<'a>> {
        let score = |text| {
            scores::parse_bound(text)
                .or_else(|| scores::hexadecimal(view.store.state.level, text))
                .ok_or("ERR min or max is not a float")
        };
        Ok(match (by, bound) {
            (By::Score, [b'(', text @ ..]) => Cut::Score(score(text)?, !is_upper),
            (By::Score, text) => Cut::Score(score(text)?, is_upper),
            (_, b"-") => Cut::At(Front),
            (_, b"+") => Cut::At(Back),
            (_, [b'(', member @ ..]) => Cut::Member(member, !is_upper),
            (_, [b'[', member @ ..]) => Cut::Member(member, is_upper),
            _ => return Err("ERR min or max not valid string range item".into()),
        })
    }

    fn place(self, set: &Collection) -> usize {
        match self {
            Cut::At(Front) => 0,
            Cut::At(Back) => set.len(),
            Cut::Score(score, or_equal) => set.count_below(score, or_equal),
            // By places, not along the tree: members of different scores are in no order, and all
            // nodes must still find the same.
            Cut::Member(bound, or_equal) => {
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

/// Returns a sorted set, and its places between two bounds that are given as seen from an end.
fn between<'a>(
    view: View<'a>,
    [key, first, last]: [&[u8]; 3],
    by: By,
    from: End,
) -> Result<(&'a Collection, Range<usize>)> {
    if by == By::Rank {
        let (span, set) = (Span::parse(first, last)?, view.collection(key, SortedSet)?);
        let ranks = span.among(set.len());
        return Ok((set, from.part(0..set.len(), ranks.start, ranks.len())));
    }
    let (lower, upper) = if from == Front { (first, last) } else { (last, first) };
    let cuts = [Cut::parse(view, by, lower, false)?, Cut::parse(view, by, upper, true)?];
    let set = view.collection(key, SortedSet)?;
    let [start, end] = cuts.map(|cut| cut.place(set));
    Ok((set, start.min(end)..end))
}

/// What `ZRANGE` and its relatives have selected.
struct Selection<'a> {
    set: &'a Collection,
    places: Range<usize>,
    from: End,
    shape: Shape,
}

/// `named` is what the command's name says, so that no option may.
fn select<'a>(
    view: View<'a>,
    arguments: &mut Arguments,
    named: Option<(By, End)>,
    stores: bool,
) -> Result<Selection<'a>> {
    let (bounds, (mut by, mut from)) = (arguments.several(), named.unzip());
    let (mut shape, mut skipped, mut count) = (Shape::Members, 0, -1);
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WITHSCORES" if !stores => shape = Shape::WithScores,
            b"LIMIT" if arguments.len() >= 2 => {
                (skipped, count) = (integer(arguments.shift())?, integer(arguments.shift())?)
            }
            b"REV" if from.is_none() => from = Some(Back),
            b"BYSCORE" if by.is_none() => by = Some(By::Score),
            b"BYLEX" if by.is_none() => by = Some(By::Member),
            _ => return Err(SYNTAX_ERROR.into()),
        }
    }
    let (by, from) = (by.unwrap_or(By::Rank), from.unwrap_or(Front));
    match by {
        By::Rank if count == -1 => skipped = 0,
        By::Rank => {
            let text = "ERR syntax error, LIMIT is only supported in combination with either \
                        BYSCORE or BYLEX";
            return Err(text.into());
        }
        By::Member if shape == Shape::WithScores => {
            return Err(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX".into()
            );
        }
        By::Member | By::Score => {}
    }
    let (set, places) = between(view, bounds, by, from)?;
    let [skipped, count] =
        [skipped, count].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    Ok(Selection { set, places: from.part(places, skipped, count), from, shape })
}

fn list(view: View, call: &mut Call, named: Option<(By, End)>) -> Result {
    let Selection { set, places, from, shape } = select(view, &mut call.arguments, named, false)?;
    collection_helpers::put_all(view, call.reply, shape, places.len(), set.elements(places, from))
}

fn zrangestore(store: &mut Store, call: &mut Call) -> Result {
    let target = call.shift();
    let Selection { set, places, .. } = select(store.view(), &mut call.arguments, None, true)?;
    store.check_building(SortedSet, set.elements(places.clone(), Front).map(Element::size))?;
    let copy = Collection::of(SortedSet, target, set.elements(places, Front));
    store.view().spend(work_costs::of(&copy));
    reply::count(call.reply, store.set_collection(target, copy));
    Ok(())
}

fn count(view: View, call: &mut Call, by: By) -> Result {
    between(view, call.arguments.several(), by, Front)
        .map(|(_, places)| reply::count(call.reply, places.len()))
}

fn remove(store: &mut Store, call: &mut Call, by: By) -> Result {
    let bounds @ [key, _, _] = call.arguments.several();
    let (_, places) = between(store.view(), bounds, by, Front)?;
    store.check_old_values(key, places.len())?;
    reply::count(call.reply, store.edit(key, SortedSet, |set| set.remove(places.clone()))?);
    store.state_change(key, |tap, _| {
        let [first, last] = [places.start, places.end - 1].map(|place| place.to_string());
        tap.put(&[b"ZREMRANGEBYRANK", key, first.as_bytes(), last.as_bytes()]);
    });
    Ok(())
}
