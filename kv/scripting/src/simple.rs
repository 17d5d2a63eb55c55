//! Runs simple scripts, such as those of locks and counters, without Lua. To enter Lua and to pass values
//! takes several times as long as their commands, on every node.
//!
//! This is only a shortcut: it must call the same commands, give the same reply and spend the same steps as
//! Lua would. At an error, or at anything else that it does not know, it gives up with `None`. Lua then runs the
//! script from its beginning, and gets the replies to the commands that were executed from the [`Journal`].
//!
//! - `machine`: the instructions; `sandbox`: the functions that they call; `values`: what they work on.

mod journal;
mod machine;
mod sandbox;
#[cfg(test)]
mod tests;
mod values;

pub use journal::Journal;

use super::Run;
use super::budget::Budget;
use super::bytecode::{self, Constant, GETGLOBAL, HEADER, take, take_word, take_words};
use machine::Machine;
use values::Value;

/// Maximum number of instructions of a simple script, guards included.
const LONGEST: usize = 4_000;

/// A script without functions and tables of its own, that names only globals which are known here.
#[derive(Debug)]
pub struct SimpleScript {
    code: Vec<u32>,
    /// Each with the global of that name, if there is one.
    constants: Vec<(Constant, Option<Value<'static>>)>,
    registers: usize,
}

impl SimpleScript {
    /// Reads the dump of a script with its guards; `None` if it is not simple.
    pub fn of(dump: &[u8]) -> Option<SimpleScript> {
        let rest = &mut dump.get(HEADER..)?;
        bytecode::take_string(rest)?;
        let [_first_and_last_line @ .., _upvalues, _parameters, _variadic, registers] =
            take::<12>(rest)?;
        let code = take_words(rest).filter(|code| code.len() <= LONGEST)?;
        let constants = (0..take_word(rest)?).map(|_| {
            let constant = Constant::take(rest)?;
            let global =
                if let Constant::String(name) = &constant { Value::global(name) } else { None };
            Some((constant, global))
        });
        let constants: Vec<_> = constants.collect::<Option<_>>()?;
        let is_known = |word: &u32| match bytecode::fields(*word) {
            [GETGLOBAL, ..] => constants[bytecode::wide(*word) as usize].1.is_some(),
            [operation, ..] => machine::OPERATIONS.contains(&operation),
        };
        code.iter().all(is_known).then_some(SimpleScript {
            code,
            constants,
            registers: registers.into(),
        })
    }

    /// Appends the reply. If it gives up, `budget` and `reply` are as before.
    pub fn run(
        &self,
        run: Run,
        journal: &mut Journal,
        budget: &Budget,
        reply: &mut Vec<u8>,
    ) -> Option<()> {
        let (own, begin) = (Budget::default(), reply.len());
        own.adopt(budget);
        let done = Machine::new(self, run, journal, &own).answer(reply);
        match done {
            Some(()) => budget.adopt(&own),
            None => reply.truncate(begin),
        }
        done
    }
}
