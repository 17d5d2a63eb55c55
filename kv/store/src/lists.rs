//! Commands on lists.

use messages::Level;

use super::arguments::Arguments;
use super::categories::FAST;
use super::collection::End::{Back, Front};
use super::collection::Kind::List;
use super::collection::{Collection, End};
use super::command::{Command, Handled, Keys, at_least, fallible, integer, read, since, write};
use super::elements::{self, Pop, Shape, Span};
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{Store, work};

pub const COMMANDS: &[Command] = &since(
    Level::NINTH,
    [
        write("lpush", -3, Keys::First, fallible!(push, Front)).with(FAST),
        write("rpush", -3, Keys::First, fallible!(push, Back)).with(FAST),
        write("lpushx", -3, Keys::First, fallible!(push_if_there, Front)).with(FAST),
        write("rpushx", -3, Keys::First, fallible!(push_if_there, Back)).with(FAST),
        write("lpop", -2, Keys::First, fallible!(pop, Front, "lpop")).with(FAST),
        write("rpop", -2, Keys::First, fallible!(pop, Back, "rpop")).with(FAST),
        write(
            "lmpop",
            -4,
            Keys::Counted,
            fallible!(elements::pop_from_first, List, Shape::Members),
        ),
        write("lmove", 5, Keys::Two, fallible!(lmove)),
        write("rpoplpush", 3, Keys::Two, fallible!(lmove)),
        write("linsert", 5, Keys::First, fallible!(linsert)),
        write("lset", 4, Keys::First, fallible!(lset)),
        write("lrem", 4, Keys::First, fallible!(lrem)),
        write("ltrim", 4, Keys::First, fallible!(ltrim)),
        read("llen", 2, Keys::First, fallible!(elements::length, List)).with(FAST),
        read("lindex", 3, Keys::First, fallible!(lindex)),
        read("lrange", 4, Keys::First, fallible!(lrange)),
        read("lpos", -3, Keys::First, fallible!(lpos)),
    ],
);

fn push(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>, end: End) -> Handled {
    push_all(store, arguments.shift(), end, arguments).map(|length| reply::count(reply, length))
}

fn push_all<'a>(
    store: &mut Store,
    key: &[u8],
    end: End,
    members: impl IntoIterator<Item = &'a [u8]>,
) -> Handled<usize> {
    store.edit(key, List, |list| {
        for member in members {
            list.insert(if end == Front { 0 } else { list.len() }, member);
        }
        list.len()
    })
}

fn push_if_there(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    end: End,
) -> Handled {
    if store.contains(arguments.clone().shift()) {
        return push(store, arguments, reply, end);
    }
    reply::count(reply, 0);
    Ok(())
}

fn pop(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    end: End,
    name: &str,
) -> Handled {
    let key = arguments.shift();
    if arguments.len() > 1 {
        reply::wrong_arity(reply, name);
        return Ok(());
    }
    match elements::optional_count(arguments)? {
        Some(_) if !store.contains(key) => reply::null_array(reply),
        Some(count) => {
            Pop { kind: List, end, count, shape: Shape::Members }.apply(store, key, reply)?
        }
        None => pop_one(store, key, end, reply)?,
    }
    Ok(())
}

fn pop_one(store: &mut Store, key: &[u8], end: End, reply: &mut Vec<u8>) -> Handled {
    let popped = store.edit(key, List, |list| {
        reply::optional_bulk(reply, outermost(list, end));
        list.remove(end.part(0..list.len(), 0, 1))
    });
    popped.map(drop)
}

fn outermost(list: &Collection, end: End) -> Option<&[u8]> {
    end.part(0..list.len(), 0, 1).next().map(|at| list.get(at).member)
}

/// `LMOVE`, or without ends `RPOPLPUSH`.
fn lmove(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (source, target) = (arguments.shift(), arguments.shift());
    let mut end = |unsaid| arguments.next().map_or(Ok(unsaid), |word| elements::end(word, List));
    let (from, to) = (end(Back)?, end(Front)?);
    // The push comes first: it may fail, and a list that is rotated must keep its time to live.
    if let Some(member) = outermost(store.collection(source, List)?, from).map(<[u8]>::to_vec) {
        push_all(store, target, to, [&member[..]])?;
    }
    pop_one(store, source, from, reply)
}

/// Iterates over the places of a member among the first `most` elements from an end.
fn places_of<'a>(
    view: View<'a>,
    list: &'a Collection,
    member: &'a [u8],
    from: End,
    most: usize,
) -> impl Iterator<Item = usize> {
    /// Number of short neighbours whose comparison is one unit of work.
    const NEIGHBOURS: usize = 32;
    let elements = list.elements(0..list.len(), from).take(most).enumerate();
    elements.filter_map(move |(passed, element)| {
        if passed.is_multiple_of(NEIGHBOURS) {
            view.spend(1 + member.len() / work::BYTES);
        }
        (element.member == member).then(|| from.part(0..list.len(), passed, 1).start)
    })
}

fn linsert(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    let offset = match &arguments.shift().to_ascii_uppercase()[..] {
        b"BEFORE" => 0,
        b"AFTER" => 1,
        _ => return Err(SYNTAX_ERROR),
    };
    let list = store.collection(key, List)?;
    let Some(pivot) = places_of(store.view(), list, arguments.shift(), Front, usize::MAX).next()
    else {
        reply::integer(reply, if list.is_empty() { 0 } else { -1 });
        return Ok(());
    };
    let length = store.edit(key, List, |list| {
        list.insert(pivot + offset, arguments.shift());
        list.len()
    });
    length.map(|length| reply::count(reply, length))
}

fn place(list: &Collection, index: &[u8]) -> Handled<Option<usize>> {
    Ok(Span::parse(index, index)?.among(list.len()).next())
}

fn lset(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    store.pair(key).ok_or("ERR no such key")?;
    let at =
        place(store.collection(key, List)?, arguments.shift())?.ok_or("ERR index out of range")?;
    let replaced = store.edit(key, List, |list| {
        list.insert(at + 1, arguments.shift());
        list.remove(at..at + 1)
    });
    replaced.map(|_| reply::ok(reply))
}

/// Splits a number into the end that its sign means, and its amount.
fn directed(number: i64) -> (End, usize) {
    (if number < 0 { Back } else { Front }, number.unsigned_abs() as usize)
}

fn zero_is_all(count: usize) -> usize {
    if count == 0 { usize::MAX } else { count }
}

fn lrem(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, (from, count)) = (arguments.shift(), directed(integer(arguments.shift())?));
    let found =
        places_of(store.view(), store.collection(key, List)?, arguments.shift(), from, usize::MAX);
    let places = found.take(zero_is_all(count)).collect();
    store.edit(key, List, |list| list.remove_each(places)).map(|count| reply::count(reply, count))
}

fn ltrim(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, span) = (arguments.shift(), Span::parse(arguments.shift(), arguments.shift())?);
    // In Redis it counts as a change even if all stay.
    let trimmed = store.edit(key, List, |list| {
        let kept = span.among(list.len());
        1 + list.remove(kept.end..list.len()) + list.remove(0..kept.start)
    });
    trimmed.map(|_| reply::ok(reply))
}

fn lindex(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let list = view.collection(arguments.shift(), List)?;
    let at = if list.is_empty() { None } else { place(list, arguments.shift())? };
    reply::optional_bulk(reply, at.map(|at| list.get(at).member));
    Ok(())
}

fn lrange(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, span) = (arguments.shift(), Span::parse(arguments.shift(), arguments.shift())?);
    let list = view.collection(key, List)?;
    let places = span.among(list.len());
    elements::put_all(view, reply, Shape::Members, places.len(), list.elements(places, Front))
}

fn lpos(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the \
        second ... or use negative to start from the end of the list";
    let (key, member) = (arguments.shift(), arguments.shift());
    let (mut from, mut rank, mut count, mut most) = (Front, 1, None, 0);
    while let Some(option) = arguments.next() {
        let value = arguments.next().ok_or(SYNTAX_ERROR)?;
        match &option.to_ascii_uppercase()[..] {
            b"RANK" if integer(value)? == 0 => return Err(ZERO_RANK),
            b"RANK" => (from, rank) = directed(integer(value)?),
            b"COUNT" => count = Some(at_least(0, value, "ERR COUNT can't be negative")?),
            b"MAXLEN" => most = at_least(0, value, "ERR MAXLEN can't be negative")?,
            _ => return Err(SYNTAX_ERROR),
        }
    }
    let found = places_of(view, view.collection(key, List)?, member, from, zero_is_all(most));
    let places: Vec<usize> = found.skip(rank - 1).take(count.map_or(1, zero_is_all)).collect();
    if count.is_some() {
        reply::array(reply, places.len());
    } else if places.is_empty() {
        reply::null(reply);
    }
    elements::put_each(view, reply, places, reply::count)
}
