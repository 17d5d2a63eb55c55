//! Commands on single members of sorted sets. [`ranges`] and [`combined`] have the others.

pub mod combined;
pub mod ranges;

use crate::commands::collection_helpers::{self, Pop, ReplyShape, pop_from_first};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::set_operations::Scored;
use crate::commands::{random_elements, scan};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::collection::Collection;
use crate::memory::collection::builder::Builder;
use crate::memory::element::Element;
use crate::memory::element::End::{self, Back, Front};
use crate::memory::element::Kind::SortedSet;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, SORTED_SET};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{CHANGES, DELETES, INSPECTS, READS, TAKES, UPDATES, key, keys};
use crate::protocol::keys::Keys::Counted;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("zadd", -4, NINTH, &[SORTED_SET, FAST], key(UPDATES), PerArgument, "z N N N N N N N N")
        .grows(|store, call| zadd(store, call, false)),
    row("zincrby", 4, NINTH, &[SORTED_SET, FAST], key(CHANGES), PerArgument, "z 0.5 N")
        .grows(|store, call| zadd(store, call, true)),
    row("zrem", -3, NINTH, &[SORTED_SET, FAST], key(DELETES), PerArgument, "z N")
        .writes(|store, call| collection_helpers::delete(store, call, SortedSet)),
    row("zpopmin", -2, NINTH, &[SORTED_SET, FAST], key(TAKES), PerArgument, "z")
        .writes(|store, call| pop(store, call, Front)),
    row("zpopmax", -2, NINTH, &[SORTED_SET, FAST], key(TAKES), PerArgument, "z")
        .writes(|store, call| pop(store, call, Back)),
    row("zmpop", -4, NINTH, &[SORTED_SET], keys(Counted, TAKES), PerArgument, "2 y z min")
        .writes(|store, call| pop_from_first(store, call, SortedSet)),
    row("zcard", 2, NINTH, &[SORTED_SET, FAST], key(INSPECTS), PerArgument, "z")
        .reads(|view, call| collection_helpers::length(view, call, SortedSet)),
    row("zscore", 3, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N")
        .reads(zscore),
    row("zmscore", -3, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N N")
        .reads(zmscore),
    zrank(-3).replacing(&const { zrank(3) }),
    zrevrank(-3).replacing(&const { zrevrank(3) }),
    row("zrandmember", -2, NINTH, &[SORTED_SET], key(READS), PerArgument, "z N")
        .reads(|view, call| random_elements::random_elements(view, call, SortedSet)),
    row("zscan", -3, NINTH, &[SORTED_SET], key(READS), PerArgument, "z 0")
        .reads(|view, call| scan::scan_elements(view, call, SortedSet)),
];

const fn zrank(arity: i32) -> Row {
    row("zrank", arity, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N")
        .reads(|view, call| rank(view, call, Front))
}

const fn zrevrank(arity: i32) -> Row {
    row("zrevrank", arity, NINTH, &[SORTED_SET, FAST], key(READS), PerArgument, "z N")
        .reads(|view, call| rank(view, call, Back))
}

/// Builds a sorted set for `key` from members and their scores.
pub fn collect<'a>(key: &[u8], members: impl IntoIterator<Item = Scored<'a>>) -> Collection {
    let mut set = Builder::new(SortedSet, key);
    for (member, score) in members {
        set.put(Element { member, value: &(score + 0.0).to_le_bytes() }); // -0 becomes 0
    }
    set.finish()
}

/// The options of `ZADD` and `GEOADD`.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddOptions {
    only_new: bool,
    only_existing: bool,
    counts_changes: bool,
    only_higher: bool,
    only_lower: bool,
    increments: bool,
}

impl AddOptions {
    /// Consumes the options at the front of the arguments. `GT`, `LT` and `INCR` are only
    /// recognized if `allows_score_options` is set.
    pub fn take(arguments: &mut Arguments, allows_score_options: bool) -> AddOptions {
        let mut adding = AddOptions::default();
        loop {
            let option = arguments.clone().shift();
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            match allows_score_options {
                _ if is(b"NX") => adding.only_new = true,
                _ if is(b"XX") => adding.only_existing = true,
                _ if is(b"CH") => adding.counts_changes = true,
                true if is(b"GT") => adding.only_higher = true,
                true if is(b"LT") => adding.only_lower = true,
                true if is(b"INCR") => adding.increments = true,
                _ => return adding,
            }
            arguments.next();
        }
    }

    pub fn check(self) -> Result {
        if self.only_new && self.only_existing {
            Err("ERR XX and NX options at the same time are not compatible".into())
        } else if u8::from(self.only_new) + u8::from(self.only_higher) + u8::from(self.only_lower)
            > 1
        {
            Err("ERR GT, LT, and/or NX options at the same time are not compatible".into())
        } else {
            Ok(())
        }
    }

    /// Returns a member's new score, unless the options leave it alone.
    fn new_score(self, old: Option<f64>, given: f64) -> Option<f64> {
        let Some(old) = old else { return (!self.only_existing).then_some(given) };
        let new = if self.increments { old + given } else { given };
        let stays =
            self.only_new || (self.only_higher && new <= old) || (self.only_lower && new >= old);
        (!stays).then_some(new)
    }

    pub fn apply(
        self,
        store: &mut Store,
        key: &[u8],
        members: &[Scored],
        reply: &mut Vec<u8>,
    ) -> Result {
        let (mut added, mut last) = (0, None);
        store.set_event_name(if self.increments { "zincr" } else { "zadd" });
        let changed = store.edit(key, SortedSet, |set| {
            let mut changed = 0;
            for (member, given) in members {
                let old = set.score(member);
                last = self.new_score(old, *given);
                if let Some(new) = last.filter(|new| !new.is_nan() && last != old) {
                    added += usize::from(set.put_scored(member, new));
                    changed += 1;
                }
            }
            changed
        })?;
        store.replicate_change(key, |writer, pair| {
            let score = |member| pair.collection()?.score(member).map(scores::print);
            let all = Vec::from_iter(members.iter().filter_map(|it| Some((score(it.0)?, it.0))));
            let words = all.iter().flat_map(|(score, member)| [score.as_bytes(), member]);
            writer.put_list(&[b"ZADD", key], words);
        });
        if last.is_some_and(f64::is_nan) {
            return Err("ERR resulting score is not a number (NaN)".into());
        } else if self.increments {
            scores::put(store.state.level, reply, last);
        } else {
            reply::count(reply, if self.counts_changes { changed } else { added });
        }
        Ok(())
    }
}

fn zadd(store: &mut Store, call: &mut Call, increments: bool) -> Result {
    let (key, mut adding) = (call.shift(), AddOptions::take(&mut call.arguments, true));
    adding.increments |= increments;
    if call.arguments.len() == 0 || !call.arguments.len().is_multiple_of(2) {
        return Err(SYNTAX_ERROR.into());
    }
    adding.check()?;
    if adding.increments && call.arguments.len() > 2 {
        return Err("ERR INCR option supports a single increment-element pair".into());
    }
    let mut members = Vec::with_capacity(call.arguments.len() / 2);
    while let Some(score) = call.arguments.next() {
        members.push((call.shift(), scores::parse_at(store.state.level, score)?));
    }
    adding.apply(store, key, &members, call.reply)
}

fn pop(store: &mut Store, call: &mut Call, end: End) -> Result {
    let (key, count) = (call.shift(), collection_helpers::optional_count(&mut call.arguments)?);
    let (count, shape) =
        count.map_or((1, ReplyShape::FlatScores), |count| (count, ReplyShape::WithScores));
    Pop { kind: SortedSet, end, count, shape }.apply(store, key, call.reply)
}

fn zscore(view: View, call: &mut Call) -> Result {
    let set = view.collection(call.shift(), SortedSet)?;
    let found = call.arguments.by_ref().map(|member| set.score(member));
    collection_helpers::put_each(view, call.reply, found, |reply, score| {
        collection_helpers::put_score(view, reply, score)
    })
}

fn zmscore(view: View, call: &mut Call) -> Result {
    reply::array(call.reply, call.arguments.len() - 1);
    zscore(view, call)
}

fn rank(view: View, call: &mut Call, from: End) -> Result {
    let (key, member) = (call.shift(), call.shift());
    let with_score = match call.arguments.len() {
        0 => false,
        1 if call.shift().eq_ignore_ascii_case(b"WITHSCORE") => true,
        1 => return Err(SYNTAX_ERROR.into()),
        _ => return Err(Error::wrong_arity(call.row.name)),
    };
    let set = view.collection(key, SortedSet)?;
    match set.place_of(member).map(|at| from.subrange(0..set.len(), at, 1).start) {
        Some(rank) if with_score => {
            reply::array(call.reply, 2);
            reply::count(call.reply, rank);
            scores::put(view.store.state.level, call.reply, set.score(member));
        }
        Some(rank) => reply::count(call.reply, rank),
        None if with_score => reply::null_array(call.reply),
        None => reply::null(call.reply),
    }
    Ok(())
}
