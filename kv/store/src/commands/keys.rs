//! Commands on keys of any type.

use crate::commands::row::Price::{By, Free, PerArgument};
use crate::commands::row::{
    Call, FIRST, NINTH, PriceInput, Row, STRING_COPY_PRICE, TENTH, container, help, row,
};
use crate::events::keys::KeyEvent;
use crate::keyspace::database::counted_bytes;
use crate::keyspace::pair::KEY_OVERHEAD;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{DANGEROUS, FAST, KEYSPACE};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{
    ANY_KEY, CREATES, INSPECTS, NO_KEYS, REMOVES, REPLACES, TAKES, key, keys, mixed_keys,
};
use crate::protocol::keys::Keys::{All, Two};
use crate::protocol::numbers::integer;
use crate::protocol::reply::{self, SYNTAX_ERROR};

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("exists", -2, FIRST, &[KEYSPACE, FAST], keys(All, INSPECTS), Free, "K K")
        .reads(exists),
    row("del", -2, FIRST, &[KEYSPACE], keys(All, REMOVES), Free, "K K")
        .writes(del),
    row("type", 2, FIRST, &[KEYSPACE, FAST], key(INSPECTS), Free, "K")
        .reads(type_of),
    row("dbsize", 1, FIRST, &[KEYSPACE, FAST], NO_KEYS, Free, "")
        .reads(dbsize),
    row("keys", 2, FIRST, &[KEYSPACE, DANGEROUS], ANY_KEY, By(price_of_keys), "*")
        .reads(list_keys),
    row("flushall", -1, FIRST, &[KEYSPACE, DANGEROUS], ANY_KEY, Free, "")
        .writes(|store, call| flush(call, || store.clear_all())),
    row("flushdb", -1, FIRST, &[KEYSPACE, DANGEROUS], ANY_KEY, Free, "")
        .writes(|store, call| flush(call, || store.clear())),
    row("unlink", -2, NINTH, &[KEYSPACE, FAST], keys(All, REMOVES), Free, "K")
        .writes(del),
    row("touch", -2, NINTH, &[KEYSPACE, FAST], keys(All, INSPECTS), Free, "K")
        .reads(exists),
    row("rename", 3, NINTH, &[KEYSPACE], mixed_keys(Two, TAKES, REPLACES), STRING_COPY_PRICE, "K K")
        .event_name("").writes(rename),
    row("renamenx", 3, NINTH, &[KEYSPACE, FAST], mixed_keys(Two, TAKES, CREATES), STRING_COPY_PRICE, "K K")
        .event_name("").writes(renamenx),
    container("object", NINTH, &[KEYSPACE], OBJECT),
    container("memory", NINTH, &[], MEMORY),
];

#[rustfmt::skip]
const OBJECT: &[Row] = &[
    row("object|encoding", 3, NINTH, &[KEYSPACE], key(INSPECTS), Free, "K")
        .reads(encoding),
    row("object|refcount", 3, NINTH, &[KEYSPACE], key(INSPECTS), Free, "K")
        .reads(refcount),
    row("object|idletime", 3, NINTH, &[KEYSPACE], key(INSPECTS), Free, "K")
        .reads(reply_access_not_tracked),
    row("object|freq", 3, NINTH, &[KEYSPACE], key(INSPECTS), Free, "K")
        .reads(frequency),
    row("object|help", 2, NINTH, &[KEYSPACE], NO_KEYS, Free, "")
        .reads(|_, call| help(call, OBJECT_HELP)),
];

const OBJECT_HELP: &[&str] = &[
    "OBJECT <subcommand> <key>",
    "ENCODING: the encoding that Redis would choose for the value.",
    "REFCOUNT: 1, since keys share no values.",
];

#[rustfmt::skip]
const MEMORY: &[Row] = &[
    row("memory|usage", -3, NINTH, &[], key(INSPECTS), PerArgument, "K")
        .reads(usage),
    row("memory|help", 2, NINTH, &[], NO_KEYS, PerArgument, "")
        .reads(memory_help),
];

fn memory_help(view: View, call: &mut Call) -> Result {
    let lines = [
        "MEMORY USAGE <key> [SAMPLES <count>]",
        "Estimates the bytes that a key takes on each node.",
        "MEMORY STATS",
        "Tells what this node's memory holds.",
    ];
    // Client sessions cache replies in the replicated state, so the reply at level 9 must stay the
    // same as in the release that introduced that level.
    help(call, if view.store.state.level < TENTH { &lines[..2] } else { &lines })
}

fn encoding(view: View, call: &mut Call) -> Result {
    let name = view.pair(call.shift()).map(|pair| pair.value().encoding());
    reply::optional_bulk(call.reply, name.map(str::as_bytes));
    Ok(())
}

/// Handles `MEMORY USAGE`. The estimate depends only on the content, because scripts must get the
/// same result on all nodes.
fn usage(view: View, call: &mut Call) -> Result {
    let key = call.shift();
    while let Some(option) = call.arguments.next() {
        let samples = call.arguments.next().filter(|_| option.eq_ignore_ascii_case(b"SAMPLES"));
        u64::try_from(integer(samples.ok_or(SYNTAX_ERROR)?)?).or(Err(SYNTAX_ERROR))?;
    }
    match view.pair(key) {
        Some(pair) => {
            let of_value =
                counted_bytes(pair.value().memory(), pair.overcounted(), view.store.state.level);
            reply::count(call.reply, KEY_OVERHEAD + of_value);
        }
        None => reply::null(call.reply),
    }
    Ok(())
}

fn refcount(view: View, call: &mut Call) -> Result {
    if view.contains(call.shift()) {
        reply::integer(call.reply, 1)
    } else {
        reply::null(call.reply)
    }
    Ok(())
}

fn frequency(view: View, call: &mut Call) -> Result {
    let key = call.arguments.clone().shift();
    match view.store.frequency(view.scope.database, key) {
        Some(count) if view.contains(key) => reply::integer(call.reply, count as i64),
        _ => reply_access_not_tracked(view, call)?,
    }
    Ok(())
}

fn reply_access_not_tracked(view: View, call: &mut Call) -> Result {
    if view.contains(call.shift()) {
        return Err("ERR access to keys is not tracked, since reads do not enter the log".into());
    }
    reply::null(call.reply);
    Ok(())
}

fn rename(store: &mut Store, call: &mut Call) -> Result {
    rename_key(store, &mut call.arguments, true).map(|_| reply::ok(call.reply))
}

fn renamenx(store: &mut Store, call: &mut Call) -> Result {
    rename_key(store, &mut call.arguments, false).map(|renamed| reply::boolean(call.reply, renamed))
}

/// Renames the first key to the second, and returns whether it did.
fn rename_key(store: &mut Store, keys: &mut Arguments, replaces: bool) -> Result<bool> {
    let (old, new) = (keys.shift(), keys.shift());
    store.pair(old).ok_or("ERR no such key")?;
    let renames = old != new && (replaces || !store.contains(new));
    store.check_room_to_drain(new.len().saturating_sub(old.len()), 0)?;
    if renames && let Some(pair) = store.remove_as(old, KeyEvent::default()) {
        store.put(new, pair.renamed(new));
        store.notify("rename_from", old);
        store.notify("rename_to", new);
    }
    Ok(renames)
}

fn exists(view: View, call: &mut Call) -> Result {
    reply::count(call.reply, call.arguments.by_ref().filter(|key| view.contains(key)).count());
    Ok(())
}

fn del(store: &mut Store, call: &mut Call) -> Result {
    let removed = call.arguments.by_ref().filter(|key| store.remove(key).is_some());
    reply::count(call.reply, removed.count());
    Ok(())
}

fn type_of(view: View, call: &mut Call) -> Result {
    let name = view.pair(call.shift()).map_or("none", |pair| pair.value().name());
    reply::status(call.reply, name);
    Ok(())
}

fn dbsize(view: View, call: &mut Call) -> Result {
    reply::count(call.reply, view.database().pairs.len());
    Ok(())
}

/// The price of matching one key against the pattern among these arguments.
pub fn price_of_match(arguments: &Arguments) -> usize {
    4 + arguments.byte_len() / 16
}

fn price_of_keys(input: PriceInput) -> usize {
    input.view.database().pairs.len().saturating_mul(price_of_match(&input.arguments))
}

/// Handles `KEYS`. The result is sorted, although Redis does not guarantee an order.
fn list_keys(view: View, call: &mut Call) -> Result {
    let pattern = call.shift();
    let mut matched = Ok(true);
    let keys = view.sorted_keys(|key| {
        if pattern != b"*" && matched.is_ok() {
            matched = view.matches(pattern, key);
        }
        matched == Ok(true)
    });
    matched?;
    view.charge((view.database().pairs.len() + 3 * keys.len()) * work_costs::STEPS_PER_UNIT);
    view.check_reply(keys.iter().map(|key| key.len() + 16).sum(), "use a narrower pattern")?;
    reply::array(call.reply, keys.len());
    for key in keys {
        reply::bulk(call.reply, key);
    }
    Ok(())
}

/// Returns whether the only argument, if any, is `SYNC` or `ASYNC`. They make no difference: the
/// keys are gone at once, and another thread frees them.
pub fn is_flush_mode(arguments: &mut Arguments) -> bool {
    let mode = arguments.next();
    let known = mode.is_none_or(|mode| {
        mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC")
    });
    known && arguments.len() == 0
}

fn flush(call: &mut Call, clear: impl FnOnce()) -> Result {
    if !is_flush_mode(&mut call.arguments) {
        return Err(SYNTAX_ERROR.into());
    }
    clear();
    reply::ok(call.reply);
    Ok(())
}
