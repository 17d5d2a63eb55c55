//! `EVAL`, `FCALL`, their variants, and `SCRIPT`. Every node runs a script when it applies the log
//! entry. The `scripting` package ensures that all nodes get the same result.

mod budgets;
pub mod functions;
pub mod host;

use messages::Level;
use scripting::{Flags, Run, Sha};

use crate::commands::keys::is_flush_mode;
use crate::commands::row::Price::Forbidden;
use crate::commands::row::{Call, NINTH, Row, container, help, row};
use crate::commands::scripts::budgets::RunBudget;
use crate::commands::scripts::host::{Access, ScriptClient};
use crate::keyspace::journal::UndoRecord;
use crate::keyspace::meter::OUT_OF_MEMORY;
use crate::keyspace::store::Store;
use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::protocol::arguments::Arguments;
use crate::protocol::categories::SCRIPTING;
use crate::protocol::error::Result;
use crate::protocol::key_uses::{CHANGES, NO_KEYS, READS, keys};
use crate::protocol::keys::Keys::Declared;
use crate::protocol::numbers::integer;
use crate::protocol::reply;
use crate::scripts::engine::ENGINE;
use crate::scripts::source::ScriptSource;

#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("eval", -3, NINTH, &[SCRIPTING], keys(Declared, CHANGES), Forbidden, EXAMPLE_WRITE_SCRIPT)
        .grows(|store, call| run_atomically(store, call, resolve_source)),
    row("evalsha", -3, NINTH, &[SCRIPTING], keys(Declared, CHANGES), Forbidden, EXAMPLE_SHA)
        .grows(|store, call| run_atomically(store, call, resolve_sha)),
    row("fcall", -3, NINTH, &[SCRIPTING], keys(Declared, CHANGES), Forbidden, "first 1 K")
        .grows(|store, call| run_atomically(store, call, resolve_function)),
    row("eval_ro", -3, NINTH, &[SCRIPTING], keys(Declared, READS), Forbidden, EXAMPLE_READ_SCRIPT)
        .reads(|view, call| run(Access::Read(view), call, resolve_source, false)),
    row("evalsha_ro", -3, NINTH, &[SCRIPTING], keys(Declared, READS), Forbidden, EXAMPLE_SHA)
        .reads(|view, call| run(Access::Read(view), call, resolve_sha, false)),
    row("fcall_ro", -3, NINTH, &[SCRIPTING], keys(Declared, READS), Forbidden, "first 1 K")
        .reads(|view, call| run(Access::Read(view), call, resolve_function, false)),
    container("script", NINTH, &[SCRIPTING], SCRIPT),
];

#[rustfmt::skip]
const SCRIPT: &[Row] = &[
    row("script|load", 3, NINTH, &[SCRIPTING], NO_KEYS, Forbidden,
        "return(redis.call('get',KEYS[1]))")
        .grows(load),
    row("script|flush", -2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "sync")
        .writes(flush),
    row("script|exists", -3, NINTH, &[SCRIPTING], NO_KEYS, Forbidden,
        "c77382aa965ed715a9230ae8a1d2409e254c2b00")
        .reads(exists),
    row("script|kill", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .reads(|_, _| Err(NOT_BUSY.into())),
    row("script|debug", 3, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "no")
        .reads(debug),
    row("script|help", 2, NINTH, &[SCRIPTING], NO_KEYS, Forbidden, "")
        .reads(|_, call| help(call, HELP)),
];

const HELP: &[&str] = &[
    "SCRIPT <subcommand> [<argument> ...]",
    "LOAD <source>: keeps a script on all nodes, and returns its SHA-1.",
    "EXISTS <sha1> ...: 1 for each script that is kept, else 0.",
    "FLUSH [SYNC|ASYNC]: forgets all scripts.",
    "KILL: always fails, since a script ends at its limit.",
];

// Example arguments for tests: two scripts, and the SHA-1 of the second.
const EXAMPLE_WRITE_SCRIPT: &str = "return(redis.call('set',KEYS[1],math.random(99))) 1 K";
const EXAMPLE_READ_SCRIPT: &str = "return(redis.call('get',KEYS[1])) 1 K";
const EXAMPLE_SHA: &str = "c77382aa965ed715a9230ae8a1d2409e254c2b00 1 K";

const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The price of beginning a run, in steps.
const RUN_START_PRICE: usize = 100;

/// The script or function that a request asks to run.
struct Target {
    source: ScriptSource,
    function: Option<String>,
    /// `None` for a script without a header.
    flags: Option<Flags>,
    /// Number of arguments that are keys.
    keys: usize,
}

/// Consumes the first two arguments of a request, and finds the script or function that they name.
type TargetResolver = fn(&mut Access, &mut Arguments) -> Result<Target>;

impl Target {
    fn script(source: ScriptSource, keys: usize) -> Result<Target> {
        Ok(Target { flags: scripting::script_flags(&source.text)?, source, function: None, keys })
    }
}

fn resolve_source(access: &mut Access, arguments: &mut Arguments) -> Result<Target> {
    let text = arguments.shift();
    let keys = key_count(integer(arguments.shift())?, arguments)?;
    let source = match access {
        Access::Write(store) => cache_script(store, text, false)?,
        Access::Read(view) => view
            .try_charge(scripting::price_of_compiling(text))
            .map(|()| ScriptSource::new(text))?,
    };
    Target::script(source, keys)
}

fn resolve_sha(access: &mut Access, arguments: &mut Arguments) -> Result<Target> {
    let sha = parse_sha(arguments.shift()).ok_or(NO_SCRIPT)?;
    let keys = key_count(integer(arguments.shift())?, arguments)?;
    Target::script(
        access.view().store.state.scripts.cache.get(&sha).ok_or(NO_SCRIPT)?.clone(),
        keys,
    )
}

fn resolve_function(access: &mut Access, arguments: &mut Arguments) -> Result<Target> {
    let name = String::from_utf8_lossy(arguments.shift()).to_ascii_lowercase();
    let view = access.view();
    let libraries = &view.store.state.scripts.libraries;
    let library = libraries.owner(&name).ok_or("ERR Function not found")?;
    if view.store.state.level >= Level::FIFTEENTH && libraries.load_cost().is_err() {
        // These libraries predate the limit, and a node may have to load this one again.
        view.try_charge(library.load_cost().steps)?;
    }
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

fn key_count(count: i64, rest: &Arguments) -> Result<usize> {
    match usize::try_from(count) {
        Ok(count) if count <= rest.len() => Ok(count),
        Ok(_) => Err("ERR Number of keys can't be greater than number of args".into()),
        Err(_) => Err("ERR Number of keys can't be negative".into()),
    }
}

/// Runs a script that may write.
fn run_atomically(store: &mut Store, call: &mut Call, find: TargetResolver) -> Result {
    // A transaction that has started continues past the memory limit.
    let is_full = store.is_full() && !store.request.journal.is_open();
    store.atomically(|store| {
        let ran = run(Access::Write(store), call, find, is_full);
        ran.inspect_err(|error| store.view().record_limit_error(error))
    })
}

/// Runs a script or function. If `is_full` is set, the store is at its memory limit, and the
/// script's first write is rejected if it needs memory.
fn run(mut access: Access, call: &mut Call, find: TargetResolver, is_full: bool) -> Result {
    let is_write = matches!(access, Access::Write(_));
    // At level 9, fail on an exhausted budget before the script is added to the cache.
    RunBudget::new(access.view(), is_write)?;
    let Target { source, function, flags, keys } = find(&mut access, &mut call.arguments)?;
    if !is_write && flags.is_some_and(|flags| !flags.is_read_only()) {
        return Err("ERR Can not execute a script with write flag using *_ro command.".into());
    }
    let is_full =
        is_full && !flags.is_some_and(|it| it.is_read_only() || it.ignores_memory_limit());
    if is_full && flags.is_some() {
        return Err(OUT_OF_MEMORY.into());
    }
    let view = access.view();
    view.try_charge(RUN_START_PRICE + source.text.len() / work_costs::BYTES_PER_UNIT)?;
    let run_budget = RunBudget::new(view, is_write)?;
    let seed = run_budget.seed(view);
    let arguments: Vec<&[u8]> = call.arguments.clone().collect();
    let (keys, arguments) = arguments.split_at(keys);
    let run =
        Run { program: source.program(), function: function.as_deref(), keys, arguments, seed };
    let may_write = is_write && !flags.is_some_and(Flags::is_read_only);
    let (mut client, begin) =
        (ScriptClient::new(access, may_write, is_full, call.find), call.reply.len());
    let ran = ENGINE.with(|engine| engine.run(run, &mut client, &run_budget.budget, call.reply));
    let view = client.access.view();
    run_budget.settle(view);
    ran.map_err(|ended| budgets::error(view, ended))?;
    match view.store.is_metered() {
        true => view.check_reply(call.reply.len() - begin, "return less; not applied"),
        false => Ok(()),
    }
}

/// Adds a script to the cache, if it compiles.
fn cache_script(store: &mut Store, text: &[u8], is_loaded: bool) -> Result<ScriptSource> {
    let source = ScriptSource::new(text);
    if store.state.scripts.cache.get(&source.sha).is_none() {
        scripting::script_flags(text)?;
        store.view().try_charge(scripting::price_of_compiling(text))?;
        let rules = budgets::metered(store, 0).unwrap_or_default();
        ENGINE.with(|engine| engine.check(source.program(), &rules))?;
    }
    store.state.scripts.cache.insert(source.clone(), is_loaded, store.state.revision);
    Ok(source)
}

fn load(store: &mut Store, call: &mut Call) -> Result {
    reply::bulk(call.reply, &cache_script(store, call.arguments.shift(), true)?.sha);
    Ok(())
}

fn flush(store: &mut Store, call: &mut Call) -> Result {
    if !is_flush_mode(&mut call.arguments) {
        return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into());
    }
    let old = std::mem::take(&mut store.state.scripts.cache);
    store.record(UndoRecord::Cache(Box::new(old)));
    reply::ok(call.reply);
    Ok(())
}

fn exists(view: View, call: &mut Call) -> Result {
    reply::array(call.reply, call.arguments.len());
    for sha in call.arguments.by_ref().map(parse_sha) {
        reply::boolean(
            call.reply,
            sha.is_some_and(|sha| view.store.state.scripts.cache.get(&sha).is_some()),
        );
    }
    Ok(())
}

fn debug(_: View, call: &mut Call) -> Result {
    if !call.shift().eq_ignore_ascii_case(b"NO") {
        return Err("ERR scripts cannot be debugged, since every node runs them".into());
    }
    reply::ok(call.reply);
    Ok(())
}
