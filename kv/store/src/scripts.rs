//! `EVAL`, `FCALL` and their relatives, and `SCRIPT`. Every node runs a script when it applies the
//! entry; the package `scripting` sees to it that all get the same result.

mod allowance;
mod cache;
mod functions;
mod host;
mod libraries;
mod prices;

use std::sync::Arc;

use messages::Level;
use scripting::{Engine, Flags, Program, Run, Sha};

use super::arguments::Arguments;
use super::command::{Command, Keys, Worded, container, integer, read, since, write};
use super::keys::is_flush_mode;
use super::view::View;
use super::{Store, pair, reply};
use allowance::Allowance;
use cache::Cache;
pub use functions::FUNCTION;
use host::{Access, Caller};
use libraries::Libraries;

pub const COMMANDS: &[Command] = &since(
    Level::EIGHTH,
    [
        write("eval", -3, Keys::Declared, |store, rest, out| {
            run(Access::Write(store), by_source, rest, out)
        }),
        write("evalsha", -3, Keys::Declared, |store, rest, out| {
            run(Access::Write(store), by_sha, rest, out)
        }),
        write("fcall", -3, Keys::Declared, |store, rest, out| {
            run(Access::Write(store), by_name, rest, out)
        }),
        read("eval_ro", -3, Keys::Declared, |view, rest, out| {
            run(Access::Read(view), by_source, rest, out)
        }),
        read("evalsha_ro", -3, Keys::Declared, |view, rest, out| {
            run(Access::Read(view), by_sha, rest, out)
        }),
        read("fcall_ro", -3, Keys::Declared, |view, rest, out| {
            run(Access::Read(view), by_name, rest, out)
        }),
        container("script", SCRIPT),
    ],
);

const SCRIPT: &[Command] = &since(
    Level::EIGHTH,
    [
        write("script|load", 3, Keys::None, load),
        write("script|flush", -2, Keys::None, flush),
        read("script|exists", -3, Keys::None, exists),
        read("script|kill", 2, Keys::None, |_, _, out| reply::error(out, NOT_BUSY)),
        read("script|debug", 3, Keys::None, debug),
        read("script|help", 2, Keys::None, |_, _, out| reply::lines(out, HELP)),
    ],
);

const HELP: &[&str] = &[
    "SCRIPT <subcommand> [<argument> ...]",
    "LOAD <source>: keeps a script on all nodes, and returns its SHA-1.",
    "EXISTS <sha1> ...: 1 for each script that is kept, else 0.",
    "FLUSH [SYNC|ASYNC]: forgets all scripts.",
    "KILL: always fails, since a script ends at its limit.",
];

const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// Marks a chunk of a snapshot with one script.
pub const SCRIPT_CHUNK: &[u8] = b"script";
/// Marks a chunk of a snapshot with one library.
pub const LIBRARY_CHUNK: &[u8] = b"library";

/// The scripts and functions of a store.
#[derive(Debug, Default)]
pub struct Scripts {
    pub cache: Cache,
    pub libraries: Libraries,
    pub allowance: Allowance,
}

thread_local! {
    static ENGINE: Engine = Engine::default();
}

impl Scripts {
    /// The chunks for a snapshot; none without scripts.
    pub fn chunks(&self) -> impl Iterator<Item = Vec<u8>> {
        self.cache.chunks().chain(self.libraries.chunks())
    }

    /// A hash of all that is replicated; 0 without scripts.
    pub fn digest(&self) -> u64 {
        self.chunks().map(|chunk| pair::hash_key(&chunk)).fold(0, pair::fold)
    }
}

/// The text of a script or a library.
#[derive(Clone, Debug)]
struct Source {
    sha: Sha,
    text: Arc<[u8]>,
}

impl Source {
    fn new(text: &[u8]) -> Source {
        Source { sha: scripting::sha(text), text: text.into() }
    }

    fn program(&self) -> Program<'_> {
        Program { sha: self.sha, source: &self.text }
    }
}

/// What a request asks to run.
struct Target {
    source: Source,
    function: Option<String>,
    /// `None` for a script without a header.
    flags: Option<Flags>,
    /// Number of arguments that are keys.
    keys: usize,
}

/// Takes the first two arguments of a request, and finds what they name.
type Find = fn(&mut Access, &mut Arguments) -> Worded<Target>;

impl Target {
    fn script(source: Source, keys: usize) -> Worded<Target> {
        Ok(Target { flags: scripting::script_flags(&source.text)?, source, function: None, keys })
    }
}

fn by_source(access: &mut Access, arguments: &mut Arguments) -> Worded<Target> {
    let text = arguments.shift();
    let keys = key_count(integer(arguments.shift())?, arguments)?;
    let source = match access {
        Access::Write(store) => keep(store, text, false)?,
        Access::Read(_) => Source::new(text),
    };
    Target::script(source, keys)
}

fn by_sha(access: &mut Access, arguments: &mut Arguments) -> Worded<Target> {
    let sha = parse_sha(arguments.shift()).ok_or(NO_SCRIPT)?;
    let keys = key_count(integer(arguments.shift())?, arguments)?;
    Target::script(access.view().store.scripts.cache.get(&sha).ok_or(NO_SCRIPT)?.clone(), keys)
}

fn by_name(access: &mut Access, arguments: &mut Arguments) -> Worded<Target> {
    let name = String::from_utf8_lossy(arguments.shift()).to_ascii_lowercase();
    let library =
        access.view().store.scripts.libraries.owner(&name).ok_or("ERR Function not found")?;
    let keys = integer(arguments.shift()).or(Err("ERR Bad number of keys provided"))?;
    Ok(Target {
        source: library.source.clone(),
        flags: library.functions.get(&name).map(|function| function.flags),
        function: Some(name),
        keys: key_count(keys, arguments)?,
    })
}

fn parse_sha(argument: &[u8]) -> Option<Sha> {
    Sha::try_from(argument).ok().map(|sha| sha.map(|digit| digit.to_ascii_lowercase()))
}

fn key_count(count: i64, rest: &Arguments) -> Worded<usize> {
    match usize::try_from(count) {
        Ok(count) if count <= rest.len() => Ok(count),
        Ok(_) => Err("ERR Number of keys can't be greater than number of args".into()),
        Err(_) => Err("ERR Number of keys can't be negative".into()),
    }
}

fn run(access: Access, find: Find, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if let Err(text) = try_run(access, find, arguments, reply) {
        reply::error(reply, &text);
    }
}

fn try_run(
    mut access: Access,
    find: Find,
    arguments: &mut Arguments,
    reply: &mut Vec<u8>,
) -> Worded {
    let is_write = matches!(access, Access::Write(_));
    let budget = access.view().store.scripts.allowance.grant(is_write)?;
    let Target { source, function, flags, keys } = find(&mut access, arguments)?;
    if !is_write && flags.is_some_and(|flags| !flags.is_read_only()) {
        return Err("ERR Can not execute a script with write flag using *_ro command.".into());
    }
    let View { store, now, .. } = access.view();
    let spent = store.scripts.allowance.spent(is_write);
    let seed =
        store.hasher.hash([now.time.0, store.revision, spent].map(u64::to_le_bytes).as_flattened());
    let arguments: Vec<&[u8]> = arguments.collect();
    let (keys, arguments) = arguments.split_at(keys);
    let run =
        Run { program: source.program(), function: function.as_deref(), keys, arguments, seed };
    let may_write = is_write && !flags.is_some_and(Flags::is_read_only);
    let mut caller = Caller::new(access, may_write);
    ENGINE.with(|engine| engine.run(run, &mut caller, &budget, reply));
    caller.access.view().store.scripts.allowance.settle(is_write, &budget);
    Ok(())
}

/// Adds a script to the cache, if it compiles.
fn keep(store: &mut Store, text: &[u8], is_loaded: bool) -> Worded<Source> {
    let source = Source::new(text);
    if store.scripts.cache.get(&source.sha).is_none() {
        scripting::script_flags(text)?;
        ENGINE.with(|engine| engine.check(source.program()))?;
    }
    store.scripts.cache.insert(source.clone(), is_loaded, store.revision);
    Ok(source)
}

fn load(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    match keep(store, arguments.shift(), true) {
        Ok(source) => reply::bulk(reply, &source.sha),
        Err(text) => reply::error(reply, &text),
    }
}

fn flush(store: &mut Store, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if !is_flush_mode(arguments) {
        return reply::error(reply, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
    }
    store.scripts.cache = Cache::default();
    reply::ok(reply);
}

fn exists(view: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    reply::array(reply, arguments.len());
    for sha in arguments.map(parse_sha) {
        reply::boolean(reply, sha.is_some_and(|sha| view.store.scripts.cache.get(&sha).is_some()));
    }
}

fn debug(_: View, arguments: &mut Arguments, reply: &mut Vec<u8>) {
    if arguments.shift().eq_ignore_ascii_case(b"NO") {
        reply::ok(reply);
    } else {
        reply::error(reply, "ERR scripts cannot be debugged, since every node runs them");
    }
}
