//! Commands on hashes.

use messages::Level;
use rustc_apfloat::Float;

use super::arguments::Arguments;
use super::categories::FAST;
use super::collection::Element;
use super::collection::Kind::Hash;
use super::command::{Command, Handled, Keys, fallible, integer, read, since, write};
use super::elements::{self, Shape};
use super::view::View;
use super::{Store, draws, floats, reply, scan, scores, strings};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        write("hset", -4, Keys::First, fallible!(hset)).with(FAST),
        write("hmset", -4, Keys::First, fallible!(hmset)).with(FAST),
        write("hsetnx", 4, Keys::First, fallible!(hsetnx)).with(FAST),
        write("hdel", -3, Keys::First, fallible!(elements::delete, Hash)).with(FAST),
        write("hincrby", 4, Keys::First, fallible!(hincrby)).with(FAST),
        write("hincrbyfloat", 4, Keys::First, fallible!(hincrbyfloat)).with(FAST),
        read("hget", 3, Keys::First, fallible!(hget)).with(FAST),
        read("hmget", -3, Keys::First, fallible!(hmget)).with(FAST),
        read("hstrlen", 3, Keys::First, fallible!(hstrlen)).with(FAST),
        read("hexists", 3, Keys::First, fallible!(elements::contains, Hash)).with(FAST),
        read("hlen", 2, Keys::First, fallible!(elements::length, Hash)).with(FAST),
        read("hgetall", 2, Keys::First, fallible!(elements::list_all, Hash, Shape::Map)),
        read("hkeys", 2, Keys::First, fallible!(elements::list_all, Hash, Shape::Members)),
        read("hvals", 2, Keys::First, fallible!(elements::list_all, Hash, Shape::Values)),
        read("hrandfield", -2, Keys::First, fallible!(draws::random_elements, Hash)),
        read("hscan", -3, Keys::First, fallible!(scan::scan_elements, Hash)),
    ],
);

fn hset(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    let fields = fields(arguments).ok_or("ERR wrong number of arguments for 'hset' command")?;
    set(store, key, fields).map(|added| reply::count(reply, added))
}

fn hmset(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    let fields = fields(arguments).ok_or("ERR wrong number of arguments for 'hmset' command")?;
    set(store, key, fields).map(|_| reply::ok(reply))
}

fn fields<'a>(arguments: &mut Arguments<'a>) -> Option<impl Iterator<Item = Element<'a>>> {
    let are_pairs = arguments.len().is_multiple_of(2);
    are_pairs.then_some(std::iter::from_fn(|| {
        Some(Element { member: arguments.next()?, value: arguments.next()? })
    }))
}

/// Sets fields, and returns how many of them are new.
fn set<'a>(
    store: &mut Store,
    key: &[u8],
    fields: impl IntoIterator<Item = Element<'a>>,
) -> Handled<usize> {
    let mut added = 0;
    store.edit(key, Hash, |hash| {
        added = fields.into_iter().filter(|field| hash.put(*field)).count();
        1
    })?;
    Ok(added)
}

fn hsetnx(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, member, value) = (arguments.shift(), arguments.shift(), arguments.shift());
    let added = store.edit(key, Hash, |hash| {
        (!hash.contains(member) && hash.put(Element { member, value })).into()
    });
    added.map(|added| reply::count(reply, added))
}

fn hincrby(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, member, more) = (arguments.shift(), arguments.shift(), integer(arguments.shift())?);
    let old = store.collection(key, Hash)?.value(member).map_or(Some(0), reply::parse_decimal);
    let new = old
        .ok_or("ERR hash value is not an integer")?
        .checked_add(more)
        .ok_or(strings::OVERFLOW)?;
    set(store, key, [Element { member, value: reply::decimal(new, &mut Default::default()) }])?;
    reply::integer(reply, new);
    Ok(())
}

fn hincrbyfloat(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, member) = (arguments.shift(), arguments.shift());
    let more = floats::parse(arguments.shift()).ok_or(scores::NOT_A_FLOAT)?;
    if !more.is_finite() {
        return Err("ERR value is NaN or Infinity");
    }
    let old = store.collection(key, Hash)?.value(member).unwrap_or(b"0");
    store.view().spend(old.len());
    let sum = floats::sum(floats::parse(old).ok_or("ERR hash value is not a float")?, more)?;
    set(store, key, [Element { member, value: sum.as_bytes() }])?;
    reply::bulk(reply, sum.as_bytes());
    Ok(())
}

fn hget(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    reply::optional_bulk(reply, view.collection(arguments.shift(), Hash)?.value(arguments.shift()));
    Ok(())
}

fn hmget(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let hash = view.collection(arguments.shift(), Hash)?;
    reply::array(reply, arguments.len());
    elements::put_each(view, reply, arguments.map(|field| hash.value(field)), reply::optional_bulk)
}

fn hstrlen(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let value = view.collection(arguments.shift(), Hash)?.value(arguments.shift());
    reply::count(reply, value.map_or(0, <[u8]>::len));
    Ok(())
}
