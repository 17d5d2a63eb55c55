//! Lua 5.1 for mlua, with the changes of `build/patches.rs`, and the meter that these add. Each
//! thread has a meter of its own. While it is off, Lua does what it does without the changes.

#[allow(unsafe_code, reason = "drives a coroutine through Lua's C API")]
mod runner;
#[allow(unsafe_code, reason = "reads and writes a stack through Lua's C API")]
mod stack;

pub use runner::{Callee, Request, Runner, attacher};
pub use stack::{Returned, Scalar, Stack};

#[allow(unsafe_code, reason = "these are in build/meter.c, and only use the thread's own numbers")]
unsafe extern "C" {
    safe fn raft_meter_reset(is_on: bool, most_bytes: usize);
    safe fn raft_meter_make_strict(bytes: usize);
    safe fn raft_meter_hash_nans_alike();
    safe fn raft_meter_set_in_host(is_in_host: bool);
    safe fn raft_meter_bytes() -> usize;
    safe fn raft_meter_take_steps() -> usize;
}

/// Turns the meter on or off, and sets its counts to zero. A Lua state that is made while it is on
/// hashes all bytes of its strings; while it is on, numbers are the same on all processors.
pub fn switch(is_on: bool) {
    raft_meter_reset(is_on, 0);
}

/// The memory of a run, in bytes, and the rules by which its work counts.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Joining strings fails if it would take the run beyond this.
    pub most: usize,
    /// From level 12 on, what its arguments take. Other large allocations then fail likewise, and
    /// more work counts.
    pub of_arguments: Option<usize>,
    /// From level 14 on, the place where a table is searched for a NaN does not depend on its bits.
    pub hashes_nans_alike: bool,
}

/// Turns the meter on, and counts from zero what the coroutines do that are made from now on.
pub fn begin_run(memory: Memory) {
    raft_meter_reset(true, memory.most.clamp(1, isize::MAX as usize));
    memory.of_arguments.into_iter().for_each(|bytes| raft_meter_make_strict(bytes));
    if memory.hashes_nans_alike {
        raft_meter_hash_nans_alike();
    }
}

/// Runs code that Lua has called. Its tables never fail to grow, since the error would pass through
/// its frames. So [`bytes`] includes the room for their next growth meanwhile.
pub fn as_host<T>(act: impl FnOnce() -> T) -> T {
    raft_meter_set_in_host(true);
    let result = act();
    raft_meter_set_in_host(false);
    result
}

/// Returns the memory of the run, garbage included, in bytes.
pub fn bytes() -> usize {
    raft_meter_bytes()
}

/// Returns the work besides instructions since the last call, in steps.
pub fn take_steps() -> usize {
    raft_meter_take_steps()
}
