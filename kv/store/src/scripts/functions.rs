//! `FUNCTION`.

use messages::Level;

use super::libraries::{Libraries, Library};
use super::{ENGINE, NOT_BUSY, Scripts, Source, Worded};
use crate::arguments::Arguments;
use crate::categories::WRITE;
use crate::command::{Command, Keys, fallible, since, write};
use crate::keys::is_flush_mode;
use crate::{Store, glob, reply, serialized};

pub const FUNCTION: &[Command] = &[Command {
    subcommands: &["flush"],
    rows: &{
        let mut rows = since(Level::EIGHTH, SUBCOMMANDS);
        rows[0].level = Level::FIRST;
        rows
    },
    ..write("function", -2, Keys::None, without_functions)
}];

/// The first is older than the others.
const SUBCOMMANDS: [Command; 9] = [
    write("function|flush", -2, Keys::None, fallible!(flush)).with(WRITE),
    write("function|load", -3, Keys::None, fallible!(load)).with(WRITE),
    write("function|delete", 3, Keys::None, delete).with(WRITE),
    write("function|restore", -3, Keys::None, fallible!(restore)).with(WRITE),
    write("function|dump", 2, Keys::None, dump),
    write("function|list", -2, Keys::None, fallible!(list)),
    write("function|stats", 2, Keys::None, stats),
    write("function|kill", 2, Keys::None, |_, _, out| reply::error(out, NOT_BUSY)),
    write("function|help", 2, Keys::None, |_, _, out| reply::lines(out, HELP)),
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

/// The type of a library in an RDB file.
const LIBRARY: u8 = 0xf5;

fn define(scripts: &Scripts, name: String, text: &[u8]) -> Worded<Library> {
    let (source, budget) = (Source::new(text), scripts.allowance.grant(true)?);
    let functions = ENGINE.with(|engine| engine.define(source.program(), &budget));
    scripts.allowance.settle(true, &budget);
    let functions = Some(functions?).filter(|functions| !functions.is_empty());
    Ok(Library::new(name, source, functions.ok_or("ERR No functions registered")?))
}

fn load(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    let options = arguments.len() - 1;
    if let Some(other) =
        arguments.take(options).find(|option| !option.eq_ignore_ascii_case(b"REPLACE"))
    {
        return Err(format!("ERR Unknown option given: {}", String::from_utf8_lossy(other)));
    }
    let text = arguments.shift();
    let (name, mut libraries) = (scripting::library_name(text)?, store.scripts.libraries.clone());
    if libraries.remove(&name) && options == 0 {
        return Err(format!("ERR Library '{name}' already exists"));
    }
    libraries.insert(define(&store.scripts, name.clone(), text)?)?;
    store.scripts.libraries = libraries;
    reply::bulk(reply, name.as_bytes());
    Ok(())
}

fn delete(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if store.scripts.libraries.remove(&String::from_utf8_lossy(arguments.shift())) {
        reply::ok(reply);
    } else {
        reply::error(reply, "ERR Library not found");
    }
}

fn at_most_one(arguments: &Arguments, subcommand: &str) -> Worded {
    let text = "ERR unknown subcommand or wrong number of arguments for";
    if arguments.len() > 1 {
        Err(format!("{text} '{subcommand}'. Try FUNCTION HELP."))
    } else {
        Ok(())
    }
}

fn flush(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    at_most_one(arguments, "flush")?;
    store.scripts.libraries =
        is_flush_mode(arguments).then(Libraries::default).ok_or(BAD_FUNCTION_FLUSH)?;
    reply::ok(reply);
    Ok(())
}

fn dump(store: &mut Store, _: &mut Arguments, reply: &mut Vec<u8>) {
    let mut payload = Vec::new();
    for source in store.scripts.libraries.sources() {
        payload.push(LIBRARY);
        serialized::put_string(source, &mut payload);
    }
    reply::bulk(reply, &serialized::sealed(payload));
}

fn restore(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    let payload = arguments.shift();
    at_most_one(arguments, "restore")?;
    let policy = arguments.next().unwrap_or(b"APPEND").to_ascii_uppercase();
    let mut libraries =
        match &policy[..] {
            b"APPEND" | b"REPLACE" => store.scripts.libraries.clone(),
            b"FLUSH" => Libraries::default(),
            _ => return Err(
                "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
                    .into(),
            ),
        };
    let mut rest = serialized::checked(payload).ok_or(serialized::DAMAGED)?;
    let mut restored = Vec::new();
    while !rest.is_empty() {
        rest = rest.strip_prefix(&[LIBRARY]).ok_or("ERR given type is not a function")?;
        let text =
            serialized::take_string(&mut rest).ok_or("ERR Failed loading library payload")?;
        let name = scripting::library_name(&text)?;
        if libraries.remove(&name) && policy == b"APPEND" {
            return Err(format!("ERR Library {name} already exists"));
        }
        restored.push(define(&store.scripts, name, &text)?);
    }
    restored.into_iter().try_for_each(|library| libraries.insert(library))?;
    store.scripts.libraries = libraries;
    reply::ok(reply);
    Ok(())
}

fn list(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) -> Worded {
    let (mut with_code, mut pattern) = (false, None);
    while let Some(option) = arguments.next() {
        match &option.to_ascii_uppercase()[..] {
            b"WITHCODE" if !with_code => with_code = true,
            b"LIBRARYNAME" if pattern.is_none() => {
                let given = arguments.next().ok_or("ERR library name argument was not given")?;
                pattern = Some(given.to_ascii_lowercase());
            }
            _ => return Err(format!("ERR Unknown argument {}", String::from_utf8_lossy(option))),
        }
    }
    let pattern = pattern.as_deref().unwrap_or(b"*");
    let is_wanted =
        |library: &&Library| glob::matches(pattern, library.name.to_ascii_lowercase().as_bytes());
    let libraries: Vec<&Library> = store.scripts.libraries.all().filter(is_wanted).collect();
    reply::array(reply, libraries.len());
    libraries.iter().for_each(|library| put_library(library, with_code, reply));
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

fn stats(store: &mut Store, _: &mut Arguments, reply: &mut Vec<u8>) {
    let libraries = &store.scripts.libraries;
    reply::map(reply, 2);
    reply::bulk(reply, b"running_script");
    reply::null(reply);
    reply::bulk(reply, b"engines");
    reply::map(reply, 1);
    reply::bulk(reply, b"LUA");
    reply::map(reply, 2);
    reply::bulk(reply, b"libraries_count");
    reply::count(reply, libraries.all().count());
    reply::bulk(reply, b"functions_count");
    reply::count(reply, libraries.all().map(|library| library.functions.len()).sum());
}

const BAD_FUNCTION_FLUSH: &str = "ERR FUNCTION FLUSH only supports SYNC|ASYNC option";

/// `FUNCTION` below level 8: only `FLUSH`, which test suites send, and no functions to flush.
fn without_functions(_: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    let subcommand = arguments.shift();
    if !subcommand.eq_ignore_ascii_case(b"FLUSH") {
        return reply::unknown_subcommand(reply, "FUNCTION", subcommand);
    }
    if arguments.len() > 1 {
        let text = [b"ERR unknown subcommand or wrong number of arguments for '", subcommand];
        return reply::error_bytes(reply, &[&text.concat()[..], b"'. Try FUNCTION HELP."].concat());
    }
    if is_flush_mode(arguments) {
        reply::ok(reply);
    } else {
        reply::error(reply, BAD_FUNCTION_FLUSH);
    }
}
