//! What this process uses, as the kernel counts it.

use std::fs;

/// Returns the resident memory in bytes: now, and at its highest.
pub fn memory() -> Option<(u64, u64)> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let bytes = |field| {
        let rest = status.lines().find_map(|line| line.strip_prefix(field))?;
        Some(rest.split_whitespace().next()?.parse::<u64>().ok()? << 10)
    };
    bytes("VmRSS:").zip(bytes("VmHWM:"))
}

/// Returns the processor time in seconds: in the program, and in the kernel.
pub fn processor_time() -> Option<(f64, f64)> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The program's name, in parentheses, may contain spaces.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let mut seconds = || Some(fields.next()?.parse::<f64>().ok()? / ticks);
    seconds().zip(seconds())
}
