//! The Lua state, and the programs that it has compiled. The collector must never work during a run
//! or a compilation: weak tables, the order of `pairs` and the depth of the stack would show it.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use lua::{Callee, Runner, Scalar};
use mlua::{
    Error, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, RegistryKey, StdLib, Table,
    Value, VmState,
};

use super::budget::{BYTES_A_STEP, Budget, Rules};
use super::native::{Call, Context, FEW, Failure, Library, Outcome, RunSettings};
use super::shortcuts::Calls;
use super::{
    Definitions, Ended, Program, Run, ScriptHost, Sha, compiler, json, msgpack, numbers, redis,
    registration, replies, strings, structs,
};
use crate::shebang;
use crate::string_collisions::LONG;

const SANDBOX: &str = concat!(
    include_str!("sandbox/guards.lua"),
    include_str!("sandbox/base.lua"),
    include_str!("sandbox/libraries.lua"),
    include_str!("sandbox/run.lua"),
);

const METERED: &str = include_str!("sandbox/metered.lua");
const SHORTCUTS: &str = include_str!("sandbox/shortcuts.lua");
const VALKEY: &str = include_str!("sandbox/valkey.lua");

/// Parts of the errors for what Redis allows more of. A script that ends with one counts as ended
/// by a limit.
const OWN_LIMITS: [&str; 6] = [
    "stack overflow",
    "excessive nesting",
    "too many nested data",
    "Too many nested tables",
    "pattern too complex",
    "cannot be the key of a table",
];

const LIBRARIES: &[(&str, Library)] = &[
    ("string", strings::STRING),
    ("table", &[("concat", strings::concat)]),
    ("math", numbers::MATH),
    ("bit", numbers::BIT),
    ("redis", redis::REDIS),
    ("cjson", json::CJSON),
    ("cmsgpack", msgpack::CMSGPACK),
    ("struct", structs::STRUCT),
    ("sandbox", HIDDEN),
];

/// The functions that only the sandbox calls.
const HIDDEN: Library = &[
    ("metamethod", has_metamethod),
    ("made", made),
    ("loadstring", compiler::loadstring),
    ("register_function", registration::register),
    ("gmatch", strings::gmatch),
    ("gsub", strings::gsub),
    ("cut", strings::cut),
];

/// Number of instructions that are paid for at a time.
const HOOK_PERIOD: u32 = 500;

/// Bytes of garbage that are left alone, besides as many as are in use.
const GARBAGE: usize = 512 << 10;

/// Maximum size of the compiled programs, and of their sources, in bytes. Beyond it, all are
/// compiled anew.
const MAX_KEPT: usize = 16 << 20;

/// Maximum number of frames that the sandbox puts above a script's own.
const OWN_FRAMES: usize = 24;

/// Maximum size of an error that `locate` copies from level 12 on, in bytes.
const MAX_REWORDED: usize = 64 << 10;

/// A source, and its function.
type Compiled = (Arc<[u8]>, Rc<RegistryKey>);

/// A Lua state with the sandbox in it.
#[derive(Debug)]
pub struct Interpreter {
    /// `run` of `sandbox/run.lua`.
    entry: Function,
    /// What calls `entry` for a script or a function, from level 11 on.
    runner: Option<Runner>,
    /// Programs by their SHA and whether they are libraries. With the source, since SHAs can
    /// collide.
    compiled: BTreeMap<(Sha, bool), Compiled>,
    /// Size of all these sources, in bytes.
    sources: usize,
    context: Rc<Context>,
    /// Bytes in use after the last collection.
    kept: usize,
    pub rules: Rules,
    lua: Lua,
}

impl Interpreter {
    /// Lua's meter must be on, except at level 9.
    pub fn new(rules: Rules) -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        lua.gc_stop();
        let context = Rc::new(Context::default());
        let natives = lua.create_table()?;
        for (name, library) in LIBRARIES {
            natives.raw_set(*name, context.export(&lua, library)?)?;
        }
        natives.raw_get::<Table>("cjson")?.raw_set("null", Value::NULL)?;
        let payer = Rc::clone(&context);
        let pay = lua
            .create_function(move |_, steps: f64| Ok(payer.budget.spend(steps as usize).is_ok()))?;
        let (sandbox, long) = match rules {
            Rules::Ninth => (SANDBOX.to_owned(), LONG as f64),
            Rules::Tenth => ([SANDBOX, METERED].concat(), f64::INFINITY),
            Rules::Eleventh | Rules::Twelfth | Rules::Fourteenth => {
                ([SANDBOX, METERED, SHORTCUTS, VALKEY].concat(), f64::INFINITY)
            }
        };
        let longest = if rules >= Rules::Twelfth { MAX_REWORDED } else { usize::MAX };
        let locate = lua.create_function(move |lua, problem| locate(lua, problem, longest))?;
        let attach = lua::attacher(&lua)?;
        let given = (natives, pay, locate, BYTES_A_STEP, FEW, HOOK_PERIOD, long, attach);
        let entry = lua.load(sandbox + "return run").set_name("=sandbox").call(given)?;
        let payer = Rc::clone(&context);
        lua.set_global_hook(
            HookTriggers::new().every_nth_instruction(HOOK_PERIOD),
            move |_, _| {
                let paid = payer.budget.spend(HOOK_PERIOD as usize);
                paid.map(|()| VmState::Continue).map_err(|_| Error::runtime("out of steps"))
            },
        )?;
        Ok(Interpreter {
            runner: (rules >= Rules::Eleventh).then(|| Runner::new(&lua, &entry)).transpose()?,
            entry,
            compiled: BTreeMap::new(),
            sources: 0,
            context,
            kept: lua.used_memory(),
            rules,
            lua,
        })
    }

    pub fn budget(&self) -> &Budget {
        &self.context.budget
    }

    /// Collects garbage if there is much. Returns whether the state is worth keeping.
    pub fn tidy(&mut self) -> bool {
        // mlua raises the hook's error by cutting off a frame, into which upvalues may still point.
        if self.budget().is_exhausted() {
            return false;
        }
        if self.lua.used_memory() < 2 * self.kept + GARBAGE {
            return self.sources <= MAX_KEPT;
        }
        let released = self.runner.iter_mut().try_for_each(Runner::release);
        let collected = released.and_then(|()| self.lua.gc_collect());
        self.lua.gc_stop();
        self.kept = self.lua.used_memory();
        collected.is_ok() && self.kept <= MAX_KEPT
    }

    pub fn check(&mut self, script: Program) -> Result<(), String> {
        self.compile(script, false).map(drop)
    }

    fn compile(&mut self, program: Program, is_library: bool) -> Result<Rc<RegistryKey>, String> {
        if let Some((source, key)) = self.compiled.get_mut(&(program.sha, is_library)) {
            if !Arc::ptr_eq(source, program.source) && source == program.source {
                *source = Arc::clone(program.source); // saves comparing the texts next time
            }
            if Arc::ptr_eq(source, program.source) {
                return Ok(Rc::clone(key));
            }
        }
        let (name, kind) = if is_library {
            ("@user_function", "function")
        } else {
            ("@user_script", "script (new function)")
        };
        let code = shebang::split(program.source).1;
        let register =
            |function| self.lua.create_registry_value(function).or(Err("stack overflow".into()));
        let key = compiler::compile(&self.lua, code, name, self.budget())
            .and_then(register)
            .map(Rc::new)
            .map_err(|message| format!("ERR Error compiling {kind}: {message}"))?;
        self.compiled
            .insert((program.sha, is_library), (Arc::clone(program.source), Rc::clone(&key)));
        self.sources += program.source.len();
        Ok(key)
    }

    /// Returns whether the program succeeded, and its result or the report of its error. A new
    /// coroutine has the same stack and the same count of instructions on every node.
    fn enter(&self, arguments: impl IntoLuaMulti) -> Outcome<(bool, Value)> {
        self.budget().memory_for(&[])?.into_iter().for_each(lua::begin_run);
        self.budget().spend(HOOK_PERIOD as usize)?;
        let ended = self.lua.create_thread(self.entry.clone())?.resume(arguments)?;
        self.budget().spend(0)?;
        Ok(ended)
    }

    pub fn define(&mut self, library: Program) -> Result<Definitions, String> {
        let paid = self.budget().spend(compiler::price(library.source));
        paid.or(Err("ERR Error compiling function: the source is too large"))?;
        let chunk = self.compile(library, true)?;
        *self.context.settings() = RunSettings::default();
        let text = match self.enter((&*chunk, library.source.len(), true)) {
            Ok((true, _)) => return Ok(std::mem::take(&mut self.context.settings().definitions)),
            Ok((false, report)) => String::from_utf8_lossy(&read_report(&report).0).into_owned(),
            Err(_) => "ERR FUNCTION LOAD timeout".to_owned(),
        };
        Err(format!("ERR Error registering functions: {text}"))
    }

    /// Appends the reply, or else a part of it and returns why the rest is missing.
    pub fn run(
        &mut self,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> Result<(), Ended> {
        let chunk = self.compile(run.program, run.function.is_some()).map_err(Ended::Invalid)?;
        self.answer(&chunk, run, host, reply).map_err(|failure| match failure {
            _ if self.budget().lacks_memory() => Ended::Memory,
            _ if self.budget().is_exhausted() => Ended::Steps,
            Failure::Reply(text) => Ended::Nesting(String::from_utf8_lossy(&text).into_owned()),
            _ => Ended::Nesting("ERR script exceeded its limit of nesting".into()),
        })
    }

    fn answer(
        &mut self,
        chunk: &RegistryKey,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> Outcome {
        *self.context.settings() = RunSettings { random: run.seed, ..RunSettings::default() };
        let context @ Context { budget, .. } = &*self.context;
        let mut calls = Calls { context, commands: redis::Commands::new(host) };
        let (size, name) = (run.program.source.len(), run.function);
        let lists = [run.keys, run.arguments];
        let report = if let Some((runner, memory)) =
            self.runner.as_mut().zip(budget.memory_for(&lists)?)
        {
            lua::switch(true); // compiling must not count
            budget.spend(HOOK_PERIOD as usize)?;
            let scalars = [
                Scalar::Number(size as f64),
                Scalar::Boolean(name.is_some()),
                name.map_or(Scalar::Nil, |name| Scalar::String(name.as_bytes())),
            ];
            let ended = runner.run(memory, &mut calls, chunk, &scalars, lists);
            budget.spend(0)?;
            let (succeeded, result) = ended.ok_or("stack overflow")?;
            if succeeded {
                return replies::write_returned(result, context.settings().is_resp3, budget, reply);
            }
            result.value()?
        } else {
            let (keys, arguments) = (self.list(run.keys)?, self.list(run.arguments)?);
            let (succeeded, result) = self.lua.scope(|scope| {
                let host = scope.create_function_mut(|lua, request| calls.request(lua, request))?;
                Ok(self.enter((chunk, size, name.is_some(), name, keys, arguments, host)))
            })??;
            if succeeded {
                return replies::write(&result, context.settings().is_resp3, budget, reply);
            }
            result
        };
        self.write_error(&report, run, reply)
    }

    fn write_error(&self, report: &Value, run: Run, reply: &mut Vec<u8>) -> Outcome {
        let settings = self.context.settings();
        let (mut text, place) = read_report(report);
        if let Some(place) = place {
            let function = run.function.and_then(|name| settings.definitions.get(name));
            let name = function.map_or(&run.program.sha[..], |function| function.name.as_bytes());
            text.extend([b" script: ", name, b", on ", &place, b"."].concat());
        }
        self.budget().spend_bytes(text.len())?;
        self.budget().reserve(2 * text.len())?;
        let names = |limit: &&str| text.windows(limit.len()).any(|part| part == limit.as_bytes());
        if self.rules != Rules::Ninth && OWN_LIMITS.iter().any(names) {
            return Err(Failure::Reply(text));
        }
        replies::put_line(b'-', &text, reply);
        Ok(())
    }

    fn list(&self, strings: &[&[u8]]) -> Outcome<Table> {
        let settings = self.context.settings();
        let list = self.lua.create_table_with_capacity(strings.len(), 0)?;
        for (index, string) in (1..).zip(strings) {
            list.raw_seti(index, settings.intern(&self.lua, self.budget(), string)?)?;
        }
        Ok(list)
    }
}

/// Returns the text and the place of an error.
fn read_report(report: &Value) -> (Vec<u8>, Option<Vec<u8>>) {
    let part = |index: u8| {
        let part: Value = report.as_table()?.raw_get(index).ok()?;
        Some(replies::until_zero(&part.as_string()?.as_bytes()).to_vec())
    };
    (part(1).unwrap_or_else(|| b"ERR error in error handling".to_vec()), part(2))
}

/// Pays for a long string that Lua has made itself.
fn made(call: &mut Call) -> Outcome {
    let string = call.bytes(0)?;
    Ok(call.budget.spend(call.settings.collisions.get_mut().price(&string))?)
}

fn has_metamethod(call: &mut Call) -> Outcome {
    let Some(metatable) = call.value(0)?.as_table().and_then(Table::metatable) else {
        return Ok(());
    };
    call.push(!metatable.raw_get::<Value>(call.value(1)?)?.is_nil())
}

/// Returns an error as if the sandbox's functions were written in C, and its place in the script.
fn locate(lua: &Lua, problem: Value, longest: usize) -> mlua::Result<(Value, Option<String>)> {
    let frames = (1..OWN_FRAMES).map_while(|level| {
        lua.inspect_stack(level, |frame| {
            let source = frame.source();
            let [long, short, name] = [source.source, source.short_src, frame.names().name]
                .map(|text| text.map_or_else(|| "?".to_owned(), String::from));
            (long, short, name, frame.current_line())
        })
    });
    let (mut callee, mut prefix, mut place) = ("?".to_owned(), String::new(), None);
    for (source, short, name, line) in frames {
        match line {
            None if name == "xpcall" => break,
            Some(line) if source != "=sandbox" => {
                (prefix, place) = (format!("{short}:{line}: "), Some(format!("{source}:{line}")));
                break;
            }
            _ => callee = name,
        }
    }
    let text = problem.as_string().map(|text| text.as_bytes()).filter(|text| text.len() <= longest);
    let own = text.as_deref().and_then(|text| text.strip_prefix(b"sandbox:"));
    let own = own.and_then(|rest| rest.splitn(2, |byte| *byte == b' ').nth(1));
    let Some(message) = own else { return Ok((problem, place)) };
    let message =
        String::from_utf8_lossy(message).replacen("'original'", &format!("'{callee}'"), 1);
    Ok((Value::String(lua.create_string(prefix + &message)?), place))
}
