//! Commands on strings. They change a value in place, without an allocation, where that is
//! possible.

use messages::Level;

use crate::commands::conditional::Comparison;
use crate::commands::expiry::{RequestedTtl, TimeFormat};
use crate::commands::row::Price::{By, Free};
use crate::commands::row::{Call, FIRST, PriceInput, Row, TENTH, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{FAST, STRING};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::{
    CHANGES, CREATES, INSERTS, INSPECTS, KeyFlags, READS, REPLACES, TAKES, UPDATES, key, key_by,
    keys,
};
use crate::protocol::keys::Keys::{All, CountedPairs, Pairs};
use crate::protocol::limits::{LEGACY_MAX_VALUE, MAX_VALUE};
use crate::protocol::numbers::{at_least, integer};
use crate::protocol::reply::{self, MAX_DECIMAL_LENGTH, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("get", 2, FIRST, &[STRING, FAST], key(READS), Free, "K")
        .reads(get),
    row("set", -3, FIRST, &[STRING], key_by(key_use_of_request), Free,
        "K N | K N ex 100000 nx get | K N pxat M | K N keepttl")
        .grows(set),
    row("setnx", 3, FIRST, &[STRING, FAST], key(CREATES), Free, "K N")
        .event_name("set").grows(setnx),
    row("setex", 4, FIRST, &[STRING], key(REPLACES), Free, "K 100000 N")
        .event_name("set").grows(|store, call| set_with_ttl(store, call, TimeFormat::SECONDS)),
    row("psetex", 4, FIRST, &[STRING], key(REPLACES), Free, "K 100000000 N")
        .event_name("set").grows(|store, call| set_with_ttl(store, call, TimeFormat::MILLISECONDS)),
    row("getset", 3, FIRST, &[STRING, FAST], key(CHANGES), Free, "K N")
        .event_name("set").grows(getset),
    row("getdel", 2, FIRST, &[STRING, FAST], key(TAKES), Free, "K")
        .writes(getdel),
    row("append", 3, FIRST, &[STRING, FAST], key(INSERTS), Free, "K N")
        .grows(append),
    row("strlen", 2, FIRST, &[STRING, FAST], key(INSPECTS), Free, "K")
        .reads(strlen),
    row("mget", -2, FIRST, &[STRING, FAST], keys(All, READS), By(price_of_mget), "K K K")
        .reads(mget),
    row("mset", -3, FIRST, &[STRING], keys(Pairs, REPLACES), Free, "K N K N")
        .event_name("set").grows(mset),
    row("msetnx", -3, FIRST, &[STRING], keys(Pairs, CREATES), Free, "K N K N")
        .event_name("set").grows(msetnx),
    row("msetex", -4, TENTH, &[STRING], keys(CountedPairs, REPLACES), Free, "2 K N K N ex 100000 | 1 K N xx keepttl")
        .event_name("set").grows(msetex),
    row("incr", 2, FIRST, &[STRING, FAST], key(CHANGES), Free, "counter")
        .event_name("incrby").grows(|store, call| add_constant(store, call, 1)),
    row("decr", 2, FIRST, &[STRING, FAST], key(CHANGES), Free, "counter")
        .event_name("incrby").grows(|store, call| add_constant(store, call, -1)),
    row("incrby", 3, FIRST, &[STRING, FAST], key(CHANGES), Free, "counter N")
        .grows(incrby),
    row("decrby", 3, FIRST, &[STRING, FAST], key(CHANGES), Free, "counter N")
        .event_name("incrby").grows(decrby),
];

pub const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
pub const OVERFLOW: &str = "ERR increment or decrement would overflow";

fn get(view: View, call: &mut Call) -> Result {
    view.string(call.shift()).map(|string| reply::optional_bulk(call.reply, string))
}

fn strlen(view: View, call: &mut Call) -> Result {
    view.string(call.shift()).map(|string| reply::count(call.reply, string.map_or(0, <[u8]>::len)))
}

/// From level 10 on, `MGET` is charged for its reply instead, which avoids looking up each key
/// twice.
fn price_of_mget(input: PriceInput) -> usize {
    if input.view.store.is_metered() { 0 } else { input.string_lengths().sum::<usize>() / 8 }
}

fn mget(view: View, call: &mut Call) -> Result {
    let begin = call.reply.len();
    reply::array(call.reply, call.arguments.len());
    for key in &mut call.arguments {
        reply::optional_bulk(call.reply, view.get(key));
        view.check_reply(call.reply.len() - begin, "ask for fewer keys at a time")?;
    }
    Ok(())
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
    /// The `IFEQ`, `IFNE`, `IFDEQ` or `IFDNE` option with its operand. It overrides `condition`.
    comparison: Option<(Comparison, &'a [u8])>,
    wants_old: bool,
    requested_ttl: RequestedTtl<'a>,
}

impl SetOptions<'_> {
    /// Parses the options; `None` is a syntax error, such as an unknown option.
    fn read<'a>(mut options: Arguments<'a>, store: &Store) -> Option<SetOptions<'a>> {
        let mut read = SetOptions {
            condition: Condition::Always,
            comparison: None,
            wants_old: false,
            requested_ttl: RequestedTtl::Unstated,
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
                read.requested_ttl = read.requested_ttl.and(RequestedTtl::AsBefore)?;
            } else if let Some(new) =
                Comparison::named(option).filter(|_| store.state.level >= TENTH)
            {
                let old = read.comparison.replace((new, options.next()?));
                old.is_none_or(|(old, _)| old == new).then_some(())?;
            } else {
                let number = RequestedTtl::For(TimeFormat::named(option)?, options.next()?);
                read.requested_ttl = read.requested_ttl.and(number)?;
            }
        }
        (read.comparison.is_none() || read.condition == Condition::Always || store.is_lenient())
            .then_some(read)
    }
}

/// Refuses a string of this length if it is too long for the store's level, or for a reply.
fn check_length(store: &Store, length: usize) -> Result {
    let most = if store.state.level >= Level::NINTH { MAX_VALUE } else { LEGACY_MAX_VALUE };
    if length > most.min(store.state.limits.reply) {
        Err(Error::over_limit(TOO_LONG))
    } else {
        Ok(())
    }
}

/// Fails if the string at `key` cannot grow to `length`, for lack of memory or because of the size
/// limit.
pub fn check_growth(store: &Store, key: &[u8], length: usize) -> Result {
    match length.saturating_sub(store.get(key).map_or(0, <[u8]>::len)) {
        0 => Ok(()),
        added => store.check_room(added).and_then(|()| check_length(store, length)),
    }
}

fn key_use_of_request(request: Arguments) -> KeyFlags {
    let mut options = request.skip(2);
    if options.clone().any(|word| word.eq_ignore_ascii_case(b"GET")) {
        CHANGES
    } else if options.any(|word| Comparison::named(word).is_some()) {
        UPDATES
    } else {
        REPLACES
    }
}

fn set(store: &mut Store, call: &mut Call) -> Result {
    let (key, value) = (call.shift(), call.shift());
    let options = SetOptions::read(call.arguments.clone(), store).ok_or(SYNTAX_ERROR)?;
    check_length(store, value.len())?;
    let lifetime = options.requested_ttl.lifetime(store.state.now, "set")?;
    if options.wants_old {
        reply::optional_bulk(call.reply, store.string(key)?);
    }
    let condition = options.condition;
    let sets = match options.comparison {
        Some((comparison, given)) => comparison.holds(store.view(), store.string(key)?, given)?,
        None => condition == Condition::Always || condition.holds(store.contains(key)),
    };
    if sets {
        store.set(key, value, lifetime);
    }
    match (options.wants_old, sets) {
        (true, _) => {}
        (false, true) => reply::ok(call.reply),
        (false, false) => reply::null(call.reply),
    }
    Ok(())
}

fn set_with_ttl(store: &mut Store, call: &mut Call, form: TimeFormat) -> Result {
    let (key, number, value) = (call.shift(), call.shift(), call.shift());
    check_length(store, value.len())?;
    store.set(
        key,
        value,
        RequestedTtl::For(form, number).lifetime(store.state.now, call.row.name)?,
    );
    reply::ok(call.reply);
    Ok(())
}

fn setnx(store: &mut Store, call: &mut Call) -> Result {
    let (key, value) = (call.shift(), call.shift());
    check_length(store, value.len())?;
    let sets = !store.contains(key);
    if sets {
        store.set(key, value, Lifetime::Persistent);
    }
    reply::boolean(call.reply, sets);
    Ok(())
}

fn getset(store: &mut Store, call: &mut Call) -> Result {
    let (key, value) = (call.shift(), call.shift());
    check_length(store, value.len())?;
    reply::optional_bulk(call.reply, store.string(key)?);
    store.set(key, value, Lifetime::Persistent);
    Ok(())
}

fn getdel(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    reply::optional_bulk(call.reply, store.string(key)?);
    store.remove(key);
    Ok(())
}

/// Checks that the arguments are pairs of keys and values, none of which is too long.
fn check_pairs(store: &Store, call: &Call) -> Result {
    if !call.arguments.len().is_multiple_of(2) {
        return Err(Error::wrong_arity(call.row.name));
    }
    check_values(store, call.arguments.clone())
}

fn check_values(store: &Store, pairs: Arguments) -> Result {
    pairs.skip(1).step_by(2).try_for_each(|value| check_length(store, value.len()))
}

fn set_pairs(store: &mut Store, pairs: &mut Arguments, lifetime: Lifetime) {
    while let (Some(key), Some(value)) = (pairs.next(), pairs.next()) {
        store.set(key, value, lifetime);
    }
}

fn mset(store: &mut Store, call: &mut Call) -> Result {
    check_pairs(store, call)?;
    set_pairs(store, &mut call.arguments, Lifetime::Persistent);
    reply::ok(call.reply);
    Ok(())
}

fn msetnx(store: &mut Store, call: &mut Call) -> Result {
    check_pairs(store, call)?;
    let sets = !call.arguments.clone().step_by(2).any(|key| store.contains(key));
    if sets {
        set_pairs(store, &mut call.arguments, Lifetime::Persistent);
    }
    reply::boolean(call.reply, sets);
    Ok(())
}

fn msetex(store: &mut Store, call: &mut Call) -> Result {
    const INVALID_NUMKEYS: &str = "ERR invalid numkeys value";
    let count = at_least(1, call.shift(), INVALID_NUMKEYS)?;
    i32::try_from(count).or(Err(INVALID_NUMKEYS))?;
    let mut pairs = call.arguments.first(2 * count);
    call.arguments.nth(2 * count - 1).ok_or("ERR wrong number of key-value pairs")?;
    let options = SetOptions::read(call.arguments.clone(), store)
        .filter(|options| !options.wants_old && options.comparison.is_none())
        .ok_or(SYNTAX_ERROR)?;
    check_values(store, pairs.clone())?;
    let lifetime = options.requested_ttl.lifetime(store.state.now, call.row.name)?;
    let sets = pairs.clone().step_by(2).all(|key| options.condition.holds(store.contains(key)));
    if sets {
        set_pairs(store, &mut pairs, lifetime);
    }
    reply::boolean(call.reply, sets);
    Ok(())
}

fn append(store: &mut Store, call: &mut Call) -> Result {
    let (key, more) = (call.shift(), call.shift());
    let length = store.string(key)?.map_or(0, <[u8]>::len) + more.len();
    check_length(store, length)?;
    store.write_at(key, length - more.len(), more);
    reply::count(call.reply, length);
    Ok(())
}

fn add_constant(store: &mut Store, call: &mut Call, by: i64) -> Result {
    add(store, call.shift(), by, call.reply)
}

fn incrby(store: &mut Store, call: &mut Call) -> Result {
    add(store, call.shift(), integer(call.shift())?, call.reply)
}

fn decrby(store: &mut Store, call: &mut Call) -> Result {
    let (key, by) = (call.shift(), integer(call.shift())?);
    add(store, key, by.checked_neg().ok_or("ERR decrement would overflow")?, call.reply)
}

fn add(store: &mut Store, key: &[u8], by: i64, reply: &mut Vec<u8>) -> Result {
    let new = store.string(key)?.map_or(Ok(0), integer)?.checked_add(by).ok_or(OVERFLOW)?;
    let mut digits = [0; MAX_DECIMAL_LENGTH];
    store.set(key, reply::decimal(new, &mut digits), Lifetime::Keep);
    reply::integer(reply, new);
    Ok(())
}
