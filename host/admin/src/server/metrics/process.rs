//! What this process uses, as the kernel counts it.

use std::cell::RefCell;
use std::sync::OnceLock;

use servers::os::polled_file::{self, PolledFile};

static FALLBACK: OnceLock<Gauges> = OnceLock::new();

/// Measures the process where there is no `/proc`. That takes the program's allocator, which a
/// library must not link.
#[derive(Debug)]
pub struct Gauges {
    /// Returns the present and the peak resident memory, in bytes.
    pub memory: fn() -> (u64, u64),
    /// Returns the user and the system time, in seconds.
    pub processor_time: fn() -> (f64, f64),
}

impl Gauges {
    /// Makes all servers of this process fall back on these.
    pub fn install(self) {
        FALLBACK.get_or_init(|| self);
    }
}

/// Returns the resident memory in bytes: now, and at its highest.
pub fn memory() -> Option<(u64, u64)> {
    // Read even if the fallbacks are forced, since on Linux this one is only an estimate.
    let Some(status) = polled_file::read("/proc/self/status") else {
        return FALLBACK.get().map(|gauges| (gauges.memory)());
    };
    let bytes = |field| {
        let rest = status.lines().find_map(|line| line.strip_prefix(field))?;
        Some(rest.split_whitespace().next()?.parse::<u64>().ok()? << 10)
    };
    bytes("VmRSS:").zip(bytes("VmHWM:"))
}

/// Returns the processor time in seconds: in the program, and in the kernel.
pub fn processor_time() -> Option<(f64, f64)> {
    let Some([user, system]) = statistics([14, 15]) else {
        return FALLBACK.get().map(|gauges| (gauges.processor_time)());
    };
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    Some((user? as f64 / ticks, system? as f64 / ticks))
}

/// Returns the number of page faults that needed the disk. Only Linux tells.
pub(crate) fn major_faults() -> Option<u64> {
    statistics([12])?[0]
}

/// Returns fields of `/proc/self/stat`, by their numbers in proc(5).
fn statistics<const N: usize>(numbers: [usize; N]) -> Option<[Option<u64>; N]> {
    let stat = servers::os::polled_kernel_file("/proc/self/stat")?;
    // The second is the program's name, in parentheses, which may contain spaces.
    let fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some(numbers.map(|number| fields.clone().nth(number - 3)?.parse().ok()))
}

/// Returns how long the calling thread has waited for a processor, in microseconds. Only Linux tells.
pub fn processor_wait() -> Option<u64> {
    thread_local!(static FILE: RefCell<PolledFile> = RefCell::default());
    let read = || FILE.with_borrow_mut(|file| file.read("/proc/thread-self/schedstat"));
    let numbers = servers::os::is_linux().then(read)??;
    Some(numbers.split(' ').nth(1)?.parse::<u64>().ok()? / 1_000)
}
