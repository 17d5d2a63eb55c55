//! Limits on the nesting of values. Serde recurses once for each level, and a stack overflow aborts
//! the whole process.
//!
//! A node's threads have stacks large enough for [`MAX_DEPTH`]. The size of a caller's stack is
//! unknown, so only values nested at most [`SHALLOW_DEPTH`] levels deep are processed on it.

use std::{panic, thread};

use servers::machine::typed::large_thread;

/// Maximum depth of a value that is serialized. Each struct, tuple, collection, enum variant with
/// content and `Some` is a level. It does not apply to stored values.
pub const MAX_DEPTH: usize = 2048;

/// The depth at which the decoders give up, as in all releases, so that every release can read what
/// this one writes. MessagePack's decoder counts only structs, tuples and collections.
pub const MAX_DECODED_DEPTH: usize = 1024;

/// A nesting depth that fits on any thread's stack, even in a debug build.
pub const SHALLOW_DEPTH: usize = 64;

/// Runs `work` on a thread whose stack is as large as those of a node's threads, and waits for it.
pub fn on_large_stack<T: Send>(
    work: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    thread::scope(|scope| {
        let thread = large_thread("codec").spawn_scoped(scope, work);
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic))
    })
}
