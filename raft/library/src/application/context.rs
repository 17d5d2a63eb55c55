//! Thread-local context that a node and the application's code exchange outside the arguments and
//! results of a call.

use std::cell::{Cell, RefCell};

use messages::field_hashes::FieldHashes;
use serde::Serialize;

use super::field_hashes;

thread_local! {
    static VERSION: Cell<Option<u32>> = const { Cell::new(None) };
    static IGNORES_TIME: Cell<bool> = const { Cell::new(false) };
    /// `Some` while a node is calling `digest`. Receives the field hashes from which the default
    /// implementation computes the digest.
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

/// Returns the version in force, or `None` if the current code was not called by a node.
pub fn version() -> Option<u32> {
    VERSION.get()
}

/// Runs a query, and returns whether its answer may depend on the time.
pub fn with_time<R>(query: impl FnOnce() -> R) -> (R, bool) {
    IGNORES_TIME.set(false);
    (query(), !IGNORES_TIME.get())
}

/// Records that the current query does not receive the time, so that its answer cannot depend on
/// it.
pub fn ignore_time() {
    IGNORES_TIME.set(true);
}

/// Calls a state machine's `digest`. Returns a hash for each field if it is the default
/// implementation, and otherwise only the digest. A custom digest must be respected, since it may
/// exclude parts of the state on purpose.
pub fn hashes_of(digest: impl FnOnce() -> u64, is_stable: bool) -> FieldHashes {
    let _reset = OnExit(|| HASHES.set(None));
    HASHES.set(Some(FieldHashes::default()));
    let digest = digest();
    let hashes =
        HASHES.take().filter(|hashes| !hashes.fields.is_empty() && hashes.total() == digest);
    hashes.unwrap_or_else(|| FieldHashes::of_digest(digest, is_stable))
}

/// If called from within [`hashes_of`], records the state's field hashes and returns their total as
/// the digest. Otherwise returns `None`.
pub fn digest_if_collecting(state: &impl Serialize) -> Option<u64> {
    HASHES.take()?;
    let hashes = field_hashes::of_state(state);
    let total = hashes.total();
    HASHES.set(Some(hashes));
    Some(total)
}
