//! Commands on keys of any type.

use messages::Level;

use super::arguments::Arguments;
use super::categories::{DANGEROUS, FAST};
use super::collection::Kind;
use super::command::{Command, Handled, Keys, container, fallible, integer, read, since, write};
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

pub const MEMORY: &[Command] = &since(Level::NINTH, [container("memory", MEMORY_ROWS)]);

const MEMORY_ROWS: &[Command] = &since(
    Level::NINTH,
    [
        read("memory|usage", -3, Keys::First, fallible!(usage)),
        read("memory|help", 2, Keys::None, |_, _, reply| reply::lines(reply, MEMORY_HELP)),
    ],
);

const MEMORY_HELP: &[&str] =
    &["MEMORY USAGE <key> [SAMPLES <count>]", "Estimates the bytes that a key takes on each node."];

/// Maximum length of a string that Redis encodes as `embstr`.
const EMBEDDED: usize = 44;

fn encoding(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let is_integer = |text| reply::parse_decimal(text).is_some();
    let name = view.pair(arguments.shift()).map(|pair| match pair.collection() {
        None if is_integer(pair.string()) => "int",
        None if pair.string().len() <= EMBEDDED => "embstr",
        None => "raw",
        Some(all) => match (all.kind(), all.is_large()) {
            (Kind::List, _) => "quicklist",
            (Kind::Hash | Kind::SortedSet, false) => "listpack",
            (Kind::SortedSet, true) => "skiplist",
            (Kind::Set, false) if all.iter().all(|each| is_integer(each.member)) => "intset",
            (Kind::Hash | Kind::Set, _) => "hashtable",
        },
    });
    reply::optional_bulk(reply, name.map(str::as_bytes));
}

/// Estimates from the content alone, since scripts must see the same on all nodes.
fn usage(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Handled {
    const OF_KEY: usize = 56;
    const OF_ELEMENT_IN_TREE: usize = 24;
    let key = arguments.shift();
    while let Some(option) = arguments.next() {
        let samples = arguments.next().filter(|_| option.eq_ignore_ascii_case(b"SAMPLES"));
        u64::try_from(integer(samples.ok_or(SYNTAX_ERROR)?)?).or(Err(SYNTAX_ERROR))?;
    }
    match view.pair(key) {
        Some(pair) => {
            let large = pair.collection().filter(|all| all.is_large());
            let trees = 1 + usize::from(large.is_some_and(|all| all.kind() == Kind::SortedSet));
            let each = pair.size() + large.map_or(0, |all| all.len() * OF_ELEMENT_IN_TREE);
            reply::count(reply, OF_KEY + trees * each);
        }
        None => reply::null(reply),
    }
    Ok(())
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
