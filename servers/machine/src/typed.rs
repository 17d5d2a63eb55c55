//! What a node knows of the library's typed machines beyond the trait on bytes.

use std::thread;

use messages::LogTime;

use crate::StateMachine;

/// Begins a reply that would not be decoded as it was made, below level 12. The rest is the reply as
/// older programs compute it, which sessions must remember. The client gets only this error.
pub const ALTERED: &[u8] =
    b"\xc1the reply would change on its way. Values such as Some(None) need \
    level 12: upgrade all nodes, then call `Handle::raise_level` or run `raft upgrade`";

/// A command that the leader proposes when its time has come.
#[derive(Debug)]
pub struct Timer {
    /// The earliest log time for the command.
    pub due: LogTime,
    /// The command, or why it cannot be proposed.
    pub command: Result<Vec<u8>, String>,
}

/// Returns the stack size of a thread that works on an application's values, in bytes: 32 KiB for each
/// level of nesting that the library accepts. Only the pages that are touched take memory.
pub fn large_stack() -> usize {
    // An explicit size overrides this variable, on which an application may rely.
    let requested = std::env::var("RUST_MIN_STACK").ok().and_then(|size| size.parse().ok());
    requested.unwrap_or(0).max(64 << 20)
}

/// Prepares a thread with a [`large_stack`].
pub fn large_thread(name: &str) -> thread::Builder {
    thread::Builder::new().name(name.to_owned()).stack_size(large_stack())
}

/// Prepares a thread that calls a state machine of this type.
pub fn thread_for<M: StateMachine>(name: &str) -> thread::Builder {
    match M::needs_large_stack() {
        true => large_thread(name),
        false => thread::Builder::new().name(name.to_owned()),
    }
}
