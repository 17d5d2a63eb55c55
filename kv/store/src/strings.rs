//! Commands on strings. They change a value in place, without an allocation, where that is
//! possible.

use messages::Level;

use super::arguments::Arguments;
use super::categories::FAST;
use super::command::{Command, Handled, Keys, fallible, integer, read, write};
use super::expiry::{Form, RequestedTtl};
use super::reply::{self, DECIMAL, SYNTAX_ERROR};
use super::view::View;
use super::{FIRST_MAX_VALUE, Lifetime, MAX_REPLY, MAX_VALUE, Store};

pub const COMMANDS: &[Command] = &[
    read("get", 2, Keys::First, fallible!(get)).with(FAST),
    write("set", -3, Keys::First, set),
    write("setnx", 3, Keys::First, setnx).with(FAST),
    write("setex", 4, Keys::First, setex),
    write("psetex", 4, Keys::First, psetex),
    write("getset", 3, Keys::First, fallible!(getset)).with(FAST),
    write("getdel", 2, Keys::First, fallible!(getdel)).with(FAST),
    write("append", 3, Keys::First, fallible!(append)).with(FAST),
    read("strlen", 2, Keys::First, fallible!(strlen)).with(FAST),
    read("mget", -2, Keys::All, mget).with(FAST),
    write("mset", -3, Keys::Pairs, mset),
    write("msetnx", -3, Keys::Pairs, msetnx),
    write("incr", 2, Keys::First, fallible!(step, 1)).with(FAST),
    write("decr", 2, Keys::First, fallible!(step, -1)).with(FAST),
    write("incrby", 3, Keys::First, fallible!(incrby)).with(FAST),
    write("decrby", 3, Keys::First, fallible!(decrby)).with(FAST),
];

pub const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
pub const OVERFLOW: &str = "ERR increment or decrement would overflow";

fn get(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    view.string(arguments.shift()).map(|string| reply::optional_bulk(reply, string))
}

fn strlen(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    view.string(arguments.shift()).map(|string| reply::count(reply, string.map_or(0, <[u8]>::len)))
}

fn mget(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let begin = reply.len();
    reply::array(reply, arguments.len());
    for key in arguments {
        reply::optional_bulk(reply, view.get(key));
        if reply.len() - begin > MAX_REPLY {
            reply.truncate(begin);
            return reply::error(reply, "ERR reply exceeds 64 MiB: ask for fewer keys at a time");
        }
    }
}

/// Condition under which `SET` takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    IfAbsent,
    IfPresent,
}

impl Condition {
    fn holds(self, present: bool) -> bool {
        match self {
            Condition::Always => true,
            Condition::IfAbsent => !present,
            Condition::IfPresent => present,
        }
    }
}

/// Options of `SET`.
struct SetOptions<'a> {
    condition: Condition,
    wants_old: bool,
    lasting: RequestedTtl<'a>,
}

impl SetOptions<'_> {
    /// Parses the options; `None` is a syntax error, such as an unknown option.
    fn read<'a>(mut options: Arguments<'a>) -> Option<SetOptions<'a>> {
        let mut read = SetOptions {
            condition: Condition::Always,
            wants_old: false,
            lasting: RequestedTtl::Unsaid,
        };
        while let Some(option) = options.next() {
            let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
            if is(b"NX") && read.condition != Condition::IfPresent {
                read.condition = Condition::IfAbsent;
            } else if is(b"XX") && read.condition != Condition::IfAbsent {
                read.condition = Condition::IfPresent;
            } else if is(b"GET") {
                read.wants_old = true;
            } else if is(b"KEEPTTL") {
                read.lasting = read.lasting.and(RequestedTtl::AsBefore)?;
            } else {
                let number = RequestedTtl::For(Form::named(option)?, options.next()?);
                read.lasting = read.lasting.and(number)?;
            }
        }
        Some(read)
    }
}

fn max_value(store: &Store) -> usize {
    if store.level >= Level::EIGHTH { MAX_VALUE } else { FIRST_MAX_VALUE }
}

fn set(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let (key, value) = (arguments.shift(), arguments.shift());
    let Some(options) = SetOptions::read(arguments.clone()) else {
        return reply::error(reply, SYNTAX_ERROR);
    };
    if value.len() > max_value(store) {
        return reply::error(reply, TOO_LONG);
    }
    let Some(lifetime) = options.lasting.lifetime(store.now, "set", reply) else { return };
    if options.wants_old {
        match store.string(key) {
            Ok(old) => reply::optional_bulk(reply, old),
            Err(text) => return reply::error(reply, text),
        }
    }
    let condition = options.condition;
    let sets = condition == Condition::Always || condition.holds(store.contains(key));
    if sets {
        store.set(key, value, lifetime);
    }
    match (options.wants_old, sets) {
        (true, _) => {}
        (false, true) => reply::ok(reply),
        (false, false) => reply::null(reply),
    }
}

fn setex(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_for(store, arguments, reply, "setex", Form::SECONDS);
}

fn psetex(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    set_for(store, arguments, reply, "psetex", Form::MILLISECONDS);
}

fn set_for(
    store: &mut Store,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
    name: &str,
    form: Form,
) {
    let (key, number, value) = (arguments.shift(), arguments.shift(), arguments.shift());
    if value.len() > max_value(store) {
        return reply::error(reply, TOO_LONG);
    }
    let lasting = RequestedTtl::For(form, number);
    let Some(lifetime) = lasting.lifetime(store.now, name, reply) else { return };
    store.set(key, value, lifetime);
    reply::ok(reply);
}

fn setnx(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let (key, value) = (arguments.shift(), arguments.shift());
    if value.len() > max_value(store) {
        return reply::error(reply, TOO_LONG);
    }
    let sets = !store.contains(key);
    if sets {
        store.set(key, value, Lifetime::Endless);
    }
    reply::boolean(reply, sets);
}

fn getset(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, value) = (arguments.shift(), arguments.shift());
    if value.len() > max_value(store) {
        return Err(TOO_LONG);
    }
    reply::optional_bulk(reply, store.string(key)?);
    store.set(key, value, Lifetime::Endless);
    Ok(())
}

fn getdel(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let key = arguments.shift();
    reply::optional_bulk(reply, store.string(key)?);
    store.remove(key);
    Ok(())
}

/// Returns whether the arguments are pairs of keys and values. Appends an error if they are not, or
/// if a value is too long.
fn are_pairs(store: &Store, pairs: &Arguments, name: &str, reply: &mut Vec<u8>) -> bool {
    if !pairs.len().is_multiple_of(2) {
        reply::wrong_arity(reply, name);
        return false;
    }
    if pairs.clone().skip(1).step_by(2).any(|value| value.len() > max_value(store)) {
        reply::error(reply, TOO_LONG);
        return false;
    }
    true
}

fn set_pairs(store: &mut Store, pairs: &mut Arguments) {
    while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
        store.set(key, value, Lifetime::Endless);
    }
}

fn mset(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if are_pairs(store, arguments, "mset", reply) {
        set_pairs(store, arguments);
        reply::ok(reply);
    }
}

fn msetnx(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if are_pairs(store, arguments, "msetnx", reply) {
        let sets = !arguments.clone().step_by(2).any(|key| store.contains(key));
        if sets {
            set_pairs(store, arguments);
        }
        reply::boolean(reply, sets);
    }
}

fn append(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, more) = (arguments.shift(), arguments.shift());
    let length = store.string(key)?.map_or(0, <[u8]>::len) + more.len();
    if length > max_value(store) {
        return Err(TOO_LONG);
    }
    store.change(key, |pair| pair.write_at(length - more.len(), more));
    reply::count(reply, length);
    Ok(())
}

fn step(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>, by: i64) -> Handled {
    add(store, arguments.shift(), by, reply)
}

fn incrby(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    add(store, arguments.shift(), integer(arguments.shift())?, reply)
}

fn decrby(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    let (key, by) = (arguments.shift(), integer(arguments.shift())?);
    add(store, key, by.checked_neg().ok_or("ERR decrement would overflow")?, reply)
}

fn add(store: &mut Store, key: &[u8], by: i64, reply: &mut Vec<u8>) -> Handled {
    let new = store.string(key)?.map_or(Ok(0), integer)?.checked_add(by).ok_or(OVERFLOW)?;
    let mut digits = [0; DECIMAL];
    store.set(key, reply::decimal(new, &mut digits), Lifetime::AsBefore);
    reply::integer(reply, new);
    Ok(())
}
