//! Typed state machines, and their adapters to the traits on bytes that a node runs.

pub(crate) mod codec;
mod digest;
mod disk;
mod memory;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use servers::group::apply::disk_machine::on_disk;

pub use self::disk::DiskMachine;
pub(crate) use self::disk::Typed;
pub(crate) use self::memory::InMemory;
pub use self::memory::MemoryMachine;
use crate::{Builder, Node, StateMachine};

/// The messages of a state machine. Implement it together with [`MemoryMachine`] or
/// [`DiskMachine`].
///
/// Values are stored as MessagePack, with the names of fields and variants. So these may be
/// reordered, but not renamed or removed. A new field needs `#[serde(default)]`.
pub trait Application: Send + Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned + Send;
    /// The result of a command. Sessions remember it, so it must serialize in the same way on all
    /// nodes: prefer `BTreeMap` to `HashMap` here.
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
        Builder::new(application, move || InMemory::new(factory()))
    }

    /// Like [`Node::builder`], for a state on disk, inside the data directory.
    pub fn builder_on_disk<M: DiskMachine>(application: &str) -> Builder<M> {
        Builder::new(application, on_disk::<Typed<M>>)
    }

    /// Like [`Node::builder`], for a machine with an encoding and snapshots of its own.
    pub fn builder_of_bytes<M: StateMachine + 'static>(
        application: &str,
        factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<Untyped> {
        Builder::new(application, factory)
    }
}
