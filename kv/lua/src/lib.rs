//! Lua 5.1 for mlua, with the changes of `build/patches.rs`, and the meter that these add. Each
//! thread has a meter of its own. While it is off, Lua does what it does without the changes.

#[allow(unsafe_code, reason = "reads the calls of a coroutine through Lua's C API")]
mod frame;
#[allow(unsafe_code, reason = "shares the thread's own numbers with build/meter.c")]
mod meter;
#[allow(unsafe_code, reason = "has a name by which C calls it")]
mod power;
#[allow(unsafe_code, reason = "drives a coroutine through Lua's C API")]
mod runner;
#[allow(unsafe_code, reason = "reads and writes a stack through Lua's C API")]
mod stack;
#[allow(unsafe_code, reason = "reads and makes values through Lua's internal functions")]
mod values;

pub use frame::{Caller, Frame, with_state};
pub use meter::{Memory, Meter, begin_run, switch};
pub use power::{canonical, power};
pub use runner::{Callee, Request, Runner, attachers};
pub use stack::{Scalar, Stack};
pub use values::{Opaque, State, Table, Text, Value};
