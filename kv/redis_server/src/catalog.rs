//! Implements `COMMAND`: describes the commands of the store and of the server, in the format of
//! Redis 7.0.

mod flags;
mod key_specs;
pub mod missing_commands;
pub mod permissions;
mod rows;

use store::arguments::Arguments;
use store::categories::{Categories, NAMES, SCRIPTING};
use store::commands::arity_allows;
use store::{glob, reply};

use crate::connection_state::{Call, ConnectionState};
use crate::protocol::{MAX_PATTERN_BYTES, PATTERNS_TOO_LONG};
use crate::replies;
use key_specs::put_words;
use rows::CommandInfo;

pub const HELP: &[&str] = &[
    "COMMAND [<subcommand> [<argument> ...]]",
    "INFO [<name> ...], or no subcommand: arity, flags, keys and categories of commands.",
    "DOCS [<name> ...]: their groups, and how they are executed.",
    "COUNT: the number of commands.",
    "LIST [FILTERBY ACLCAT <category> | PATTERN <pattern> | MODULE <name>]: their names.",
    "GETKEYS <command> <argument> ...: the keys in a request.",
    "GETKEYSANDFLAGS <command> <argument> ...: those keys, and what is done with each.",
];

/// Maximum number of names in a request. A description is a hundred times as long as its name.
const MAX_NAMES: usize = 1024;

/// The groups of Redis's documentation, by category.
const GROUPS: [(&str, &str); 14] = [
    ("keyspace", "generic"),
    ("string", "string"),
    ("bitmap", "bitmap"),
    ("hash", "hash"),
    ("list", "list"),
    ("set", "set"),
    ("sortedset", "sorted-set"),
    ("geo", "geo"),
    ("hyperloglog", "hyperloglog"),
    ("stream", "stream"),
    ("pubsub", "pubsub"),
    ("scripting", "scripting"),
    ("transaction", "transactions"),
    ("connection", "connection"),
];

pub fn count(call: Call) {
    reply::count(call.out, rows::all().len());
}

/// Returns the commands that a request names, or all commands if it names none. If it names too
/// many, appends the error and returns `None`.
fn requested_commands(call: &mut Call) -> Option<Vec<Option<&'static CommandInfo>>> {
    match call.arguments.len() {
        0 => Some(rows::all().iter().map(Some).collect()),
        1..=MAX_NAMES => Some(call.arguments.clone().map(rows::find).collect()),
        _ => {
            reply::error(call.out, &format!("ERR COMMAND takes at most {MAX_NAMES} names"));
            None
        }
    }
}

/// Executes `COMMAND` and `COMMAND INFO [name...]`.
pub fn info(state: &ConnectionState, mut call: Call) {
    let Some(rows) = requested_commands(&mut call) else { return };
    let mut out = Vec::new();
    reply::array(&mut out, rows.len());
    for row in rows {
        match row {
            Some(row) => put_info(row, &mut out),
            None => reply::null(&mut out),
        }
    }
    replies::put(&out, state.protocol, call.out);
}

fn put_info(row: &CommandInfo, out: &mut Vec<u8>) {
    let specs = key_specs::of(row);
    reply::array(out, 10);
    reply::bulk(out, row.name.as_bytes());
    reply::integer(out, row.arity.into());
    put_words(flags::of(row, &specs), out);
    key_specs::fixed_range(&specs).into_iter().for_each(|number| reply::integer(out, number));
    put_words(
        NAMES.iter().filter(|name| row.is_in_category(name)).map(|name| format!("@{name}")),
        out,
    );
    reply::set(out, 0); // no command tips: they are for sharded clusters
    reply::set(out, specs.len());
    specs.iter().for_each(|spec| spec.put(out));
    match row.subcommands.len() {
        0 => reply::set(out, 0),
        count => reply::array(out, count),
    }
    row.subcommands.iter().for_each(|row| put_info(row, out));
}

/// Executes `COMMAND DOCS [name...]`.
pub fn docs(state: &ConnectionState, mut call: Call) {
    let Some(rows) = requested_commands(&mut call) else { return };
    let mut out = Vec::new();
    put_docs(rows.into_iter().flatten().collect(), &mut out);
    replies::put(&out, state.protocol, call.out);
}

fn put_docs(rows: Vec<&CommandInfo>, out: &mut Vec<u8>) {
    reply::map(out, rows.len());
    for row in rows {
        let typical = row.subcommands.first().unwrap_or(row);
        let group = GROUPS.iter().find(|(category, _)| typical.is_in_category(category));
        let group = group.map_or("server", |(_, group)| group);
        reply::bulk(out, row.name.as_bytes());
        reply::map(out, if row.subcommands.is_empty() { 2 } else { 3 });
        for word in ["summary", row.summary, "group", group] {
            reply::bulk(out, word.as_bytes());
        }
        if !row.subcommands.is_empty() {
            reply::bulk(out, b"subcommands");
            put_docs(row.subcommands.iter().collect(), out);
        }
    }
}

/// Executes `COMMAND LIST [FILTERBY kind value]`.
pub fn list(call: Call) {
    let words: Vec<Vec<u8>> = call.arguments.take(4).map(<[u8]>::to_ascii_lowercase).collect();
    let mut rows: Vec<&CommandInfo> = rows::with_subcommands().collect();
    match words.iter().map(Vec::as_slice).collect::<Vec<_>>()[..] {
        [] => {}
        [b"filterby", b"module", _] => rows.clear(),
        [b"filterby", b"aclcat", name] => {
            let category = Categories::named(name);
            rows.retain(|row| category.is_some_and(|category| row.categories.intersects(category)));
        }
        [b"filterby", b"pattern", pattern] if pattern.len() > MAX_PATTERN_BYTES => {
            return reply::error(call.out, PATTERNS_TOO_LONG);
        }
        [b"filterby", b"pattern", pattern] => {
            rows.retain(|row| glob::matches(pattern, row.name.as_bytes()));
        }
        _ => return reply::error(call.out, reply::SYNTAX_ERROR),
    }
    reply::array(call.out, rows.len());
    rows.iter().for_each(|row| reply::bulk(call.out, row.name.as_bytes()));
}

/// Returns the command and the keys of the request that `COMMAND GETKEYS` asks about. Advances
/// `call.arguments` past the command's name.
fn parse_getkeys<'a>(
    call: &mut Call<'a>,
) -> Result<(&'static CommandInfo, Vec<&'a [u8]>), &'static str> {
    let count = call.arguments.len();
    let row = rows::take_command(&mut call.arguments).ok_or("ERR Invalid command specified")?;
    if key_specs::of(row).is_empty() || row.is_in_category("pubsub") {
        return Err("ERR The command has no key arguments");
    }
    if !arity_allows(row.arity, count) {
        return Err("ERR Invalid number of arguments specified for command");
    }
    let keys: Vec<&[u8]> = row.keys.named(call.arguments.clone()).collect();
    if keys.is_empty() && !row.categories.intersects(SCRIPTING) {
        return Err("ERR Invalid arguments specified for command");
    }
    Ok((row, keys))
}

pub fn getkeys(mut call: Call) {
    match parse_getkeys(&mut call) {
        Ok((_, keys)) => {
            reply::array(call.out, keys.len());
            keys.iter().for_each(|key| reply::bulk(call.out, key));
        }
        Err(text) => reply::error(call.out, text),
    }
}

pub fn getkeysandflags(state: &ConnectionState, mut call: Call) {
    let (row, keys) = match parse_getkeys(&mut call) {
        Ok(found) => found,
        Err(text) => return reply::error(call.out, text),
    };
    let [first, others] = row.keys.uses(call.arguments);
    let mut out = Vec::new();
    reply::array(&mut out, keys.len());
    for (number, key) in keys.iter().enumerate() {
        reply::array(&mut out, 2);
        reply::bulk(&mut out, key);
        put_words(if number == 0 { first } else { others }, &mut out);
    }
    replies::put(&out, state.protocol, call.out);
}

/// Returns the name of the command or subcommand of a request, valid or not.
pub fn name_of(request: &[u8]) -> Option<&'static str> {
    rows::take_command(&mut Arguments::decode(request)?).map(|row| row.name)
}
