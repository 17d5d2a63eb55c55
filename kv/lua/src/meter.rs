//! Rust's view of the thread-local meter in `build/meter.h`. The counters are read every time a
//! value is charged for, so Rust accesses them directly instead of calling C.

use std::cell::Cell;
use std::ffi::c_int;

/// The approximate sizes in bytes of a core's private caches and of the shared cache, each with the
/// price in steps of a cache miss.
const CORE_CACHE: (isize, usize) = (4 << 20, 4);
const SHARED_CACHE: (isize, usize) = (16 << 20, 12);

/// Mirrors `raft_Meter` in `build/meter.h`, which documents the fields.
#[derive(Debug)]
#[repr(C)]
struct Counters {
    is_on: Cell<c_int>,
    run: Cell<usize>,
    bytes: Cell<isize>,
    most_bytes: Cell<isize>,
    steps: Cell<usize>,
    is_strict: Cell<c_int>,
    is_in_host: Cell<c_int>,
    reserved: Cell<isize>,
    joined: Cell<usize>,
    miss: Cell<usize>,
    is_direct: Cell<c_int>,
    keeps: Cell<c_int>,
}

unsafe extern "C" {
    safe fn raft_meter_of_thread() -> &'static Counters;
    safe fn raft_meter_reset(is_on: bool, most_bytes: usize);
}

/// Turns the meter on or off, and resets its counters. A Lua state that is created while the meter
/// is on hashes all bytes of its strings. While it is on, arithmetic gives the same results on all
/// processors.
pub fn set_metering(is_on: bool) {
    raft_meter_reset(is_on, 0);
}

/// The memory limit of a script run, and the rules by which the run is metered.
#[derive(Clone, Copy, Debug)]
pub struct RunConfig {
    /// The memory limit in bytes. A string concatenation that would exceed it fails.
    pub max_bytes: usize,
    /// The memory that the run's arguments take, or `None` below level 12. If it is set, other
    /// large allocations also fail at the limit, and more kinds of work are counted.
    pub argument_bytes: Option<usize>,
    /// Whether the rules of level 14 apply, under which Lua calls native functions directly.
    pub is_direct: bool,
    /// Whether later runs may use the tables and upvalues that this run creates. Any changes that
    /// later runs make to them are rolled back.
    pub is_kept: bool,
}

/// Turns the meter on and resets it. Coroutines that are created from now on are metered.
pub fn begin_run(memory: RunConfig) {
    raft_meter_reset(true, memory.max_bytes.clamp(1, isize::MAX as usize));
    let counts = raft_meter_of_thread();
    counts.is_strict.set(memory.argument_bytes.is_some().into());
    counts.bytes.set(memory.argument_bytes.unwrap_or(0) as isize);
    counts.is_direct.set(memory.is_direct.into());
    counts.keeps.set(memory.is_kept.into());
}

/// The meter of this thread. It cannot be sent to another.
#[derive(Clone, Copy, Debug)]
pub struct Meter(&'static Counters);

impl Default for Meter {
    fn default() -> Meter {
        Meter(raft_meter_of_thread())
    }
}

impl Meter {
    /// Returns the memory of the run, garbage included, in bytes.
    #[inline]
    pub fn bytes(self) -> usize {
        (self.0.reserved.get() + self.0.bytes.get().max(0)) as usize
    }

    /// Returns and resets the steps counted since the last call. They exclude the instructions
    /// themselves, which the hook counts.
    #[inline]
    pub fn take_steps(self) -> usize {
        let bytes = self.0.bytes.get();
        if bytes > CORE_CACHE.0 && self.0.is_strict.get() != 0 {
            self.0.miss.set(if bytes > SHARED_CACHE.0 { SHARED_CACHE.1 } else { CORE_CACHE.1 });
        }
        self.0.steps.take()
    }

    /// Runs Rust code that Lua has called. Table growth is never refused during `act`, because the
    /// Lua error would unwind through Rust frames. To compensate, [`bytes`](Meter::bytes) includes
    /// the memory that those tables need for their next growth.
    #[inline]
    pub(crate) fn run_as_host<T>(self, act: impl FnOnce() -> T) -> T {
        self.0.is_in_host.set(1);
        let result = act();
        self.0.is_in_host.set(0);
        self.0.reserved.set(0);
        result
    }
}
