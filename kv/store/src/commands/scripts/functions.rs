//! `FUNCTION`.

use messages::Level;

use crate::commands::keys::is_flush_mode;
use crate::commands::row::Price::Forbidden;
use crate::commands::row::{Call, FIRST, NINTH, Row, help, row};
use crate::commands::scripts::NOT_BUSY;
use crate::commands::scripts::budgets::RunBudget;
use crate::keyspace::journal::UndoRecord;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs::STEPS_PER_UNIT;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::{SCRIPTING, WRITE};
use crate::protocol::error::{Error, Result};
use crate::protocol::key_uses::NO_KEYS;
use crate::protocol::reply;
use crate::scripts::engine::ENGINE;
use crate::scripts::libraries::{Libraries, Library};
use crate::scripts::source::ScriptSource;
use crate::types::decoder::{DecodeLimits, Decoder};
use crate::types::rdb;

pub const COMMANDS: &[Row] = &[row("function", -2, FIRST, &[SCRIPTING], NO_KEYS, Forbidden, "")
    .writes(function_below_level_9)
    .with_subcommands(SUBCOMMANDS)];

#[rustfmt::skip]
const SUBCOMMANDS: &[Row] = &[
    row("function|flush", -2, FIRST, &[SCRIPTING, WRITE], NO_KEYS, Forbidden, "")
        .writes(flush),
    row("function|load", -3, NINTH, &[SCRIPTING, WRITE], NO_KEYS, Forbidden, EXAMPLE)
        .grows(load),
    row("function|delete", 3, NINTH, &[SCRIPTING, WRITE], NO_KEYS, Forbidden, "keys")
        .writes(delete),
    row("function|restore", -3, NINTH, &[SCRIPTING, WRITE], NO_KEYS, Forbidden, "N")
        .grows(restore),
    row("function|dump", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .writes(dump),
    row("function|list", -2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "withcode")
        .writes(list),
    row("function|stats", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .writes(stats),
    row("function|kill", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .writes(|_, _| Err(NOT_BUSY.into())),
    row("function|help", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .writes(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "FUNCTION <subcommand> [<argument> ...]",
    "LOAD [REPLACE] <source>: keeps a library on all nodes, and returns its name.",
    "DELETE <library>: removes one library.",
    "FLUSH [SYNC|ASYNC]: removes all.",
    "LIST [LIBRARYNAME <pattern>] [WITHCODE]: the libraries with their functions.",
    "STATS: how many there are.",
    "DUMP: all libraries as one string.",
    "RESTORE <string> [APPEND|REPLACE|FLUSH]: loads such a string.",
    "KILL: always fails, since a function ends at its limit.",
];

const EXAMPLE: &str =
    "#!lua\tname=keys\nredis.register_function('first',function(k)return(k[1])end)";

/// The type of a library in an RDB file.
const RDB_LIBRARY_TYPE: u8 = 0xf5;

fn define(view: View, name: String, text: &[u8]) -> Result<Library> {
    let (source, run_budget) = (ScriptSource::new(text), RunBudget::new(view, true)?);
    let functions = ENGINE.with(|engine| engine.define(source.program(), &run_budget.budget));
    run_budget.settle(view);
    let functions = Some(functions?).filter(|functions| !functions.is_empty());
    Ok(Library::new(name, source, functions.ok_or("ERR No functions registered")?))
}

fn replace_libraries(store: &mut Store, libraries: Libraries) {
    let old = std::mem::replace(&mut store.state.scripts.libraries, libraries);
    store.view().charge(old.all().count() * STEPS_PER_UNIT);
    store.record(UndoRecord::Libraries(old));
}

/// Like [`replace_libraries`], with some that are new.
fn add_libraries(store: &mut Store, libraries: Libraries) -> Result {
    if store.state.level >= Level::FIFTEENTH {
        libraries.check_load_cost()?;
    }
    replace_libraries(store, libraries);
    Ok(())
}

fn load(store: &mut Store, call: &mut Call) -> Result {
    let options = call.arguments.len() - 1;
    if let Some(other) = call
        .arguments
        .by_ref()
        .take(options)
        .find(|option| !option.eq_ignore_ascii_case(b"REPLACE"))
    {
        return Err(format!("ERR Unknown option given: {}", String::from_utf8_lossy(other)).into());
    }
    let text = call.shift();
    let (name, mut libraries) =
        (scripting::library_name(text)?, store.state.scripts.libraries.clone());
    if libraries.remove(&name) && options == 0 {
        return Err(format!("ERR Library '{name}' already exists").into());
    }
    libraries.insert(define(store.view(), name.clone(), text)?)?;
    add_libraries(store, libraries)?;
    reply::bulk(call.reply, name.as_bytes());
    Ok(())
}

fn delete(store: &mut Store, call: &mut Call) -> Result {
    let mut libraries = store.state.scripts.libraries.clone();
    if !libraries.remove(&String::from_utf8_lossy(call.shift())) {
        return Err("ERR Library not found".into());
    }
    replace_libraries(store, libraries);
    reply::ok(call.reply);
    Ok(())
}

fn check_at_most_one_argument(arguments: &Arguments, subcommand: &str) -> Result {
    let text = "ERR unknown subcommand or wrong number of arguments for";
    if arguments.len() > 1 {
        Err(format!("{text} '{subcommand}'. Try FUNCTION HELP.").into())
    } else {
        Ok(())
    }
}

fn flush(store: &mut Store, call: &mut Call) -> Result {
    check_at_most_one_argument(&call.arguments, "flush")?;
    if !is_flush_mode(&mut call.arguments) {
        return Err(BAD_FUNCTION_FLUSH.into());
    }
    replace_libraries(store, Libraries::default());
    reply::ok(call.reply);
    Ok(())
}

fn dump(store: &mut Store, call: &mut Call) -> Result {
    let mut payload = Vec::new();
    for source in store.state.scripts.libraries.sources() {
        payload.push(RDB_LIBRARY_TYPE);
        rdb::put_string(source, &mut payload);
    }
    reply::bulk(call.reply, &rdb::with_footer(payload));
    Ok(())
}

fn restore(store: &mut Store, call: &mut Call) -> Result {
    let payload = call.shift();
    check_at_most_one_argument(&call.arguments, "restore")?;
    let policy = call.arguments.next().unwrap_or(b"APPEND").to_ascii_uppercase();
    let mut libraries =
        match &policy[..] {
            b"APPEND" | b"REPLACE" => store.state.scripts.libraries.clone(),
            b"FLUSH" => Libraries::default(),
            _ => return Err(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
                    .into(),
            ),
        };
    let (mut sources, _) = rdb::verify_footer(payload, store.state.level).ok_or(rdb::DAMAGED)?;
    let allowance =
        DecodeLimits { level: store.state.level, room: store.state.limits.reply, work: usize::MAX };
    let (mut decoder, mut restored) = (Decoder::of_payload(&mut sources, allowance), Vec::new());
    while !decoder.is_at_end() {
        if !matches!(decoder.take(), Ok([RDB_LIBRARY_TYPE])) {
            return Err("ERR given type is not a function".into());
        }
        let text = decoder.string().or(Err("ERR Failed loading library payload"))?;
        let name = scripting::library_name(&text)?;
        if libraries.remove(&name) && policy == b"APPEND" {
            return Err(format!("ERR Library {name} already exists").into());
        }
        restored.push(define(store.view(), name, &text)?);
        store.view().check_scratch(restored.iter().map(|library| library.size).sum())?;
    }
    restored.into_iter().try_for_each(|library| libraries.insert(library))?;
    add_libraries(store, libraries)?;
    reply::ok(call.reply);
    Ok(())
}

fn list(store: &mut Store, call: &mut Call) -> Result {
    let (mut with_code, mut pattern) = (false, None);
    while let Some(option) = call.arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WITHCODE" if !with_code => with_code = true,
            b"LIBRARYNAME" if pattern.is_none() => {
                let given =
                    call.arguments.next().ok_or("ERR library name argument was not given")?;
                pattern = Some(given.to_ascii_lowercase());
            }
            _ => {
                return Err(
                    format!("ERR Unknown argument {}", String::from_utf8_lossy(option)).into()
                );
            }
        }
    }
    let pattern = pattern.as_deref().unwrap_or(b"*");
    let mut libraries = Vec::new();
    for library in store.state.scripts.libraries.all() {
        let name = library.name.to_ascii_lowercase();
        libraries.extend(store.view().matches(pattern, name.as_bytes())?.then_some(library));
    }
    reply::array(call.reply, libraries.len());
    libraries.iter().for_each(|library| put_library(library, with_code, call.reply));
    Ok(())
}

fn put_words(words: &[&str], reply: &mut Vec<u8>) {
    words.iter().for_each(|word| reply::bulk(reply, word.as_bytes()));
}

fn put_library(library: &Library, with_code: bool, reply: &mut Vec<u8>) {
    reply::map(reply, 3 + usize::from(with_code));
    put_words(&["library_name", &library.name, "engine", "LUA", "functions"], reply);
    reply::array(reply, library.functions.len());
    for function in library.functions.values() {
        reply::map(reply, 3);
        put_words(&["name", &function.name, "description"], reply);
        reply::optional_bulk(reply, function.description.as_deref());
        reply::bulk(reply, b"flags");
        reply::set(reply, function.flags.names().count());
        function.flags.names().for_each(|flag| reply::status(reply, flag));
    }
    if with_code {
        reply::bulk(reply, b"library_code");
        reply::bulk(reply, &library.source.text);
    }
}

fn stats(store: &mut Store, call: &mut Call) -> Result {
    let libraries = &store.state.scripts.libraries;
    reply::map(call.reply, 2);
    reply::bulk(call.reply, b"running_script");
    reply::null(call.reply);
    reply::bulk(call.reply, b"engines");
    reply::map(call.reply, 1);
    reply::bulk(call.reply, b"LUA");
    reply::map(call.reply, 2);
    reply::bulk(call.reply, b"libraries_count");
    reply::count(call.reply, libraries.all().count());
    reply::bulk(call.reply, b"functions_count");
    reply::count(call.reply, libraries.all().map(|library| library.functions.len()).sum());
    Ok(())
}

const BAD_FUNCTION_FLUSH: &str = "ERR FUNCTION FLUSH only supports SYNC|ASYNC option";

/// `FUNCTION` below level 9: only `FLUSH`, which test suites send, and no functions to flush.
fn function_below_level_9(_: &mut Store, call: &mut Call) -> Result {
    let subcommand = call.shift();
    if !subcommand.eq_ignore_ascii_case(b"FLUSH") {
        return Err(Error::unknown_subcommand("FUNCTION", subcommand));
    }
    if call.arguments.len() > 1 {
        let text = [b"ERR unknown subcommand or wrong number of arguments for '", subcommand];
        return Err([&text.concat()[..], b"'. Try FUNCTION HELP."].concat().into());
    }
    if !is_flush_mode(&mut call.arguments) {
        return Err(BAD_FUNCTION_FLUSH.into());
    }
    reply::ok(call.reply);
    Ok(())
}
