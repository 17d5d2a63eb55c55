//! Tells a server that its turn has taken too long, since the server reads no clock.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// A flag that another thread can raise. The server then runs nothing more in this turn than it
/// must. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct EndTurnFlag(Arc<AtomicBool>);

impl EndTurnFlag {
    /// Asks the server to end the current turn.
    pub fn raise(&self) {
        self.0.store(true, Relaxed);
    }

    pub(crate) fn lower(&self) {
        self.0.store(false, Relaxed);
    }

    pub(crate) fn is_raised(&self) -> bool {
        self.0.load(Relaxed)
    }
}
