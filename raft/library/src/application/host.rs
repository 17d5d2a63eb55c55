//! Where a typed machine runs.

use messages::Level;
use tokio::runtime::{EnterGuard, Handle};

#[derive(Clone)]
pub struct Host {
    /// The level by whose rules the machine's values are encoded.
    pub level: Level,
    runtime: Option<Handle>,
}

impl Host {
    /// A node of the builder, whose factory is called in the runtime of its lifecycle.
    pub fn node() -> Host {
        Host { level: Level::FIRST, runtime: Handle::try_current().ok() }
    }

    /// The simulator. Many seeds begin at old levels, which do not concern an application's test.
    #[cfg(any(test, feature = "simulation"))]
    pub fn simulator() -> Host {
        Host { level: Level::NEWEST, runtime: None }
    }

    pub fn raise_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// Makes a runtime the current one that runs while the machine blocks. That of the node's own
    /// thread does not, so waiting for its timers or sockets would never end.
    pub fn enter(&self) -> Option<EnterGuard<'_>> {
        self.runtime.as_ref().map(Handle::enter)
    }
}
