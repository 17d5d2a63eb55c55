//! Runs the Lua scripts of Redis. The result of a run depends only on the program, its input and
//! the replies of its [`ScriptHost`]: not on earlier runs, addresses, garbage or clocks
//! (docs/scripts.md).
//!
//! The point at which a script runs out of steps must be the same on every node. Changing any
//! price, or the code in `sandbox` (whose instructions are also counted), therefore changes the
//! effect of existing log entries.
//!
//! - `budget`, `string_collisions`: work and memory limits.
//! - `shebang`: parses a program's first line.
//! - `compiler`, `guards`: compile source to bytecode, and insert checks before some instructions.
//! - `interpreter`: the Lua state. `sandbox/*.lua` defines the environment that scripts see.
//! - `native`: support for the Rust functions that scripts call. These are in `redis`,
//!   `registration`, `strings`, `patterns`, `numbers`, `json`, `msgpack` and `structs`.
//! - `calls`: dispatches calls to those functions.
//! - `errors`: error messages and source positions.
//! - `programs`, `libraries`: cache compiled programs, and the result of a library's top level.
//! - `replies`: converts between RESP and Lua values.
//! - `command_arguments`, `float_format`: build the commands that are passed to the host.

// Design notes:
//
// The package `kv/scripting` compiles a script with Lua's compiler, and inserts calls of guards
// into the bytecode: they charge for instructions that take more than constant time, and refuse
// keys with addresses and assignments to globals. A hook counts instructions. Libraries are
// read-only proxies. Each thread has a long-lived Lua state, whose garbage is collected only
// between runs. A run has a new coroutine up to level 10. From level 11 on, one coroutine is reset
// before each run, including the size of its stack, because growing that takes steps.
//
// The package `kv/lua` builds Lua from its unchanged source package, and edits the copy as
// `kv/lua/build/patches.rs` says. That adds a meter for memory and for the work inside Lua, a hash
// of all bytes of a string, numbers that are the same on all processors, and the fixes of
// CVE-2025-49844, CVE-2025-46817 and CVE-2025-46819. All but the fixes are turned on by the level.
//
// From level 11 on, the commonest functions of the sandbox have a *shortcut*: native code that Lua
// tries before the function itself. It answers the usual arguments and declines all others, so
// errors have one implementation. Those of the standard library are in `kv/lua/build/shortcuts.c`.
// Those of `redis.call` and `cmsgpack.unpack` are in Rust, and work directly on Lua's stack.
//
// Functions in Rust work on Lua's own values (`kv/lua/src/values.rs`), which need no references
// because the collector is stopped. Up to level 13, calls reach them through a wrapper in Lua and
// mlua. From level 14 on, calls are *direct* (`kv/lua/build/direct.c`): Lua skips the wrapper, and
// runs the same Rust function, or Lua's own C function, on the caller's stack. If a Rust function
// fails, a Lua function raises its error after Rust's frames have returned. If a C function fails
// or the arguments are unusual, the wrapper runs. Error messages are therefore the same at all
// levels.
//
// From level 14 on, the top level of a library runs once for each Lua state, on a fixed budget of
// its own. The tables and upvalues that it makes are marked. A call that changes one first pays for
// saving it, and it is restored before the next run (`kv/lua/build/kept.c`). Neither the collector
// nor Lua's cache of missing metamethods may change a marked table, because both would show in
// steps or in the order of `pairs`. Every call pays the same share of the top level, whether or not
// its node had to run it. A top level that exceeds the fixed budget runs for each call, as at the
// older levels.
//
// That share is fair only while libraries stay loaded, and `EVALSHA` pays nothing for compiling. So
// the engine evicts no program that the store still has. From level 15 on, the total cost of
// libraries is limited. It depends only on the source, so each node measures it when it first needs
// it. A run that exhausts its budget leaves the Lua state unusable, and pays for loading all
// programs again.
//
// From level 12 on, Lua raises an error instead of growing a table beyond the limit. No error may
// pass through Rust's frames, so a table that Rust fills, and a stack, count with the room for
// their next growth. Cache misses are priced by the run's memory, and `tools/prices` looks for
// other work that costs too little. At all levels, strings are interned by a second, secret hash:
// scripts can make Lua's own collide, and that search cannot be counted, since it meets strings of
// earlier runs.
//
// Prices, these changes, the shortcuts, the code in `kv/scripting/src/sandbox` and the versions of
// Lua, mlua and libm decide what a log entry does. To change them takes a level;
// `endless_scripts_end_in_the_round_in_which_they_always_did` and
// `usual_scripts_take_the_steps_that_they_always_did` notice many such changes.
// `unit_tests/tests/store/sandbox/corpus.rs` holds the replies, steps and memory of every library
// function against those recorded for each released level.

mod budget;
mod calls;
mod command_arguments;
mod compiler;
mod errors;
mod float_format;
mod guards;
mod interpreter;
mod json;
mod libraries;
mod msgpack;
mod native;
mod numbers;
mod patterns;
mod programs;
mod redis;
mod registration;
mod replies;
mod shebang;
mod string_collisions;
mod strings;
mod structs;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use budget::{Budget, Exhausted, MAX_STEPS};
pub use command_arguments::CommandBuffer;
pub use compiler::price as price_of_compiling;
pub use float_format::print_double;
use interpreter::Interpreter;
pub use libraries::LoadCost;
pub use numbers::{price_of_parsing, price_of_printing, print_round_trip};
pub use shebang::{Flags, library_name, script_flags};

/// A SHA-1 in lower-case hexadecimal digits.
pub type Sha = [u8; 40];

/// Returns the SHA-1 by which clients name a script.
pub fn sha(source: &[u8]) -> Sha {
    let digest = sha1_smol::Sha1::from(source).digest().bytes();
    let nibble = |at: usize| (digest[at / 2] >> (4 - at % 2 * 4)) & 15;
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(nibble(at))])
}

/// Executes the commands that a script calls.
pub trait ScriptHost {
    /// Executes a command and appends its reply, encoded as RESP3 but with RESP2's two null types.
    /// The engine charges for the bytes of the command and the reply. The host must charge `budget`
    /// for any other work that grows with the data.
    ///
    /// # Errors
    /// Fails if the budget is exhausted.
    fn call(
        &mut self,
        words: &CommandBuffer,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Exhausted>;

    /// Returns whether the script's user may execute a command; `None` if there is no such command.
    fn permits(&self, words: &CommandBuffer) -> Option<bool>;
}

/// A script, or a library of functions.
#[derive(Clone, Copy, Debug)]
pub struct Program<'a> {
    /// The [`sha`] of the source.
    pub sha: Sha,
    /// The source, with its header.
    pub source: &'a Arc<[u8]>,
}

/// The input of one run.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The script or library to run.
    pub program: Program<'a>,
    /// The function to call, in lower case, if the program is a library.
    pub function: Option<&'a str>,
    /// `KEYS`.
    pub keys: &'a [&'a [u8]],
    /// `ARGV`.
    pub arguments: &'a [&'a [u8]],
    /// The seed of `math.random`.
    pub seed: u64,
}

/// The reason why a run was aborted without a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AbortReason {
    /// The program does not compile. Contains the error message.
    Invalid(String),
    /// The script has used up its steps.
    Steps,
    /// The script has exceeded its memory limit, or the host has aborted it.
    Memory,
    /// The script has nested calls or values too deeply, or hit another limit that Redis does not
    /// have. Contains the error message.
    Nesting(String),
}

/// A function that a library registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The name as the library spells it.
    pub name: String,
    /// The human-readable description that the library registered.
    pub description: Option<Vec<u8>>,
    /// The function's flags, such as `no-writes`.
    pub flags: Flags,
}

/// The functions of a library, by their names in lower case.
pub type Definitions = BTreeMap<String, Definition>;

/// Compiles and runs programs. Its state is only a cache, so a new engine gives the same results.
/// It is not `Send`, because mlua would then take a lock for every value.
#[derive(Debug, Default)]
pub struct Engine(RefCell<Option<Box<Interpreter>>>);

impl Engine {
    /// Checks that a script compiles under the rules of `budget`, without charging the budget.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn check(&self, script: Program, budget: &Budget) -> Result<(), String> {
        self.with_interpreter(budget, |interpreter| interpreter.check(script))
    }

    /// Returns the functions that a library registers.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn define(&self, library: Program, budget: &Budget) -> Result<Definitions, String> {
        self.with_interpreter(budget, |interpreter| interpreter.define(library))
    }

    /// Loads a library for calls, unless it is loaded already, and returns what that takes. It stays
    /// loaded while the caller keeps its source, until a run [exhausts](Budget::is_exhausted) its
    /// budget.
    pub fn load_cost(&self, library: Program) -> LoadCost {
        self.with_interpreter(&libraries::budget(), |interpreter| interpreter.load_cost(library))
    }

    /// Runs a script or a function, and appends one reply in the same encoding as the host's
    /// replies. The reply may be an error that the script raised.
    ///
    /// # Errors
    /// Fails if the script did not run to completion. A partial reply may then have been appended.
    pub fn run(
        &self,
        run: Run,
        host: &mut dyn ScriptHost,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), AbortReason> {
        self.with_interpreter(budget, |interpreter| interpreter.run(run, host, reply))
    }

    fn with_interpreter<T>(&self, budget: &Budget, act: impl FnOnce(&mut Interpreter) -> T) -> T {
        let (rules, is_metered) = (budget.rules(), budget.bytes().is_some());
        let kept = self.0.take().filter(|kept| kept.rules == rules); // dropped on a panic
        lua::set_metering(is_metered);
        let new = || Box::new(Interpreter::new(rules).expect("the sandbox is valid Lua"));
        let mut interpreter = kept.unwrap_or_else(new);
        // Resets the meter, so that creating the state is not charged.
        lua::set_metering(is_metered);
        interpreter.budget().copy_from(budget);
        let result = act(&mut interpreter);
        lua::set_metering(false);
        budget.copy_from(interpreter.budget());
        if interpreter.collect_garbage() {
            self.0.replace(Some(interpreter));
        }
        result
    }
}
