//! The meter of `build/meter.h`. Rust reads it for each value that it pays for, so it does that in
//! place.

use std::cell::Cell;
use std::ffi::c_int;

/// About what a core's own caches hold, and the shared one, each with the price of a miss.
const NEAR_CACHE: (isize, usize) = (4 << 20, 4);
const FAR_CACHE: (isize, usize) = (16 << 20, 12);

/// `raft_Meter`, whose comments explain the fields.
#[derive(Debug)]
#[repr(C)]
struct Counts {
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
    safe fn raft_meter_of_thread() -> &'static Counts;
    safe fn raft_meter_reset(is_on: bool, most_bytes: usize);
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
    /// Whether the rules of level 14 hold.
    pub is_direct: bool,
    /// Whether later runs may use the tables and upvalues that this one makes. Whatever they change
    /// in these is undone.
    pub is_kept: bool,
}

/// Turns the meter on, and counts from zero what the coroutines do that are made from now on.
pub fn begin_run(memory: Memory) {
    raft_meter_reset(true, memory.most.clamp(1, isize::MAX as usize));
    let counts = raft_meter_of_thread();
    counts.is_strict.set(memory.of_arguments.is_some().into());
    counts.bytes.set(memory.of_arguments.unwrap_or(0) as isize);
    counts.is_direct.set(memory.is_direct.into());
    counts.keeps.set(memory.is_kept.into());
}

/// The meter of this thread. It cannot be sent to another.
#[derive(Clone, Copy, Debug)]
pub struct Meter(&'static Counts);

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

    /// Returns the work besides instructions since the last call, in steps.
    #[inline]
    pub fn take_steps(self) -> usize {
        let bytes = self.0.bytes.get();
        if bytes > NEAR_CACHE.0 && self.0.is_strict.get() != 0 {
            self.0.miss.set(if bytes > FAR_CACHE.0 { FAR_CACHE.1 } else { NEAR_CACHE.1 });
        }
        self.0.steps.take()
    }

    /// Runs code that Lua has called. Its tables never fail to grow, since the error would pass
    /// through its frames. So [`bytes`](Meter::bytes) includes the room for their next growth.
    #[inline]
    pub(crate) fn as_host<T>(self, act: impl FnOnce() -> T) -> T {
        self.0.is_in_host.set(1);
        let result = act();
        self.0.is_in_host.set(0);
        self.0.reserved.set(0);
        result
    }
}
