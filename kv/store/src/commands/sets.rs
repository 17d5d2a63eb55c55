//! Commands on sets.

use crate::commands::collection_helpers::{self, INVALID_NUMKEYS, ReplyShape};
use crate::commands::row::Price::PerArgument;
use crate::commands::row::{Call, NINTH, Row, row};
use crate::commands::set_operations::Operator::{self, Difference, Intersection, Union};
use crate::commands::set_operations::{self, Operands};
use crate::commands::{random_elements, scan};
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::memory::collection::Collection;
use crate::memory::collection::index::Lookup;
use crate::memory::element::Kind::Set;
use crate::memory::element::{Element, set_order};
use crate::protocol::categories::{FAST, SET};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{
    DELETES, INSERTS, INSPECTS, READS, REPLACES, TAKES, UPDATES, key, keys, mixed_keys,
};
use crate::protocol::keys::Keys::{All, Counted, Two};
use crate::protocol::numbers::at_least;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("sadd", -3, NINTH, &[SET, FAST], key(INSERTS), PerArgument, "s N N N")
        .grows(sadd),
    row("srem", -3, NINTH, &[SET, FAST], key(DELETES), PerArgument, "s N")
        .writes(|store, call| collection_helpers::delete(store, call, Set)),
    row("smove", 4, NINTH, &[SET, FAST], mixed_keys(Two, TAKES, INSERTS), PerArgument, "s t N")
        .event_name("srem").writes(smove),
    row("spop", -2, NINTH, &[SET, FAST], key(TAKES), PerArgument, "s")
        .writes(spop),
    row("scard", 2, NINTH, &[SET, FAST], key(INSPECTS), PerArgument, "s")
        .reads(|view, call| collection_helpers::length(view, call, Set)),
    row("sismember", 3, NINTH, &[SET, FAST], key(INSPECTS), PerArgument, "s N")
        .reads(|view, call| collection_helpers::contains(view, call, Set)),
    row("smismember", -3, NINTH, &[SET, FAST], key(READS), PerArgument, "s N N")
        .reads(smismember),
    row("smembers", 2, NINTH, &[SET], key(READS), PerArgument, "s")
        .reads(|view, call| collection_helpers::list_all(view, call, Set, ReplyShape::Set)),
    row("srandmember", -2, NINTH, &[SET], key(READS), PerArgument, "s N")
        .reads(|view, call| random_elements::random_elements(view, call, Set)),
    row("sscan", -3, NINTH, &[SET], key(READS), PerArgument, "s 0")
        .reads(|view, call| scan::scan_elements(view, call, Set)),
    row("sunion", -2, NINTH, &[SET], keys(All, READS), PerArgument, "s t")
        .reads(|view, call| combine(view, call, Union)),
    row("sinter", -2, NINTH, &[SET], keys(All, READS), PerArgument, "s t")
        .reads(|view, call| combine(view, call, Intersection)),
    row("sdiff", -2, NINTH, &[SET], keys(All, READS), PerArgument, "s t")
        .reads(|view, call| combine(view, call, Difference)),
    row("sintercard", -3, NINTH, &[SET], keys(Counted, READS), PerArgument, "2 s t")
        .reads(sintercard),
    row("sunionstore", -3, NINTH, &[SET], mixed_keys(All, REPLACES, READS), PerArgument, "t s t")
        .grows(|store, call| combine_into(store, call, Union)),
    row("sinterstore", -3, NINTH, &[SET], mixed_keys(All, UPDATES, READS), PerArgument, "t s t")
        .grows(|store, call| combine_into(store, call, Intersection)),
    row("sdiffstore", -3, NINTH, &[SET], mixed_keys(All, REPLACES, READS), PerArgument, "t s t")
        .grows(|store, call| combine_into(store, call, Difference)),
];

fn sadd(store: &mut Store, call: &mut Call) -> Result {
    let added = store.edit(call.shift(), Set, |set| set.add_members(&mut call.arguments));
    added.map(|added| reply::count(call.reply, added))
}

fn smove(store: &mut Store, call: &mut Call) -> Result {
    let (source, target, member) = (call.shift(), call.shift(), call.shift());
    let is_member = store.collection(source, Set)?.contains(member);
    if store.contains(source) && source != target {
        if is_member && !store.contains(target) {
            store.check_room_to_drain(target.len(), 0)?;
        }
        store.collection(target, Set)?;
        store.edit(source, Set, |set| set.delete(member))?;
        store.set_event_name("sadd");
        store.edit(target, Set, |set| {
            (is_member && set.put(Element::without_value(member))).into()
        })?;
    }
    reply::boolean(call.reply, is_member);
    Ok(())
}

fn spop(store: &mut Store, call: &mut Call) -> Result {
    let (key, count) = (call.shift(), collection_helpers::optional_count(&mut call.arguments)?);
    let set = store.collection(key, Set)?;
    store.view().check_gathered(set.len().min(count.unwrap_or(1)))?;
    let places = store.view().random_indexes(count.unwrap_or(1), set.len());
    store.check_old_values(key, places.len())?;
    let mut drawn = places.iter().map(|at| set.get(*at));
    match count {
        Some(_) => collection_helpers::put_all(
            store.view(),
            call.reply,
            ReplyShape::Set,
            places.len(),
            drawn,
        )?,
        None => reply::optional_bulk(call.reply, drawn.next().map(|element| element.member)),
    }
    let members = store.for_replicas(places.iter().map(|at| set.get(*at).member));
    store.edit(key, Set, |set| set.remove_each(places))?;
    store.replicate_words(b"SREM", key, &members);
    Ok(())
}

fn smismember(view: View, call: &mut Call) -> Result {
    let set = Lookup::new(view.collection(call.shift(), Set)?, call.arguments.len());
    reply::array(call.reply, call.arguments.len());
    let found = call.arguments.by_ref().map(|member| set.contains(member));
    collection_helpers::put_each(view, call.reply, found, reply::boolean)
}

fn combine(view: View, call: &mut Call, operator: Operator) -> Result {
    let mut members = Operands::of(view, &mut call.arguments, &[Set])?.combine(operator)?;
    members.sort_by_cached_key(|(member, _)| set_order(member));
    collection_helpers::put_all(
        view,
        call.reply,
        ReplyShape::Set,
        members.len(),
        members.iter().map(|(member, _)| Element::without_value(member)),
    )
}

fn combine_into(store: &mut Store, call: &mut Call, operator: Operator) -> Result {
    let target = call.shift();
    let members = Operands::of(store.view(), &mut call.arguments, &[Set])?.combine(operator)?;
    store.check_building(Set, members.iter().map(|(member, _)| member.len()))?;
    let set = Collection::of(
        Set,
        target,
        members.into_iter().map(|(member, _)| Element::without_value(member)),
    );
    reply::count(call.reply, store.set_collection(target, set));
    Ok(())
}

fn sintercard(view: View, call: &mut Call) -> Result {
    let count = at_least(1, call.shift(), INVALID_NUMKEYS)?;
    if count > call.arguments.len() {
        return Err("ERR Number of keys can't be greater than number of args".into());
    }
    let (mut options, mut limit) = (call.arguments.clone().skip(count), 0);
    while let Some(option) = options.next() {
        let value = options.next().filter(|_| option.eq_ignore_ascii_case(b"LIMIT"));
        limit = set_operations::limit(value.ok_or(SYNTAX_ERROR)?)?;
    }
    reply::count(
        call.reply,
        Operands::of(view, call.arguments.by_ref().take(count), &[Set])?.count_common(limit)?,
    );
    Ok(())
}
