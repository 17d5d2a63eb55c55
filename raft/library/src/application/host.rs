//! The context in which a typed state machine is called: the Tokio runtime that its code can use,
//! and the rules by which its commands are applied.

use messages::Level;
use tokio::runtime::Handle;

use super::commands::ApplyRules;
use super::context;

#[derive(Clone)]
pub struct Host {
    pub rules: ApplyRules,
    runtime: Option<Handle>,
    /// Whether this runs in the simulator, whose log records no application version. The program's
    /// own version is then in force.
    is_simulated: bool,
}

impl Host {
    /// Returns the context for a real node. It captures the current runtime, since state machines
    /// are created in the runtime that manages the node's lifecycle.
    pub fn node() -> Host {
        Host::new(Level::FIRST, Handle::try_current().ok())
    }

    /// Returns the context for the simulator. It uses the newest level, because the old levels at
    /// which many seeds begin are irrelevant to an application's test.
    #[cfg(any(test, feature = "simulation"))]
    pub fn simulator() -> Host {
        Host { is_simulated: true, ..Host::new(Level::NEWEST, None) }
    }

    fn new(level: Level, runtime: Option<Handle>) -> Host {
        Host {
            rules: ApplyRules { level, version: u32::MAX, accepts_losses: false },
            runtime,
            is_simulated: false,
        }
    }

    /// Calls into the application with the version in force.
    pub fn with_version<R>(&self, call: impl FnOnce() -> R) -> R {
        context::with_version(self.rules.version, call)
    }

    pub fn set_version(&mut self, version: u32) {
        if !self.is_simulated {
            self.rules.version = version;
        }
    }

    pub fn raise_level(&mut self, level: Level) {
        self.rules.level = self.rules.level.max(level);
    }

    /// Calls into the application within a Tokio runtime that keeps running while the call blocks.
    /// The runtime of the node's main thread would stall, and the node's other threads have no
    /// runtime.
    pub fn call<R>(&self, call: impl FnOnce() -> R) -> R {
        let _entered = self.runtime.as_ref().map(Handle::enter);
        call()
    }

    pub fn hold<T>(&self, value: T) -> Hosted<T> {
        Hosted { value: Some(value), host: self.clone() }
    }
}

/// A value of the application that can only be used and dropped through [`Host::call`].
pub struct Hosted<T> {
    /// `None` only while the value is being consumed or dropped.
    value: Option<T>,
    host: Host,
}

const PRESENT: &str = "the value is present until it is consumed";

impl<T> Hosted<T> {
    pub fn with<R>(&self, call: impl FnOnce(&T) -> R) -> R {
        self.host.call(|| call(self.value.as_ref().expect(PRESENT)))
    }

    pub fn with_mut<R>(&mut self, call: impl FnOnce(&mut T) -> R) -> R {
        self.host.call(|| call(self.value.as_mut().expect(PRESENT)))
    }

    pub fn consume<R>(mut self, call: impl FnOnce(T) -> R) -> R {
        self.host.call(|| call(self.value.take().expect(PRESENT)))
    }
}

impl<T: Clone> Clone for Hosted<T> {
    fn clone(&self) -> Hosted<T> {
        self.host.hold(self.with(T::clone))
    }
}

impl<T> Drop for Hosted<T> {
    fn drop(&mut self) {
        self.host.call(|| self.value = None);
    }
}
