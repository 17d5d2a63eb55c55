//! What a node tells an application's code, and learns of it, beyond the arguments of a call.

use std::cell::{Cell, RefCell};

use messages::field_hashes::FieldHashes;
use serde::Serialize;

use super::field_hashes;

thread_local! {
    static VERSION: Cell<Option<u32>> = const { Cell::new(None) };
    static IGNORES_TIME: Cell<bool> = const { Cell::new(false) };
    /// While a node asks for a digest: the hashes from which the default implementation has made it.
    static HASHES: RefCell<Option<FieldHashes>> = const { RefCell::new(None) };
}

/// Runs a cleanup even if the application's code panics.
struct OnExit(fn());

impl Drop for OnExit {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// Calls the application's code with this version in force.
pub fn with_version<R>(version: u32, call: impl FnOnce() -> R) -> R {
    let _reset = OnExit(|| VERSION.set(None));
    VERSION.set(Some(version));
    call()
}

/// Returns the version in force, if a node has called the present code.
pub fn version() -> Option<u32> {
    VERSION.get()
}

/// Runs a query, and returns whether its answer may depend on the time.
pub fn with_time<R>(query: impl FnOnce() -> R) -> (R, bool) {
    IGNORES_TIME.set(false);
    (query(), !IGNORES_TIME.get())
}

/// Says that the present query is not given the time.
pub fn ignore_time() {
    IGNORES_TIME.set(true);
}

/// Calls a machine's `digest`. Returns a hash for each field if that is the default implementation.
/// An application may have its own because parts of its state do not count, so that one must be obeyed.
pub fn hashes_of(digest: impl FnOnce() -> u64, is_stable: bool) -> FieldHashes {
    let _reset = OnExit(|| HASHES.set(None));
    HASHES.set(Some(FieldHashes::default()));
    let digest = digest();
    let hashes =
        HASHES.take().filter(|hashes| !hashes.fields.is_empty() && hashes.total() == digest);
    hashes.unwrap_or_else(|| FieldHashes::of_digest(digest, is_stable))
}

/// Returns the default digest of a state if [`hashes_of`] asks for it.
pub fn hash_if_asked(state: &impl Serialize) -> Option<u64> {
    HASHES.take()?;
    let hashes = field_hashes::of_state(state);
    let total = hashes.total();
    HASHES.set(Some(hashes));
    Some(total)
}
