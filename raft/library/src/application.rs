//! Typed state machines, and the adapters that wrap them in the byte-level traits that a node runs.

#[macro_use]
mod macros;

pub(crate) mod codec;
pub(crate) mod commands;
mod context;
pub(crate) mod digest;
pub(crate) mod disk;
mod exact;
mod field_path;
mod host;
mod losses;
mod memory;
pub(crate) mod nesting;
mod snapshot;
mod state_digest;
mod stored_fields;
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
/// Values are stored with their field and variant names, so fields and variants may be reordered.
///
/// # Deploying a new version
///
/// Restart the nodes with the new program one at a time: call [`shutdown`](crate::Handle::shutdown),
/// start the new program with the same settings, and wait for [`ready`](crate::Handle::ready). The
/// cluster raises its *version in force* once all members run a higher [`VERSION`](Self::VERSION).
///
/// | to | raise the version, and |
/// |---|---|
/// | add a field to the state or to a reply | give it `#[serde(default)]` |
/// | add a command, or a field to one | name its version in [`version_of`](Self::version_of) |
/// | change what a command does | branch on [`version_in_force`](Self::version_in_force) |
/// | rename, convert or remove data | move or empty it in [`on_upgrade`](MemoryMachine::on_upgrade) |
///
/// One release later, raise [`OLDEST_VERSION`](Self::OLDEST_VERSION), and delete the old branch, the
/// hook and the emptied field. Give that field `#[serde(default)]` when you add the hook, so that
/// you can go back from the release that deletes it.
///
/// A program that breaks these rules changes no acknowledged data. A node that computes a different
/// result than its leader continues from the leader's state, with the warning `result-differed`. A
/// node whose types cannot hold all of the stored data does not start.
/// [`check_deploy`](crate::testing::check_deploy) finds both problems before you deploy.
///
/// This version 2 refuses the overdrafts that version 1 has allowed:
///
/// ```
/// # extern crate library as raft;
/// # use raft::{Application, At, MemoryMachine};
/// #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
/// struct Account {
///     balance: i64,
/// }
///
/// impl Application for Account {
///     type Command = i64;
///     type Reply = bool;
///     type Query = ();
///     type Answer = i64;
///
///     const VERSION: u32 = 2;
/// }
///
/// impl MemoryMachine for Account {
///     fn apply(&mut self, _: At, amount: i64) -> bool {
///         if Self::version_in_force() >= 2 && self.balance + amount < 0 {
///             return false;
///         }
///         self.balance += amount;
///         true
///     }
///
///     fn query(&self, (): ()) -> i64 {
///         self.balance
///     }
/// }
/// ```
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

    /// The oldest version in force that this program can continue from. Raise it when you delete the
    /// branches and the hook of an older version, so that data of that version is refused.
    const OLDEST_VERSION: u32 = 1;

    /// The fields that this program has deleted although they may hold data, such as `"owner"` or
    /// `"jobs.owner"`. They are dropped from stored states and commands. Any other field may be
    /// deleted only when it is empty.
    const REMOVED_FIELDS: &'static [&'static str] = &[];

    /// Whether equal states have equal digests (checksums of the state) in all builds and versions
    /// of the application.
    ///
    /// If `true`, a [digest](MemoryMachine::digest) of your own is proof of a difference without
    /// a copy of the leader's state, and among three nodes of one version a majority decides which is
    /// wrong, instead of the leader.
    const STABLE_DIGEST: bool = false;

    /// Returns the lowest application [`VERSION`](Self::VERSION) that fully understands the given
    /// command. Proposing the command fails until the cluster has reached that version.
    fn version_of(_: &Self::Command) -> u32 {
        1
    }

    /// Returns the version in force, which is the same on all nodes at each log entry. Call it in a
    /// command, a query or a timer. Elsewhere, as in a unit test, it returns [`VERSION`](Self::VERSION).
    fn version_in_force() -> u32 {
        context::version().map_or(Self::VERSION, |version| version.min(Self::VERSION))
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
