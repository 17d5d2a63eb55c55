//! Runs the Lua scripts of Redis. The result of a run depends only on the program, its input and
//! the replies of its [`ScriptHost`]: not on earlier runs, addresses, garbage or clocks
//! (docs/scripts.md).
//!
//! Where a script runs out of steps is replicated state. So a change of any price, or of the code
//! in `sandbox`, whose instructions count too, changes what a log entry does.
//!
//! - `budget`, `string_collisions`: the limits of time and memory; `shebang`: a program's first line;
//! - `compiler`, `guards`: source to bytecode, with checks before some instructions;
//! - `interpreter`: the Lua state; `sandbox/*.lua`: all that scripts see of it;
//! - `native`: functions in Rust that scripts call, namely those of `redis`, `registration`,
//!   `strings` with `patterns`, `numbers`, `json`, `msgpack` and `structs`;
//! - `calls`: the ways to them; `errors`: the texts and places of errors;
//! - `libraries`: what is kept of a library's top level;
//! - `replies`: RESP to Lua and back; `command_arguments`: a command for the host; `float_format`: the numbers
//!   in it.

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
pub use numbers::{price_of_parsing, price_of_printing, print_exactly};
pub use shebang::{Flags, library_name, script_flags};

/// A SHA-1 in lower-case hexadecimal digits.
pub type Sha = [u8; 40];

/// Returns the SHA-1 by which clients name a script.
pub fn sha(source: &[u8]) -> Sha {
    let digest = sha1_smol::Sha1::from(source).digest().bytes();
    let nibble = |at: usize| (digest[at / 2] >> (4 - at % 2 * 4)) & 15;
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(nibble(at))])
}

/// What executes the commands of a script.
pub trait ScriptHost {
    /// Executes a command, and appends its reply: RESP3, with the two nils of RESP2. The bytes of
    /// both are paid for; other work that grows with the data must be taken from `budget`.
    ///
    /// # Errors
    /// If the budget does not suffice.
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

/// The reason why a run has no reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The program does not compile. Has the text of the error.
    Invalid(String),
    /// It has used up its steps.
    Steps,
    /// It has asked for too much memory, or the host has ended it.
    Memory,
    /// It has nested calls or values too deeply, or met another limit that Redis does not have. Has
    /// the text of the error.
    Nesting(String),
}

/// A function that a library registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Definition {
    /// The name as the library spells it.
    pub name: String,
    /// A text for people.
    pub description: Option<Vec<u8>>,
    /// What the function declares of itself.
    pub flags: Flags,
}

/// The functions of a library, by their names in lower case.
pub type Definitions = BTreeMap<String, Definition>;

/// Compiles and runs programs. It is only a cache: a new one gives the same results. It stays
/// on its thread, since mlua would otherwise take a lock for every value.
#[derive(Debug, Default)]
pub struct Engine(RefCell<Option<Box<Interpreter>>>);

impl Engine {
    /// Compiles a script by the rules of `budget`, and takes nothing from that.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn check(&self, script: Program, budget: &Budget) -> Result<(), String> {
        self.with(budget, |interpreter| interpreter.check(script))
    }

    /// Returns the functions that a library registers.
    ///
    /// # Errors
    /// The text of the error reply.
    pub fn define(&self, library: Program, budget: &Budget) -> Result<Definitions, String> {
        self.with(budget, |interpreter| interpreter.define(library))
    }

    /// Runs a script or a function, and appends one reply, encoded like those of the host. That may
    /// be an error that the script has raised.
    ///
    /// # Errors
    /// If the script did not get to its end; then a part of a reply may be appended.
    pub fn run(
        &self,
        run: Run,
        host: &mut dyn ScriptHost,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Result<(), Ended> {
        self.with(budget, |interpreter| interpreter.run(run, host, reply))
    }

    fn with<T>(&self, budget: &Budget, act: impl FnOnce(&mut Interpreter) -> T) -> T {
        let (rules, is_metered) = (budget.rules(), budget.bytes().is_some());
        let kept = self.0.take().filter(|kept| kept.rules == rules); // a panic drops it
        lua::switch(is_metered);
        let new = || Box::new(Interpreter::new(rules).expect("the sandbox is valid Lua"));
        let mut interpreter = kept.unwrap_or_else(new);
        lua::switch(is_metered); // making it must not count
        interpreter.budget().adopt(budget);
        let result = act(&mut interpreter);
        lua::switch(false);
        budget.adopt(interpreter.budget());
        if interpreter.tidy() {
            self.0.replace(Some(interpreter));
        }
        result
    }
}
