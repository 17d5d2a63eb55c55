//! The Lua state. The garbage collector must never run during a
//! script or a compilation, because scripts could observe it through weak tables, the order of
//! `pairs` and the stack depth.

use std::rc::Rc;

use lua::{RunCallbacks, RunConfig, Runner, Scalar, State, Value};
use mlua::{
    Error, Function, HookTriggers, IntoLuaMulti, Lua, LuaOptions, RegistryKey, StdLib, Table,
    VmState,
};

use super::budget::{BYTES_PER_STEP, Budget, Rules};
use super::calls::{self, CallDispatcher, DirectFunction, LIBRARIES};
use super::errors::{self, ErrorReport};
use super::libraries::{self, LoadCost, LoadedLibrary};
use super::native::{Context, MAX_UNPACKED_VALUES, NativeError, NativeResult, RunSettings};
use super::programs::{Compiled, Programs};
use super::redis::{CommandExecutor, NoHost};
use super::{AbortReason, Definitions, Program, Run, ScriptHost, compiler, replies};
use crate::string_collisions::LONG_STRING_BYTES;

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

/// The number of instructions between calls of the hook, which charges for them.
const HOOK_PERIOD: u32 = 500;

/// The garbage that is tolerated without a collection, in addition to an amount equal to the live
/// memory.
const GARBAGE_ALLOWANCE_BYTES: usize = 512 << 10;

/// The bytes by which the compiled programs, or separately their sources, may grow before they are
/// [evicted](Programs::evict).
const MAX_CACHE_GROWTH: usize = 16 << 20;

/// The memory of the programs in use beyond which the Lua state is discarded. Only libraries that
/// were loaded below level 15 can need so much.
const MAX_PINNED_BYTES: usize = 256 << 20;

/// From level 12 on, the maximum size of an error message that `locate` rewrites.
const MAX_REWORDED_ERROR_BYTES: usize = 64 << 10;

/// A Lua state with the sandbox in it.
#[derive(Debug)]
pub struct Interpreter {
    /// `run` of `sandbox/run.lua`.
    entry: Function,
    /// Calls `entry` for each script or function. `None` below level 11.
    runner: Option<Runner>,
    programs: Programs,
    context: Rc<Context>,
    direct_functions: Vec<DirectFunction>,
    /// Bytes in use after the last collection.
    live_bytes: usize,
    /// Bytes in use after the last eviction.
    pinned_bytes: usize,
    pub rules: Rules,
    lua: Lua,
}

impl Interpreter {
    /// Creates a Lua state and loads the sandbox. Lua's meter must be on, except at level 9.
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
            Rules::Level9 => (SANDBOX.to_owned(), LONG_STRING_BYTES as f64),
            Rules::Level10 => ([SANDBOX, METERED].concat(), f64::INFINITY),
            Rules::Level11 | Rules::Level12 => {
                ([SANDBOX, METERED, SHORTCUTS, VALKEY].concat(), f64::INFINITY)
            }
            Rules::Level14 => {
                ([SANDBOX, METERED, SHORTCUTS, VALKEY, DIRECT, KEPT].concat(), f64::INFINITY)
            }
        };
        let longest = if rules >= Rules::Level12 { MAX_REWORDED_ERROR_BYTES } else { usize::MAX };
        let locate =
            lua.create_function(move |lua, problem| Ok(errors::locate(lua, problem, longest)))?;
        let [attach, direct, mark] = lua::sandbox_setup_functions(&lua)?;
        let (direct_functions, numbers) = calls::number_direct_functions(&lua)?;
        let given = (
            natives,
            pay,
            locate,
            BYTES_PER_STEP,
            MAX_UNPACKED_VALUES,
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
            runner: (rules >= Rules::Level11)
                .then(|| Runner::new(&lua, &entry, rules >= Rules::Level14))
                .transpose()?,
            entry,
            programs: Programs::default(),
            context,
            direct_functions,
            live_bytes: lua.used_memory(),
            pinned_bytes: 0,
            rules,
            lua,
        })
    }

    pub fn budget(&self) -> &Budget {
        &self.context.budget
    }

    /// Collects garbage if enough has accumulated. Returns false if the interpreter must be
    /// discarded.
    pub fn collect_garbage(&mut self) -> bool {
        // mlua raises the hook's error by truncating a stack frame that upvalues may still point
        // into, so the state is not safe to reuse.
        if self.budget().is_exhausted() {
            return false;
        }
        if self.lua.used_memory() >= 2 * self.live_bytes + GARBAGE_ALLOWANCE_BYTES
            && !self.collect()
        {
            return false;
        }
        let growth = self.live_bytes.saturating_sub(self.pinned_bytes);
        if growth.max(self.programs.added_bytes) <= MAX_CACHE_GROWTH {
            return true;
        }
        self.programs.evict(&self.lua);
        let is_collected = self.collect();
        self.pinned_bytes = self.live_bytes;
        is_collected && self.pinned_bytes <= MAX_PINNED_BYTES
    }

    fn collect(&mut self) -> bool {
        let released = self.runner.iter_mut().try_for_each(Runner::release);
        let collected = released.and_then(|()| self.lua.gc_collect());
        self.lua.gc_stop();
        self.live_bytes = self.lua.used_memory();
        collected.is_ok()
    }

    pub fn check(&mut self, script: Program) -> Result<(), String> {
        self.compile(script, false).map(drop)
    }

    fn compile(&mut self, program: Program, is_library: bool) -> Result<Rc<Compiled>, String> {
        self.programs.compile(&self.lua, &self.context.budget, program, is_library)
    }

    /// Runs the sandbox's entry function. Returns whether the program succeeded, and its result or
    /// error report. A new coroutine starts with the same stack and instruction count on every
    /// node.
    fn run_in_new_coroutine(
        &self,
        arguments: impl IntoLuaMulti,
    ) -> NativeResult<(bool, mlua::Value)> {
        self.budget().run_config(&[])?.into_iter().for_each(lua::begin_run);
        self.budget().spend(HOOK_PERIOD as usize)?;
        let ended = self.lua.create_thread(self.entry.clone())?.resume(arguments)?;
        self.budget().spend(0)?;
        Ok(ended)
    }

    /// Runs a program in the reused coroutine, from level 11 on, and passes the outcome to
    /// `finish`.
    fn run_in_runner<T>(
        &mut self,
        chunk: &RegistryKey,
        (run, is_library): (Run, bool),
        host: &mut dyn ScriptHost,
        is_kept: bool,
        finish: impl for<'a> FnOnce(&Context, State<'a>, bool, Value<'a>) -> NativeResult<T>,
    ) -> NativeResult<T> {
        let context @ Context { budget, .. } = &*self.context;
        let lists = [run.keys, run.arguments];
        let (runner, memory) =
            self.runner.as_mut().zip(budget.run_config(&lists)?).expect("level 11 or higher");
        lua::set_metering(true); // resets the meter, so that compilation is not charged
        budget.spend(HOOK_PERIOD as usize)?;
        let scalars = [
            Scalar::Number(run.program.source.len() as f64),
            Scalar::Boolean(is_library),
            run.function.map_or(Scalar::Nil, |name| Scalar::String(name.as_bytes())),
        ];
        let commands = CommandExecutor::new(host);
        let mut calls = CallDispatcher {
            lua: &self.lua,
            context,
            direct_functions: &self.direct_functions,
            commands,
        };
        let memory = RunConfig { is_kept, ..memory };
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

    /// Runs the top level of a library. From level 14 on, returns a table of its functions, and the
    /// bytes that it has left.
    fn load(
        &mut self,
        library: Program,
        chunk: &RegistryKey,
        is_kept: bool,
    ) -> NativeResult<Result<(mlua::Value, usize), ErrorReport>> {
        *self.context.settings() = RunSettings::default();
        let lua = self.lua.clone();
        if self.rules < Rules::Level14 {
            let (succeeded, result) =
                self.run_in_new_coroutine((chunk, library.source.len(), true))?;
            let report =
                || lua::with_state(&lua, |state| ErrorReport::read(state.adopt(&lua, &result)));
            return Ok(if succeeded { Ok((result, 0)) } else { Err(report()) });
        }
        let run = Run { program: library, function: None, keys: &[], arguments: &[], seed: 0 };
        self.run_in_runner(
            chunk,
            (run, true),
            &mut NoHost,
            is_kept,
            |context, state, succeeded, result| {
                let bytes_left = context.budget.bytes_left();
                Ok(if succeeded {
                    Ok((state.export(&lua, result), bytes_left))
                } else {
                    Err(ErrorReport::read(result))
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

    /// Runs a library's top level so that later calls can reuse the result. The current call's
    /// budget is not charged.
    fn load_for_reuse(&mut self, library: Program, chunk: &RegistryKey) -> Option<LoadedLibrary> {
        let call_budget = Budget::default();
        call_budget.copy_from(self.budget());
        self.budget().copy_from(&libraries::budget());
        let loaded = self.load(library, chunk, true);
        let steps_left = self.budget().steps_left();
        self.budget().copy_from(&call_budget);
        lua::set_metering(true);
        let (functions, bytes_left) = loaded.ok()?.ok()?;
        let functions = self.lua.create_registry_value(functions).expect("there is stack");
        let RunSettings { definitions, definition_bytes, .. } =
            std::mem::take(&mut *self.context.settings());
        self.programs.added_bytes += definition_bytes;
        Some(LoadedLibrary::new(functions, definitions, (steps_left, bytes_left)))
    }

    pub fn load_cost(&mut self, library: Program) -> LoadCost {
        let steps = compiler::price(library.source);
        let Ok(compiled) = self.compile(library, true) else { return LoadCost { steps, bytes: 0 } };
        let kept = compiled.kept.get_or_init(|| self.load_for_reuse(library, &compiled.chunk));
        let top_level = kept.as_ref().map_or(LoadCost::OF_ATTEMPT, |it| it.cost);
        top_level.plus(LoadCost { steps, bytes: compiled.bytes })
    }

    /// Runs a script or function and appends its reply. On failure, a partial reply may have been
    /// appended.
    pub fn run(
        &mut self,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> Result<(), AbortReason> {
        let compiled =
            self.compile(run.program, run.function.is_some()).map_err(AbortReason::Invalid)?;
        self.run_compiled(&compiled, run, host, reply).map_err(|failure| match failure {
            _ if self.budget().is_out_of_memory() => AbortReason::Memory,
            _ if self.budget().is_exhausted() => AbortReason::Steps,
            NativeError::Reply(text) => {
                AbortReason::Nesting(String::from_utf8_lossy(&text).into_owned())
            }
            _ => AbortReason::Nesting("ERR script exceeded its limit of nesting".into()),
        })
    }

    fn run_compiled(
        &mut self,
        compiled: &Compiled,
        run: Run,
        host: &mut dyn ScriptHost,
        reply: &mut Vec<u8>,
    ) -> NativeResult {
        let kept = match run.function.is_some() && self.rules >= Rules::Level14 {
            true => compiled
                .kept
                .get_or_init(|| self.load_for_reuse(run.program, &compiled.chunk))
                .as_ref(),
            false => None,
        };
        if let Some(kept) = kept {
            lua::set_metering(true); // resets the meter, so that compilation is not charged
            self.budget().spend(kept.price)?;
        }
        let is_library = run.function.is_some() && kept.is_none();
        let chunk = kept.map_or(&compiled.chunk, |kept| &kept.functions);
        *self.context.settings() = RunSettings { random: run.seed, ..RunSettings::default() };
        if self.runner.is_some() {
            return self.run_in_runner(
                chunk,
                (run, is_library),
                host,
                false,
                |context, state, succeeded, result| {
                    write_outcome(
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
        let mut calls = CallDispatcher {
            lua,
            context,
            direct_functions: &[],
            commands: CommandExecutor::new(host),
        };
        let (keys, arguments) = (self.string_list(run.keys)?, self.string_list(run.arguments)?);
        let (succeeded, result) = lua.scope(|scope| {
            let host = scope.create_function_mut(|lua, request| calls.request(lua, request))?;
            let size = run.program.source.len();
            Ok(self.run_in_new_coroutine((
                chunk,
                size,
                is_library,
                run.function,
                keys,
                arguments,
                host,
            )))
        })??;
        lua::with_state(lua, |state| {
            let result = state.adopt(lua, &result);
            write_outcome(
                context,
                run,
                None,
                state,
                succeeded.then_some(result).ok_or(result),
                reply,
            )
        })
    }

    fn string_list(&self, strings: &[&[u8]]) -> NativeResult<Table> {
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
fn write_outcome<'a>(
    context: &Context,
    run: Run,
    kept: Option<&LoadedLibrary>,
    state: State<'a>,
    outcome: Result<Value<'a>, Value<'a>>,
    reply: &mut Vec<u8>,
) -> NativeResult {
    let (settings, budget) = (context.settings(), &context.budget);
    let ErrorReport { mut text, place } = match outcome {
        Ok(result) => return replies::write(state, result, settings.is_resp3, budget, reply),
        Err(report) => ErrorReport::read(report),
    };
    if let Some(place) = place {
        let definitions = kept.map_or(&settings.definitions, |kept| &kept.definitions);
        let function = run.function.and_then(|name| definitions.get(name));
        let name = function.map_or(&run.program.sha[..], |function| function.name.as_bytes());
        text.extend([b" script: ", name, b", on ", &place, b"."].concat());
    }
    budget.spend_bytes(text.len())?;
    budget.reserve(2 * text.len())?;
    if budget.rules() != Rules::Level9 && errors::is_limit_error(&text) {
        return Err(NativeError::Reply(text));
    }
    replies::put_line(b'-', &text, reply);
    Ok(())
}
