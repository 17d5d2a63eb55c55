//! Typed state machines, and the adapters that wrap them in the byte-level traits that a node runs.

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
use crate::{Builder, StateMachine};

/// Defines the command, reply, query and answer types of a state machine, and its version.
/// Implement it together with [`MemoryMachine`] or [`DiskMachine`].
///
/// # Values
///
/// Any serde types can be used. Each value is decoded and compared with the original before it is
/// sent, so it either arrives unchanged or the call fails with
/// [`ProposeError::Invalid`](crate::ProposeError::Invalid). An encoded command or query may be up
/// to 4 MiB. Values may be nested 2,048 levels deep, of which about 1,000 may be structs, tuples
/// and collections.
///
/// Values are stored with their field and variant names, so fields and variants may be reordered,
/// but not renamed or removed.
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
/// | a new field in the state | `#[serde(default)]`, with the same default as in a new state; only commands of a new version may change it |
/// | a new command | a higher [`VERSION`](Self::VERSION), and [`version_of`](Self::version_of) |
/// | a new named field in a command | the same, and `#[serde(default, skip_serializing_if = "Option::is_none")]`, so that old nodes never see it |
/// | a new field in a tuple | a new command instead |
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
/// #[serde(deny_unknown_fields)]
/// struct Add {
///     text: String,
///     #[serde(default, skip_serializing_if = "Option::is_none")]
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
/// Commands with a tag fail with [`NotApplied`](crate::ProposeError::NotApplied) until all members
/// run version 2, including learners and standbys. The cluster then switches to version 2
/// automatically, as [`Handle::version`](crate::Handle::version) shows. You can roll back until
/// that point; afterwards an older program stops with
/// [`ErrorKind::Outdated`](crate::ErrorKind::Outdated).
///
/// While only some nodes have a new field in their state, the nodes log a warning that their data
/// differs. The warning clears when the upgrade is complete, and no node needs repair.
pub trait Application: Send + Sized + 'static {
    /// A request to change the state. Commands are replicated through the log, and applied on every
    /// node.
    type Command: Serialize + DeserializeOwned + Send;
    /// The result of a command. It must be the same on all nodes.
    type Reply: Serialize + DeserializeOwned + Send;
    /// A read-only request. Queries are not written to the log.
    type Query: Serialize + DeserializeOwned + Send;
    /// The result of a query.
    type Answer: Serialize + DeserializeOwned + Send;

    /// The version of the application, for rolling upgrades, starting at 1. The cluster switches to
    /// a version as soon as all its members run it. From then on, programs with a lower version
    /// refuse to run in the cluster.
    const VERSION: u32 = 1;

    /// Whether equal states have equal digests (checksums of the state) in all builds and versions
    /// of the application.
    ///
    /// If `true`, a node whose digest differs from the majority's stops serving, and replaces its
    /// data with a copy from the cluster. If `false`, a mismatch only raises a warning. The default
    /// [digest](MemoryMachine::digest) changes whenever the state gains a field, so implement your
    /// own before you enable this.
    const STABLE_DIGEST: bool = false;

    /// Returns the lowest application [`VERSION`](Self::VERSION) that fully understands the given
    /// command. Proposing the command fails until the cluster has reached that version.
    fn version_of(_: &Self::Command) -> u32 {
        1
    }
}

/// Marker type that serves as the [`Application`] of a byte-level [`StateMachine`]. Commands,
/// replies, queries and answers are raw bytes, and are passed through without encoding.
#[derive(Debug)]
#[non_exhaustive]
pub enum Untyped {}

impl Application for Untyped {
    type Command = Bytes;
    type Reply = Bytes;
    type Query = Bytes;
    type Answer = Bytes;
}

/// The library's entry point: [`Node::builder`] configures and starts a node, which you then use
/// through its [`Handle`](crate::Handle). There are no values of this type.
#[derive(Debug)]
#[non_exhaustive]
pub struct Node;

impl Node {
    /// Returns a builder for a node whose state machine is kept in memory. This is the usual way to
    /// start a node: set at least its [`address`](Builder::address) and [`data`](Builder::data)
    /// directory, and call [`start`](Builder::start).
    ///
    /// `factory` must return the initial state, which must be the same on all nodes. `application`
    /// is a name that is recorded in data directories and backups, so that a different application
    /// cannot open them.
    pub fn builder<M: MemoryMachine>(
        application: &str,
        mut factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<M> {
        Builder::new(application, move || InMemory::new(factory(), Host::node()))
    }

    /// Like [`Node::builder`], but for a [`DiskMachine`], which keeps its state in files inside the
    /// node's data directory.
    pub fn builder_on_disk<M: DiskMachine>(application: &str) -> Builder<M> {
        Node::builder_on_disk_with(application, M::open, M::import)
    }

    /// Like [`Node::builder_on_disk`], but for a state machine that needs settings to be opened,
    /// such as a cache size or a key. The node calls `open` and `import` instead of
    /// [`DiskMachine::open`] and [`DiskMachine::import`].
    pub fn builder_on_disk_with<M: DiskMachine>(
        application: &str,
        open: impl Fn(&Path) -> io::Result<M> + Send + Sync + 'static,
        import: impl Fn(&Path, &mut dyn Read) -> io::Result<()> + Send + Sync + 'static,
    ) -> Builder<M> {
        Builder::new(application, disk::factory(open, import, Host::node))
    }

    /// Like [`Node::builder`], but for a [`StateMachine`] that works on raw bytes, and implements
    /// its own encoding and snapshots.
    pub fn builder_of_bytes<M: StateMachine + 'static>(
        application: &str,
        factory: impl FnMut() -> M + Send + 'static,
    ) -> Builder<Untyped> {
        Builder::new(application, factory)
    }
}
