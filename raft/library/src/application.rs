//! Typed state machines, and their adapters to the traits on bytes that a node runs.

#[macro_use]
mod macros;

pub(crate) mod codec;
mod digest;
pub(crate) mod disk;
mod exact;
mod host;
mod memory;
mod sample;
mod snapshot;
#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::disk::DiskMachine;
pub(crate) use self::host::Host;
pub(crate) use self::memory::InMemory;
pub use self::memory::MemoryMachine;
use crate::{Builder, Node, StateMachine};

/// The messages of a state machine. Implement it together with [`MemoryMachine`] or
/// [`DiskMachine`].
///
/// Values are stored with the names of fields and variants. So these may be reordered, but not
/// renamed or removed. A new field needs `#[serde(default)]`.
///
/// A value arrives as it was serialized, or the call fails: each one is decoded and compared before
/// it is sent.
pub trait Application: Send + Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send;
    /// The result of a command. It must be the same on all nodes.
    type Reply: Serialize + DeserializeOwned + Send;
    /// A question about the state.
    type Query: Serialize + DeserializeOwned + Send;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned + Send;

    /// The version of this program, from 1. A cluster moves to a version as soon as all its members
    /// run it. From then on, older programs refuse to take part.
    const VERSION: u32 = 1;

    /// Whether equal states have equal digests in all builds and versions. If so, a node that
    /// differs from the majority stops serving and heals. Otherwise it only warns.
    /// The default [digest](MemoryMachine::digest) changes with each new field, so write your own.
    const STABLE_DIGEST: bool = false;

    /// Returns the first version that understands all of a command. The command is refused until
    /// the cluster has reached that version.
    fn version_of(_: &Self::Command) -> u32 {
        1
    }
}

/// The [`Application`] of a [`StateMachine`], which gets and returns bytes as they are.
#[derive(Debug)]
#[non_exhaustive]
pub enum Untyped {}

impl Application for Untyped {
    type Command = Bytes;
    type Reply = Bytes;
    type Query = Bytes;
    type Answer = Bytes;
}

impl Node {
    /// Prepares a node whose state is in memory. `factory` returns the state before the first
    /// command, the same on all nodes. Data directories and backups record the `application`'s
    /// name, so that no other one opens them.
    pub fn builder<M: MemoryMachine>(
        application: &str,
        mut factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<M> {
        Builder::new(application, move || InMemory::new(factory(), Host::node()))
    }

    /// Like [`Node::builder`], for a state on disk, inside the data directory.
    pub fn builder_on_disk<M: DiskMachine>(application: &str) -> Builder<M> {
        Node::builder_on_disk_with(application, M::open, M::import)
    }

    /// Like [`Node::builder_on_disk`], for a machine that needs settings, such as a cache size or a
    /// key. The node calls these functions in place of [`DiskMachine::open`] and
    /// [`DiskMachine::import`].
    pub fn builder_on_disk_with<M: DiskMachine>(
        application: &str,
        open: impl Fn(&Path) -> io::Result<M> + Send + Sync + 'static,
        import: impl Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync + 'static,
    ) -> Builder<M> {
        Builder::new(application, disk::factory(open, import, Host::node))
    }

    /// Like [`Node::builder`], for a machine with an encoding and snapshots of its own.
    pub fn builder_of_bytes<M: StateMachine + 'static>(
        application: &str,
        factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<Untyped> {
        Builder::new(application, factory)
    }
}
