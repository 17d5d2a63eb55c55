//! Support that a node needs for the library's typed (serde-based) state machines, beyond the
//! byte-level [`StateMachine`] trait: timers, large thread stacks, and a marker for lossy replies.

use std::sync::LazyLock;
use std::{fs, thread};

use messages::LogTime;

use crate::StateMachine;

/// The prefix that marks a reply which would decode to a different value than the state machine
/// returned. This happens only when an entry below feature level 12 is applied again.
///
/// The prefix is followed by the reply as older versions encode it, which is what sessions must
/// cache. Subscribers to events see the prefix, as an error message.
pub const ALTERED: &[u8] = b"\xc1an entry below level 12 cannot keep a reply such as Some(None)";

/// The prefix of a query that runs at the time of the last applied entry, which no restart or new leader
/// can take back. Its answer has the same prefix if it may depend on that time.
pub const AT_ENTRY_TIME: &[u8] = b"\xc1\xfd";

/// A command scheduled by the state machine, which the leader proposes once it is due.
#[derive(Debug)]
pub struct Timer {
    /// The log time (the cluster's replicated clock) at or after which the command is proposed.
    pub due: LogTime,
    /// The encoded command, or the reason why it cannot be proposed.
    pub command: Result<Vec<u8>, String>,
}

/// Returns the stack size, in bytes, for threads that recurse into an application's values, as
/// serde does. It allows 32 KiB for each nesting level that the library accepts, or is
/// `RUST_MIN_STACK` if that is larger. Only the pages that are touched use memory.
///
/// `ulimit -d` and `ulimit -v` count the untouched pages too. A node has several such threads, so
/// under these limits each gets only a small share.
pub fn large_stack() -> usize {
    static SIZE: LazyLock<usize> = LazyLock::new(|| {
        #[allow(clippy::disallowed_methods, reason = "no state depends on the size of a stack")]
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        let limit_in = |line: &str| {
            let rest =
                line.strip_prefix("Max data size").or(line.strip_prefix("Max address space"));
            rest?.split_whitespace().next()?.parse().ok()
        };
        let lowest = limits.lines().filter_map(limit_in).min().unwrap_or(usize::MAX);
        (lowest / 64).clamp(2 << 20, 64 << 20)
    });
    // An explicit size overrides this variable, on which an application may rely.
    let requested = std::env::var("RUST_MIN_STACK").ok().and_then(|size| size.parse().ok());
    requested.unwrap_or(0).max(*SIZE)
}

/// Returns a builder for a thread with the given name and a stack of [`large_stack`] bytes.
pub fn large_thread(name: &str) -> thread::Builder {
    thread::Builder::new().name(name.to_owned()).stack_size(large_stack())
}

/// Returns a builder for a named thread that will call a state machine of type `M`. The thread gets
/// a [`large_stack`] if `M` needs one.
pub fn thread_for<M: StateMachine>(name: &str) -> thread::Builder {
    match M::needs_large_stack() {
        true => large_thread(name),
        false => thread::Builder::new().name(name.to_owned()),
    }
}
