//! `SORT`. Text is compared by its bytes, since the locales of nodes may differ.

use crate::commands::collection_helpers;
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::collection::Collection;
use crate::memory::element::{Element, End, Kind};
use crate::protocol::categories::{Categories, DANGEROUS, LIST, SET, SORTED_SET};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{READS, REPLACES, keys, mixed_keys};
use crate::protocol::keys::Keys::Sort;
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};
use crate::protocol::scores;

const SORT_CATEGORIES: &[Categories] = &[LIST, SET, SORTED_SET, DANGEROUS];

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("sort", -2, NINTH, SORT_CATEGORIES, mixed_keys(Sort, READS, REPLACES), PerArgument, "s store m")
        .event_name("sortstore").grows(sort),
    row("sort_ro", -2, NINTH, SORT_CATEGORIES, keys(Sort, READS), PerArgument, "l")
        .reads(sort_ro),
];

/// The pattern that stands for the member itself.
const SELF_PATTERN: &[u8] = b"#";

struct SortOptions<'a> {
    key: &'a [u8],
    /// The `BY` pattern that gives the sort keys, or `None` to skip sorting.
    by: Option<&'a [u8]>,
    is_text: bool,
    from: End,
    skipped: usize,
    count: usize,
    /// The `GET` patterns, which give the values to return for each member.
    outputs: Vec<&'a [u8]>,
    target: Option<&'a [u8]>,
}

impl<'a> SortOptions<'a> {
    fn parse(view: View, call: &mut Call<'a>) -> Result<SortOptions<'a>> {
        let (may_store, arguments) = (call.row.is_write(), &mut call.arguments);
        let claim = call.row.claim(arguments.clone(), view.store.state.level);
        let user = view.store.effective_user(view.scope.user);
        let may_read_any_key = view.store.is_replaying_source()
            || view.store.state.users.allows_reading_any_key(user, &claim);
        let mut sorting = SortOptions {
            key: arguments.shift(),
            by: Some(SELF_PATTERN),
            is_text: false,
            from: End::Front,
            skipped: 0,
            count: usize::MAX,
            outputs: Vec::new(),
            target: None,
        };
        while let Some(option) = arguments.next() {
            match (&option.to_ascii_uppercase()[..], arguments.len()) {
                (b"ASC", _) => sorting.from = End::Front,
                (b"DESC", _) => sorting.from = End::Back,
                (b"ALPHA", _) => sorting.is_text = true,
                (b"LIMIT", 2..) => {
                    sorting.skipped = integer(arguments.shift())?.try_into().unwrap_or(0);
                    sorting.count = integer(arguments.shift())?.try_into().unwrap_or(usize::MAX);
                }
                (b"STORE", 1..) if may_store => sorting.target = arguments.next(),
                (b"BY", 1..) => {
                    let pattern = arguments.next().filter(|pattern| pattern.contains(&b'*'));
                    if pattern.is_some() && !may_read_any_key {
                        return Err(
                            "ERR BY option of SORT denied due to insufficient ACL permissions."
                                .into(),
                        );
                    }
                    sorting.by = sorting.by.and(pattern);
                }
                (b"GET", 1..) if may_read_any_key => sorting.outputs.push(arguments.shift()),
                (b"GET", 1..) => {
                    return Err(
                        "ERR GET option of SORT denied due to insufficient ACL permissions.".into(),
                    );
                }
                _ => return Err(SYNTAX_ERROR.into()),
            }
        }
        if sorting.outputs.is_empty() {
            sorting.outputs.push(SELF_PATTERN);
        }
        Ok(sorting)
    }

    fn run<'v>(&self, view: View<'v>) -> Result<Vec<Option<&'v [u8]>>> {
        let all = view.any_of(self.key, &[Kind::List, Kind::Set, Kind::SortedSet])?;
        let mut lookups = PatternResolver { view, work: 0 };
        // A set has no order to preserve, so sort it as text, as Redis does where the order would
        // persist.
        let is_text = self.is_text || self.by.is_none();
        let members: Vec<&[u8]> =
            if let Some(by) = self.by.or((all.kind() == Kind::Set).then_some(SELF_PATTERN)) {
                view.check_gathered(all.len())?;
                view.try_charge(all.len() * 3 * work_costs::STEPS_PER_UNIT)?;
                let weigh = |Element { member, .. }| {
                    let weight = lookups.find(by, member)?;
                    Ok(if is_text {
                        (0.0, weight, member)
                    } else {
                        (number(view, weight)?, Some(member), member)
                    })
                };
                let mut weighed: Vec<_> = all.iter().map(weigh).collect::<Result<_>>()?;
                weighed.sort_by(|one, other| {
                    let order = scores::compare(one.0, other.0).then_with(|| one.1.cmp(&other.1));
                    if self.from == End::Front { order } else { order.reverse() }
                });
                weighed
                    .into_iter()
                    .skip(self.skipped)
                    .take(self.count)
                    .map(|(.., member)| member)
                    .collect()
            } else {
                let places = self.from.subrange(0..all.len(), self.skipped, self.count);
                view.check_gathered(places.len() / 4)?;
                all.elements(places, self.from).map(|element| element.member).collect()
            };
        work_costs::check(members.len().saturating_mul(self.outputs.len()))?;
        view.check_gathered(members.len() * self.outputs.len() / 2)?;
        let wanted = members
            .into_iter()
            .flat_map(|member| self.outputs.iter().map(move |pattern| (pattern, member)));
        wanted.map(|(pattern, member)| lookups.find(pattern, member)).collect()
    }

    fn put(&self, view: View, reply: &mut Vec<u8>) -> Result {
        let outputs = self.run(view)?;
        reply::array(reply, outputs.len());
        collection_helpers::put_each(view, reply, outputs, reply::optional_bulk)
    }
}

fn number(view: View, weight: Option<&[u8]>) -> Result<f64> {
    let text = weight.unwrap_or_default();
    if view.store.has_strict_limits() {
        view.try_charge(scripting::price_of_parsing(text))?;
    }
    let number = scores::parse_bound(text).filter(|number| !scores::is_out_of_range(*number, text));
    let number = number.or_else(|| scores::hexadecimal(view.store.state.level, text));
    Ok(number.ok_or("ERR One or more scores can't be converted into double")?)
}

/// Looks up the values that `BY` and `GET` patterns refer to, and fails at the work limit.
struct PatternResolver<'a> {
    view: View<'a>,
    work: usize,
}

impl<'a> PatternResolver<'a> {
    fn find(&mut self, pattern: &[u8], member: &'a [u8]) -> Result<Option<&'a [u8]>> {
        let found =
            if pattern == SELF_PATTERN { Some(member) } else { self.substitute(pattern, member) };
        let work = 1
            + (pattern.len() + member.len() + found.map_or(0, <[u8]>::len))
                / work_costs::BYTES_PER_UNIT;
        self.view.spend(work);
        self.work += work;
        work_costs::check(self.work).and(self.view.try_charge(1)).map(|()| found)
    }

    /// Returns the string that `before*after` names, or the value that `before*after->field` does.
    fn substitute(&self, pattern: &[u8], member: &[u8]) -> Option<&'a [u8]> {
        let star = pattern.iter().position(|byte| *byte == b'*')?;
        let (before, after) = (&pattern[..star], &pattern[star + 1..]);
        match after.windows(3).position(|bytes| bytes.starts_with(b"->")) {
            Some(arrow) => {
                let key = [before, member, &after[..arrow]].concat();
                self.view.live_elements(&key, Kind::Hash).ok()?.value(&after[arrow + 2..])
            }
            None => self.view.get(&[before, member, after].concat()),
        }
    }
}

fn sort_ro(view: View, call: &mut Call) -> Result {
    SortOptions::parse(view, call)?.put(view, call.reply)
}

fn sort(store: &mut Store, call: &mut Call) -> Result {
    let sorting = SortOptions::parse(store.view(), call)?;
    let Some(target) = sorting.target else { return sorting.put(store.view(), call.reply) };
    let outputs = sorting.run(store.view())?;
    let outputs = outputs.iter().map(|output| Element::without_value(output.unwrap_or_default()));
    store.check_building(Kind::List, outputs.clone().map(Element::size))?;
    let list = Collection::of(Kind::List, target, outputs);
    reply::count(call.reply, store.set_collection(target, list));
    Ok(())
}
