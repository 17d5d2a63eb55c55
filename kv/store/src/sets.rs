//! Commands on sets.

use messages::Level;

use super::algebra::Operator::{Difference, Intersection, Union};
use super::algebra::{self, Operands, Operator};
use super::arguments::Arguments;
use super::categories::FAST;
use super::collection::Kind::Set;
use super::collection::{Collection, Element, set_order};
use super::command::{Command, Handled, Keys, at_least, fallible, read, since, write};
use super::elements::{self, NO_KEYS, Shape};
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{Store, draws, scan};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        write("sadd", -3, Keys::First, fallible!(sadd)).with(FAST),
        write("srem", -3, Keys::First, fallible!(elements::delete, Set)).with(FAST),
        write("smove", 4, Keys::Two, fallible!(smove)).with(FAST),
        write("spop", -2, Keys::First, fallible!(spop)).with(FAST),
        read("scard", 2, Keys::First, fallible!(elements::length, Set)).with(FAST),
        read("sismember", 3, Keys::First, fallible!(elements::contains, Set)).with(FAST),
        read("smismember", -3, Keys::First, fallible!(smismember)).with(FAST),
        read("smembers", 2, Keys::First, fallible!(elements::list_all, Set, Shape::Set)),
        read("srandmember", -2, Keys::First, fallible!(draws::random_elements, Set)),
        read("sscan", -3, Keys::First, fallible!(scan::scan_elements, Set)),
        read("sunion", -2, Keys::All, fallible!(combine, Union)),
        read("sinter", -2, Keys::All, fallible!(combine, Intersection)),
        read("sdiff", -2, Keys::All, fallible!(combine, Difference)),
        read("sintercard", -3, Keys::Counted, fallible!(sintercard)),
        write("sunionstore", -3, Keys::All, fallible!(combine_into, Union)),
        write("sinterstore", -3, Keys::All, fallible!(combine_into, Intersection)),
        write("sdiffstore", -3, Keys::All, fallible!(combine_into, Difference)),
    ],
);

fn sadd(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let added = store.edit(arguments.shift(), Set, |set| {
        arguments.filter(|member| set.put(Element::bare(member))).count()
    });
    added.map(|added| reply::count(reply, added))
}

fn smove(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (source, target, member) = (arguments.shift(), arguments.shift(), arguments.shift());
    let is_member = store.collection(source, Set)?.contains(member);
    if store.contains(source) && source != target {
        store.edit(target, Set, |set| (is_member && set.put(Element::bare(member))).into())?;
        store.edit(source, Set, |set| set.delete(member))?;
    }
    reply::boolean(reply, is_member);
    Ok(())
}

fn spop(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, count) = (arguments.shift(), elements::optional_count(arguments)?);
    let set = store.collection(key, Set)?;
    let places = store.view().draw_places(count.unwrap_or(1), set.len());
    let mut drawn = places.iter().map(|at| set.get(*at));
    match count {
        Some(_) => elements::put_all(store.view(), reply, Shape::Set, places.len(), drawn)?,
        None => reply::optional_bulk(reply, drawn.next().map(|element| element.member)),
    }
    store.edit(key, Set, |set| set.remove_each(places)).map(drop)
}

fn smismember(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let set = view.collection(arguments.shift(), Set)?;
    reply::array(reply, arguments.len());
    elements::put_each(view, reply, arguments.map(|member| set.contains(member)), reply::boolean)
}

fn combine(view: View, keys: &mut Arguments, reply: &mut Vec<u8>, operator: Operator) -> Handled {
    let mut members = Operands::of(view, keys, &[Set])?.combine(operator)?;
    members.sort_by_cached_key(|(member, _)| set_order(member));
    elements::put_all(
        view,
        reply,
        Shape::Set,
        members.len(),
        members.iter().map(|(member, _)| Element::bare(member)),
    )
}

fn combine_into(
    store: &mut Store,
    keys: &mut Arguments,
    reply: &mut Vec<u8>,
    operator: Operator,
) -> Handled {
    let target = keys.shift();
    let members = Operands::of(store.view(), keys, &[Set])?.combine(operator)?;
    let mut set = Collection::new(Set, target);
    set.extend(members.into_iter().map(|(member, _)| Element::bare(member)));
    reply::count(reply, store.set_collection(target, set, None));
    Ok(())
}

fn sintercard(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let count = at_least(1, arguments.shift(), NO_KEYS)?;
    if count > arguments.len() {
        return Err("ERR Number of keys can't be greater than number of args");
    }
    let (mut options, mut limit) = (arguments.clone().skip(count), 0);
    while let Some(option) = options.next() {
        let value = options.next().filter(|_| option.eq_ignore_ascii_case(b"LIMIT"));
        limit = algebra::limit(value.ok_or(SYNTAX_ERROR)?)?;
    }
    reply::count(reply, Operands::of(view, arguments.take(count), &[Set])?.count_common(limit)?);
    Ok(())
}
