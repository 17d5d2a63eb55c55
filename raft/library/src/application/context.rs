//! Thread-local context that a node and the application's code exchange outside the arguments and
//! results of a call.

use std::cell::{Cell, RefCell};

use messages::digests::{Digest, StateSummary};
use serde::Serialize;

use super::state_digest;

thread_local! {
    static VERSION: Cell<Option<u32>> = const { Cell::new(None) };
    static IGNORES_TIME: Cell<bool> = const { Cell::new(false) };
    /// `Some` while a node is calling `digest`. Receives the result of the default implementation.
    static DIGEST: RefCell<Option<StateSummary>> = const { RefCell::new(None) };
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

/// Calls a state machine's `digest`. Only the default implementation gives the shape and the fields. A
/// custom digest must be respected, since it may exclude parts of the state on purpose.
pub fn digest_of(digest: impl FnOnce() -> u64, is_stable: bool) -> StateSummary {
    let _reset = OnExit(|| DIGEST.set(None));
    DIGEST.set(Some(StateSummary::default()));
    let checksum = digest();
    let is_default = |it: &StateSummary| !it.digest.is_missing() && it.digest.content == checksum;
    let shape = if is_stable { u64::MAX } else { 0 };
    DIGEST.take().filter(is_default).unwrap_or_else(|| Digest::opaque(shape, checksum).into())
}

/// If called from within [`digest_of`], records the state's digest and returns its content. Otherwise
/// returns `None`.
pub fn digest_if_collecting(state: &impl Serialize) -> Option<u64> {
    DIGEST.take()?;
    let found = state_digest::of(state);
    let content = found.digest.content;
    DIGEST.set(Some(found));
    Some(content)
}
