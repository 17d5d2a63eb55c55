//! Commands on single members of sorted sets. [`ranges`] and [`combined`] have the others.

pub mod combined;
pub mod ranges;

use messages::Level;

use super::algebra::Scored;
use super::arguments::Arguments;
use super::categories::FAST;
use super::collection::End::{Back, Front};
use super::collection::Kind::SortedSet;
use super::collection::{Collection, End};
use super::command::{Command, Handled, Keys, fallible, read, since, write};
use super::elements::{self, Pop, Shape};
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{Store, draws, scan, scores};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        write("zadd", -4, Keys::First, fallible!(zadd, false)).with(FAST),
        write("zincrby", 4, Keys::First, fallible!(zadd, true)).with(FAST),
        write("zrem", -3, Keys::First, fallible!(elements::delete, SortedSet)).with(FAST),
        write("zpopmin", -2, Keys::First, fallible!(pop, Front)).with(FAST),
        write("zpopmax", -2, Keys::First, fallible!(pop, Back)).with(FAST),
        write(
            "zmpop",
            -4,
            Keys::Counted,
            fallible!(elements::pop_from_first, SortedSet, Shape::NestedScores),
        ),
        read("zcard", 2, Keys::First, fallible!(elements::length, SortedSet)).with(FAST),
        read("zscore", 3, Keys::First, fallible!(zscore)).with(FAST),
        read("zmscore", -3, Keys::First, fallible!(zmscore)).with(FAST),
        read("zrank", 3, Keys::First, fallible!(rank, Front)).with(FAST),
        read("zrevrank", 3, Keys::First, fallible!(rank, Back)).with(FAST),
        read("zrandmember", -2, Keys::First, fallible!(draws::random_elements, SortedSet)),
        read("zscan", -3, Keys::First, fallible!(scan::scan_elements, SortedSet)),
    ],
);

/// Makes a sorted set for a key.
pub fn collect<'a>(key: &[u8], members: impl IntoIterator<Item = Scored<'a>>) -> Collection {
    let mut set = Collection::new(SortedSet, key);
    members.into_iter().for_each(|(member, score)| _ = set.put_scored(member, score));
    set
}

/// The options of `ZADD` and `GEOADD`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Adding {
    only_new: bool,
    only_old: bool,
    counts_changes: bool,
    only_higher: bool,
    only_lower: bool,
    increments: bool,
}

impl Adding {
    /// Takes the options from the front of the arguments; those about scores only if they are allowed.
    pub fn take(arguments: &mut Arguments, about_scores: bool) -> Adding {
        let mut adding = Adding::default();
        loop {
            let option = arguments.clone().shift();
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            match about_scores {
                _ if is(b"NX") => adding.only_new = true,
                _ if is(b"XX") => adding.only_old = true,
                _ if is(b"CH") => adding.counts_changes = true,
                true if is(b"GT") => adding.only_higher = true,
                true if is(b"LT") => adding.only_lower = true,
                true if is(b"INCR") => adding.increments = true,
                _ => return adding,
            }
            arguments.next();
        }
    }

    pub fn check(self) -> Handled {
        if self.only_new && self.only_old {
            Err("ERR XX and NX options at the same time are not compatible")
        } else if u8::from(self.only_new) + u8::from(self.only_higher) + u8::from(self.only_lower)
            > 1
        {
            Err("ERR GT, LT, and/or NX options at the same time are not compatible")
        } else {
            Ok(())
        }
    }

    /// Returns a member's new score, unless the options leave it alone.
    fn outcome(self, old: Option<f64>, given: f64) -> Option<f64> {
        let Some(old) = old else { return (!self.only_old).then_some(given) };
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
    ) -> Handled {
        let (mut added, mut last) = (0, None);
        let changed = store.edit(key, SortedSet, |set| {
            let mut changed = 0;
            for (member, given) in members {
                let old = set.score(member);
                last = self.outcome(old, *given);
                if let Some(new) = last.filter(|new| !new.is_nan() && last != old) {
                    added += usize::from(set.put_scored(member, new));
                    changed += 1;
                }
            }
            changed
        })?;
        if last.is_some_and(f64::is_nan) {
            return Err("ERR resulting score is not a number (NaN)");
        } else if self.increments {
            scores::put(reply, last);
        } else {
            reply::count(reply, if self.counts_changes { changed } else { added });
        }
        Ok(())
    }
}

fn zadd(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    increments: bool,
) -> Handled {
    let (key, mut adding) = (arguments.shift(), Adding::take(arguments, true));
    adding.increments |= increments;
    if arguments.len() == 0 || !arguments.len().is_multiple_of(2) {
        return Err(SYNTAX_ERROR);
    }
    adding.check()?;
    if adding.increments && arguments.len() > 2 {
        return Err("ERR INCR option supports a single increment-element pair");
    }
    let mut members = Vec::with_capacity(arguments.len() / 2);
    while let Some(score) = arguments.next() {
        members.push((arguments.shift(), scores::parse(score)?));
    }
    adding.apply(store, key, &members, reply)
}

fn pop(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>, end: End) -> Handled {
    let (key, count) = (arguments.shift(), elements::optional_count(arguments)?);
    let (count, shape) = count.map_or((1, Shape::FlatScores), |count| (count, Shape::WithScores));
    Pop { kind: SortedSet, end, count, shape }.apply(store, key, reply)
}

fn zscore(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let set = view.collection(arguments.shift(), SortedSet)?;
    elements::put_each(view, reply, arguments.map(|member| set.score(member)), scores::put)
}

fn zmscore(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    reply::array(reply, arguments.len() - 1);
    zscore(view, arguments, reply)
}

fn rank(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>, from: End) -> Handled {
    let set = view.collection(arguments.shift(), SortedSet)?;
    match set.place_of(arguments.shift()) {
        Some(at) => reply::count(reply, from.part(0..set.len(), at, 1).start),
        None => reply::null(reply),
    }
    Ok(())
}
