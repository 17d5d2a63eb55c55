//! The Lua state, and the programs that it has compiled. The collector must never work during a run
//! or a compilation: weak tables, the order of `pairs` and the depth of the stack would show it.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use lua::{Callee, Memory, Runner, Scalar, State, Value};
use mlua::{
    Error, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, RegistryKey, StdLib, Table,
    VmState,
};

use super::budget::{BYTES_A_STEP, Budget, Rules};
use super::calls::{self, Calls, Direct, LIBRARIES};
use super::errors::{self, Report};
use super::libraries::{self, Kept};
use super::native::{Context, FEW, Failure, Outcome, RunSettings};
use super::redis::{Commands, NoHost};
use super::{Definitions, Ended, Program, Run, ScriptHost, Sha, compiler, replies};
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
const DIRECT: &str = include_str!("sandbox/direct.lua");
const KEPT: &str = include_str!("sandbox/kept.lua");

/// Number of instructions that are paid for at a time.
const HOOK_PERIOD: u32 = 500;

/// Bytes of garbage that are left alone, besides as many as are in use.
const GARBAGE: usize = 512 << 10;

/// Maximum size of the compiled programs, and of their sources, in bytes. Beyond it, all are
/// compiled anew.
const MAX_KEPT: usize = 16 << 20;

/// Maximum size of an error that `locate` copies from level 12 on, in bytes.
const MAX_REWORDED: usize = 64 << 10;

/// The function of a source.
#[derive(Debug)]
struct Compiled {
    chunk: RegistryKey,
    /// For a library from level 14 on, once it has been called; `None` if it cannot be kept.
    kept: OnceCell<Option<Kept>>,
}

type Cached = (Arc<[u8]>, Rc<Compiled>);

/// A Lua state with the sandbox in it.
#[derive(Debug)]
pub struct Interpreter {
    /// `run` of `sandbox/run.lua`.
    entry: Function,
    /// What calls `entry` for a script or a function, from level 11 on.
    runner: Option<Runner>,
    /// Programs by their SHA and whether they are libraries. With the source, since SHAs can
    /// collide.
    compiled: BTreeMap<(Sha, bool), Cached>,
    /// Size of all these sources, and of the definitions that are kept, in bytes.
    sources: usize,
    context: Rc<Context>,
    directs: Vec<Direct>,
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
        natives.raw_get::<Table>("cjson")?.raw_set("null", mlua::Value::NULL)?;
        let payer = Rc::clone(&context);
        let pay = lua
            .create_function(move |_, steps: f64| Ok(payer.budget.spend(steps as usize).is_ok()))?;
        let (sandbox, long) = match rules {
            Rules::Ninth => (SANDBOX.to_owned(), LONG as f64),
            Rules::Tenth => ([SANDBOX, METERED].concat(), f64::INFINITY),
            Rules::Eleventh | Rules::Twelfth => {
                ([SANDBOX, METERED, SHORTCUTS, VALKEY].concat(), f64::INFINITY)
            }
            Rules::Fourteenth => {
                ([SANDBOX, METERED, SHORTCUTS, VALKEY, DIRECT, KEPT].concat(), f64::INFINITY)
            }
        };
        let longest = if rules >= Rules::Twelfth { MAX_REWORDED } else { usize::MAX };
        let locate =
            lua.create_function(move |lua, problem| Ok(errors::locate(lua, problem, longest)))?;
        let [attach, direct, mark] = lua::attachers(&lua)?;
        let (directs, numbers) = calls::number_directs(&lua)?;
        let given = (
            natives,
            pay,
            locate,
            BYTES_A_STEP,
            FEW,
            HOOK_PERIOD,
            long,
            attach,
            direct,
            mark,
            numbers,
        );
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
            runner: (rules >= Rules::Eleventh)
                .then(|| Runner::new(&lua, &entry, rules >= Rules::Fourteenth))
                .transpose()?,
            entry,
            compiled: BTreeMap::new(),
            sources: 0,
            context,
            directs,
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

    fn compile(&mut self, program: Program, is_library: bool) -> Result<Rc<Compiled>, String> {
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
            .map(|chunk| Rc::new(Compiled { chunk, kept: OnceCell::new() }))
            .map_err(|message| format!("ERR Error compiling {kind}: {message}"))?;
        self.compiled
            .insert((program.sha, is_library), (Arc::clone(program.source), Rc::clone(&key)));
        self.sources += program.source.len();
        Ok(key)
    }

    /// Returns whether the program succeeded, and its result or the report of its error. A new
    /// coroutine has the same stack and the same count of instructions on every node.
    fn enter(&self, arguments: impl IntoLuaMulti) -> Outcome<(bool, mlua::Value)> {
        self.budget().memory_for(&[])?.into_iter().for_each(lua::begin_run);
        self.budget().spend(HOOK_PERIOD as usize)?;
        let ended = self.lua.create_thread(self.entry.clone())?.resume(arguments)?;
        self.budget().spend(0)?;
        Ok(ended)
    }

    /// Like [`enter`](Interpreter::enter), from level 11 on. Passes the outcome to `finish`.
    fn enter_runner<T>(
        &mut self,
        chunk: &RegistryKey,
        (run, is_library): (Run, bool),
        host: &mut dyn ScriptHost,
        is_kept: bool,
        finish: impl for<'a> FnOnce(&Context, State<'a>, bool, Value<'a>) -> Outcome<T>,
    ) -> Outcome<T> {
        let context @ Context { budget, .. } = &*self.context;
        let lists = [run.keys, run.arguments];
        let (runner, memory) =
            self.runner.as_mut().zip(budget.memory_for(&lists)?).expect("level 11 or higher");
        lua::switch(true); // compiling must not count
        budget.spend(HOOK_PERIOD as usize)?;
        let scalars = [
            Scalar::Number(run.program.source.len() as f64),
            Scalar::Boolean(is_library),
            run.function.map_or(Scalar::Nil, |name| Scalar::String(name.as_bytes())),
        ];
        let commands = Commands::new(host);
        let mut calls = Calls { lua: &self.lua, context, directs: &self.directs, commands };
        let memory = Memory { is_kept, ..memory };
        let ended =
            runner.run(memory, &mut calls, chunk, &scalars, lists, |state, succeeded, result| {
                budget.spend(0)?;
                finish(context, state, succeeded, result)
            });
        ended.unwrap_or_else(|| {
            budget.spend(0)?;
            Err("stack overflow".into())
        })
    }

    /// Runs the top level of a library. From level 14 on, returns a table of its functions.
    fn load(
        &mut self,
        library: Program,
        chunk: &RegistryKey,
        is_kept: bool,
    ) -> Outcome<Result<mlua::Value, Report>> {
        *self.context.settings() = RunSettings::default();
        let lua = self.lua.clone();
        if self.rules < Rules::Fourteenth {
            let (succeeded, result) = self.enter((chunk, library.source.len(), true))?;
            let report = || lua::with_state(&lua, |state| Report::read(state.adopt(&lua, &result)));
            return Ok(if succeeded { Ok(result) } else { Err(report()) });
        }
        let run = Run { program: library, function: None, keys: &[], arguments: &[], seed: 0 };
        self.enter_runner(
            chunk,
            (run, true),
            &mut NoHost,
            is_kept,
            |_, state, succeeded, result| {
                Ok(if succeeded {
                    Ok(state.export(&lua, result))
                } else {
                    Err(Report::read(result))
                })
            },
        )
    }

    pub fn define(&mut self, library: Program) -> Result<Definitions, String> {
        let paid = self.budget().spend(compiler::price(library.source));
        paid.or(Err("ERR Error compiling function: the source is too large"))?;
        let compiled = self.compile(library, true)?;
        let text = match self.load(library, &compiled.chunk, false) {
            Ok(Ok(_)) => return Ok(std::mem::take(&mut self.context.settings().definitions)),
            Ok(Err(report)) => String::from_utf8_lossy(&report.text).into_owned(),
            Err(_) => "ERR FUNCTION LOAD timeout".to_owned(),
        };
        Err(format!("ERR Error registering functions: {text}"))
    }

    /// Runs the top level of a library for all later calls, and leaves the budget as it is.
    fn keep(&mut self, library: Program, chunk: &RegistryKey) -> Option<Kept> {
        let of_call = Budget::default();
        of_call.adopt(self.budget());
        self.budget().adopt(&libraries::budget());
        let loaded = self.load(library, chunk, true);
        let price = libraries::price(self.budget());
        self.budget().adopt(&of_call);
        lua::switch(true);
        let functions = self.lua.create_registry_value(loaded.ok()?.ok()?).expect("there is stack");
        let RunSettings { definitions, defined, .. } =
            std::mem::take(&mut *self.context.settings());
        self.sources += defined;
        Some(Kept { functions, definitions, price })
    }

    /// Appends the reply, or else a part of it and returns why the rest is missing.
    pub fn run(
        &mut self,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> Result<(), Ended> {
        let compiled = self.compile(run.program, run.function.is_some()).map_err(Ended::Invalid)?;
        self.answer(&compiled, run, host, reply).map_err(|failure| match failure {
            _ if self.budget().lacks_memory() => Ended::Memory,
            _ if self.budget().is_exhausted() => Ended::Steps,
            Failure::Reply(text) => Ended::Nesting(String::from_utf8_lossy(&text).into_owned()),
            _ => Ended::Nesting("ERR script exceeded its limit of nesting".into()),
        })
    }

    fn answer(
        &mut self,
        compiled: &Compiled,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> Outcome {
        let kept = match run.function.is_some() && self.rules >= Rules::Fourteenth {
            true => compiled.kept.get_or_init(|| self.keep(run.program, &compiled.chunk)).as_ref(),
            false => None,
        };
        if let Some(kept) = kept {
            lua::switch(true); // compiling must not count
            self.budget().spend(kept.price)?;
        }
        let is_library = run.function.is_some() && kept.is_none();
        let chunk = kept.map_or(&compiled.chunk, |kept| &kept.functions);
        *self.context.settings() = RunSettings { random: run.seed, ..RunSettings::default() };
        if self.runner.is_some() {
            return self.enter_runner(
                chunk,
                (run, is_library),
                host,
                false,
                |context, state, succeeded, result| {
                    write(
                        context,
                        run,
                        kept,
                        state,
                        succeeded.then_some(result).ok_or(result),
                        reply,
                    )
                },
            );
        }
        let (lua, context) = (&self.lua, &*self.context);
        let mut calls = Calls { lua, context, directs: &[], commands: Commands::new(host) };
        let (keys, arguments) = (self.list(run.keys)?, self.list(run.arguments)?);
        let (succeeded, result) = lua.scope(|scope| {
            let host = scope.create_function_mut(|lua, request| calls.request(lua, request))?;
            let size = run.program.source.len();
            Ok(self.enter((chunk, size, is_library, run.function, keys, arguments, host)))
        })??;
        lua::with_state(lua, |state| {
            let result = state.adopt(lua, &result);
            write(context, run, None, state, succeeded.then_some(result).ok_or(result), reply)
        })
    }

    fn list(&self, strings: &[&[u8]]) -> Outcome<Table> {
        let (settings, lua) = (self.context.settings(), &self.lua);
        let list = lua.create_table_with_capacity(strings.len(), 0)?;
        for (index, string) in (1..).zip(strings) {
            let string = lua::with_state(lua, |state| {
                settings.intern(state, self.budget(), string).map(|it| state.export(lua, it))
            });
            list.raw_seti(index, string?)?;
        }
        Ok(list)
    }
}

/// Appends the reply for the result of a run, or for the report of its error.
fn write<'a>(
    context: &Context,
    run: Run,
    kept: Option<&Kept>,
    state: State<'a>,
    outcome: Result<Value<'a>, Value<'a>>,
    reply: &mut Vec<u8>,
) -> Outcome {
    let (settings, budget) = (context.settings(), &context.budget);
    let Report { mut text, place } = match outcome {
        Ok(result) => return replies::write(state, result, settings.is_resp3, budget, reply),
        Err(report) => Report::read(report),
    };
    if let Some(place) = place {
        let definitions = kept.map_or(&settings.definitions, |kept| &kept.definitions);
        let function = run.function.and_then(|name| definitions.get(name));
        let name = function.map_or(&run.program.sha[..], |function| function.name.as_bytes());
        text.extend([b" script: ", name, b", on ", &place, b"."].concat());
    }
    budget.spend_bytes(text.len())?;
    budget.reserve(2 * text.len())?;
    if budget.rules() != Rules::Ninth && errors::names_own_limit(&text) {
        return Err(Failure::Reply(text));
    }
    replies::put_line(b'-', &text, reply);
    Ok(())
}
