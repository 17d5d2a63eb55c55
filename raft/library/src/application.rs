//! Typed state machines, and their adapters to the traits on bytes that a node runs.

#[macro_use]
mod macros;

pub(crate) mod codec;
pub(crate) mod digest;
pub(crate) mod disk;
mod exact;
mod fields;
mod host;
mod memory;
pub(crate) mod nesting;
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
/// # Values
///
/// Use any serde types. A value arrives as it was serialized, or the call fails with
/// [`ProposeError::Invalid`](crate::ProposeError::Invalid): each one is decoded and compared before it
/// is sent. Commands and queries may have 4 MiB. Values may be nested 2,048 levels deep, of which
/// about 1,000 may be structs, tuples and collections.
///
/// Values are stored with the names of fields and variants. So these may be reordered, but not
/// renamed or removed.
///
/// # Rolling upgrades
///
/// To upgrade, restart the nodes with the new program one at a time: call
/// [`shutdown`](crate::Handle::shutdown), start the new program with the same settings, and wait for
/// [`ready`](crate::Handle::ready). Old and new nodes apply the same log meanwhile, and new nodes read
/// what old ones have stored.
///
/// | change | what it needs |
/// |---|---|
/// | a new query, or a new field in a query or an answer | nothing: each node answers its own queries |
/// | a new field in the state | `#[serde(default)]`; only commands of a new version may change it |
/// | a new command | a higher [`VERSION`](Self::VERSION), and [`version_of`](Self::version_of) |
/// | a new field in a command | the same, and `#[serde(default)]` |
/// | another effect or reply for an existing command | a new command instead, since the log is applied again after a restart |
///
/// This is version 2 of an application, which adds `tag` to a command and `tags` to the state:
///
/// ```
/// # extern crate library as raft;
/// # use serde::{Deserialize, Serialize};
/// #[derive(Clone, Default, Serialize, Deserialize)]
/// struct Notes {
///     texts: Vec<String>,
///     #[serde(default)]
///     tags: Vec<String>,
/// }
///
/// #[derive(Serialize, Deserialize)]
/// struct Add {
///     text: String,
///     #[serde(default)]
///     tag: Option<String>,
/// }
///
/// impl raft::Application for Notes {
///     type Command = Add;
///     type Reply = ();
///     type Query = ();
///     type Answer = Vec<String>;
///
///     const VERSION: u32 = 2;
///
///     fn version_of(command: &Add) -> u32 {
///         if command.tag.is_some() { 2 } else { 1 }
///     }
/// }
/// ```
///
/// Commands with a tag fail with [`NotApplied`](crate::ProposeError::NotApplied) until all members run
/// version 2, including learners and standbys. Then the cluster moves to it by itself, as
/// [`Handle::version`](crate::Handle::version) shows. Until then you can go back; afterwards an older
/// program stops with [`ErrorKind::Outdated`](crate::ErrorKind::Outdated).
///
/// While only some nodes have a new field of the state, they log the warning that their data differs.
/// It ends with the upgrade, and no node needs repair.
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

/// # Starting a node
impl Node {
    /// Prepares a node whose state is in memory. This is the usual way to start one: set at least
    /// its [`address`](Builder::address) and [`data`](Builder::data), and call
    /// [`start`](Builder::start).
    ///
    /// `factory` returns the state before the first command, the same on all nodes. Data directories
    /// and backups record the `application`'s name, so that no other one opens them.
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
