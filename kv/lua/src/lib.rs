//! Lua 5.1 for mlua, with the patches in `build/patches.rs`. They add a meter that counts a
//! script's work and memory. Each thread has its own meter. While it is off, Lua behaves as if it
//! were unpatched.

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

pub use frame::{ActivationRecord, Frame, with_state};
pub use meter::{Meter, RunConfig, begin_run, set_metering};
pub use power::{canonicalize_nan, power};
pub use runner::{Request, RunCallbacks, Runner, sandbox_setup_functions};
pub use stack::{Scalar, Stack};
pub use values::{Opaque, State, Table, Text, Value};
