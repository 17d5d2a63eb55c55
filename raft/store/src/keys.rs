//! Commands on keys of any type.

use messages::Level;

use super::arguments::Arguments;
use super::categories::{DANGEROUS, FAST};
use super::command::{Command, Handled, Keys, container, fallible, read, since, write};
use super::pair::Pair;
use super::reply::{self, SYNTAX_ERROR};
use super::view::View;
use super::{MAX_REPLY, Store, glob};

pub const COMMANDS: &[Command] = &[
    read("exists", -2, Keys::All, exists).with(FAST),
    write("del", -2, Keys::All, del),
    read("type", 2, Keys::First, type_of).with(FAST),
    read("dbsize", 1, Keys::None, dbsize).with(FAST),
    read("keys", 2, Keys::Unnamed, keys).with(DANGEROUS),
    write("flushall", -1, Keys::Unnamed, flushall).with(DANGEROUS),
    write("flushdb", -1, Keys::Unnamed, flushdb).with(DANGEROUS),
];

pub const LATER: &[Command] = &since(
    Level::EIGHTH,
    [
        write("unlink", -2, Keys::All, del).with(FAST),
        read("touch", -2, Keys::All, exists).with(FAST),
        write("rename", 3, Keys::Two, fallible!(rename)),
        write("renamenx", 3, Keys::Two, fallible!(renamenx)).with(FAST),
        container("object", OBJECT),
    ],
);

const OBJECT: &[Command] = &since(
    Level::EIGHTH,
    [
        read("object|encoding", 3, Keys::First, encoding),
        read("object|refcount", 3, Keys::First, refcount),
        read("object|idletime", 3, Keys::First, untracked),
        read("object|freq", 3, Keys::First, untracked),
        read("object|help", 2, Keys::None, |_, _, reply| reply::lines(reply, OBJECT_HELP)),
    ],
);

const OBJECT_HELP: &[&str] = &[
    "OBJECT <subcommand> <key>",
    "ENCODING: the encoding that Redis would choose for the value.",
    "REFCOUNT: 1, since keys share no values.",
];

/// Maximum length of a string that Redis encodes as `embstr`.
const EMBEDDED: usize = 44;

fn encoding(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let name = view.get(arguments.shift()).map(|string| match reply::parse_decimal(string) {
        Some(_) => "int",
        None if string.len() <= EMBEDDED => "embstr",
        None => "raw",
    });
    reply::optional_bulk(reply, name.map(str::as_bytes));
}

fn refcount(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if view.contains(arguments.shift()) { reply::integer(reply, 1) } else { reply::null(reply) }
}

fn untracked(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if view.contains(arguments.shift()) {
        reply::error(reply, "ERR access to keys is not tracked, since reads do not enter the log");
    } else {
        reply::null(reply);
    }
}

fn rename(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    renames(store, arguments, true).map(|_| reply::ok(reply))
}

fn renamenx(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    renames(store, arguments, false).map(|renamed| reply::boolean(reply, renamed))
}

/// Gives the first key the name of the second, and returns whether it did.
fn renames(store: &mut Store, keys: &mut Arguments, replaces: bool) -> Handled<bool> {
    let (old, new) = (keys.shift(), keys.shift());
    store.pair(old).ok_or("ERR no such key")?;
    let renames = old != new && (replaces || !store.contains(new));
    if renames && let Some(pair) = store.remove(old) {
        store.set_like(new, &pair);
    }
    Ok(renames)
}

fn exists(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    reply::count(reply, arguments.filter(|key| view.contains(key)).count());
}

fn del(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    reply::count(reply, arguments.filter(|key| store.remove(key).is_some()).count());
}

fn type_of(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    reply::status(reply, view.pair(arguments.shift()).map_or("none", Pair::type_name));
}

fn dbsize(view: View, _: &mut Arguments, reply: &mut Vec<u8>) {
    reply::count(reply, view.database().pairs.len());
}

/// `KEYS`: sorted, which Redis does not promise.
fn keys(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let pattern = arguments.shift();
    let all = pattern == b"*";
    let keys = view.sorted_keys(|key| all || glob::matches(pattern, key));
    if keys.iter().map(|key| key.len() + 16).sum::<usize>() > MAX_REPLY {
        return reply::error(reply, "ERR reply exceeds 64 MiB: use a narrower pattern");
    }
    reply::array(reply, keys.len());
    for key in keys {
        reply::bulk(reply, key);
    }
}

/// Returns whether the only argument, if any, is `SYNC` or `ASYNC`. They make no difference: memory
/// is always freed at once.
pub fn is_flush_mode(arguments: &mut Arguments) -> bool {
    let mode = arguments.next();
    let known = mode.is_none_or(|mode| {
        mode.eq_ignore_ascii_case(b"SYNC") || mode.eq_ignore_ascii_case(b"ASYNC")
    });
    known && arguments.len() == 0
}

fn flushall(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    flush(arguments, reply, || store.in_each_database(Store::clear));
}

fn flushdb(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    flush(arguments, reply, || store.clear());
}

fn flush(arguments: &mut Arguments, reply: &mut Vec<u8>, clear: impl FnOnce()) {
    if !is_flush_mode(arguments) {
        return reply::error(reply, SYNTAX_ERROR);
    }
    clear();
    reply::ok(reply);
}
