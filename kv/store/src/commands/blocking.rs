//! The blocking pop commands. These handlers never block, which is also how the commands behave in
//! a transaction. To block a client, its node retries the command when an element becomes
//! available.

use std::time::Duration;

use crate::commands::collection_helpers::{self, first_nonempty_key};
use crate::commands::lists;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, Row, TENTH, row};
use crate::keyspace::store::Store;
use crate::memory::element::End::{self, Back, Front};
use crate::memory::element::Kind::{self, List, SortedSet};
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{BLOCKING, FAST, LIST, SORTED_SET};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{INSERTS, TAKES, keys, mixed_keys};
use crate::protocol::keys::Keys::{AllButLast, Declared, Two};
use crate::protocol::numbers::timeout_in_seconds;
use crate::protocol::{reply, scores};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("blpop", -3, TENTH, &[LIST, BLOCKING], keys(AllButLast, TAKES), PerArgument, "m l 0.001")
        .writes(pop),
    row("brpop", -3, TENTH, &[LIST, BLOCKING], keys(AllButLast, TAKES), PerArgument, "l 0.001")
        .writes(pop),
    row("blmove", 6, TENTH, &[LIST, BLOCKING], mixed_keys(Two, TAKES, INSERTS), PerArgument, "l m left right 0.001")
        .grows(pop),
    row("brpoplpush", 4, TENTH, &[LIST, BLOCKING], mixed_keys(Two, TAKES, INSERTS), PerArgument, "m l 0.001")
        .grows(pop),
    row("blmpop", -5, TENTH, &[LIST, BLOCKING], keys(Declared, TAKES), PerArgument, "0.001 2 m l left count N")
        .writes(pop_several),
    row("bzpopmin", -3, TENTH, &[SORTED_SET, FAST, BLOCKING], keys(AllButLast, TAKES), PerArgument, "y z 0.001")
        .writes(pop),
    row("bzpopmax", -3, TENTH, &[SORTED_SET, FAST, BLOCKING], keys(AllButLast, TAKES), PerArgument, "z 0.001")
        .writes(pop),
    row("bzmpop", -5, TENTH, &[SORTED_SET, BLOCKING], keys(Declared, TAKES), PerArgument, "0.001 2 y z max")
        .writes(pop_several),
];

/// The parsed arguments of a blocking command that pops from a list or a sorted set.
pub struct BlockingPopArgs<'a> {
    pub kind: Kind,
    pub keys: Arguments<'a>,
    end: End,
    pub count: usize,
    pub target: Option<(&'a [u8], End)>,
    pub timeout: Duration,
}

impl<'a> BlockingPopArgs<'a> {
    pub fn parse(row: &Row, mut rest: Arguments<'a>) -> Result<BlockingPopArgs<'a>> {
        let kind = if row.listed_categories.intersects(LIST) { List } else { SortedSet };
        let (mut keys, mut count, mut target) = (row.keys.places.within(rest.clone()), 1, None);
        let mut timeout = rest.clone().last().unwrap_or_default();
        let mut end = if matches!(row.name, "blpop" | "bzpopmin") { Front } else { Back };
        if row.keys.places == Declared {
            timeout = rest.shift();
            (keys, end, count) = collection_helpers::parse_multi_pop(rest, kind)?;
        } else if row.keys.places == Two {
            let (name, mut to) = (rest.nth(1).unwrap_or_default(), Front);
            if rest.len() > 1 {
                (end, to) = (
                    collection_helpers::parse_end(rest.shift(), List)?,
                    collection_helpers::parse_end(rest.shift(), List)?,
                );
            }
            (keys, target) = (keys.first(1), Some((name, to)));
        }
        Ok(BlockingPopArgs {
            kind,
            keys,
            end,
            count,
            target,
            timeout: timeout_in_seconds(timeout)?,
        })
    }
}

fn pop_several(store: &mut Store, call: &mut Call) -> Result {
    let BlockingPopArgs { kind, .. } = BlockingPopArgs::parse(call.row, call.arguments.clone())?;
    call.shift();
    collection_helpers::pop_from_first(store, call, kind)
}

fn pop(store: &mut Store, call: &mut Call) -> Result {
    let BlockingPopArgs { kind, keys, end, target, .. } =
        BlockingPopArgs::parse(call.row, call.arguments.clone())?;
    match (first_nonempty_key(store, keys, kind), target) {
        (None, None) => reply::null_array(call.reply),
        (None, Some(_)) => reply::null(call.reply),
        (Some(key), Some(target)) => lists::move_element(store, (key, end), target, call.reply)?,
        (Some(key), None) => {
            reply::array(call.reply, if kind == List { 2 } else { 3 });
            reply::bulk(call.reply, key);
            store.set_event_name(collection_helpers::pop_event_name(kind, end));
            let level = store.state.level;
            store.edit(key, kind, |all| {
                let places = end.subrange(0..all.len(), 0, 1);
                let element = all.get(places.start);
                reply::bulk(call.reply, element.member);
                if kind == SortedSet {
                    scores::put(level, call.reply, Some(element.score()));
                }
                all.remove(places)
            })?;
            collection_helpers::replicate_pop(store, key, (kind, end), 1);
        }
    }
    Ok(())
}
