//! Raft as a library and as a program: a replicated state machine of your own, or the key-value
//! store that comes with it.
//!
//! Bring a [`StateMachine`], and get it replicated: here a counter, over three nodes in one process
//! (with [`Node::start`] instead of [`testing::cluster`], each in a process of its own).
//!
//! ```
//! use raft::{Applied, Consistency, Chunks, StateMachine, Unreadable, one_chunk};
//!
//! #[derive(Clone, Default)]
//! struct Counter(u64);
//!
//! impl StateMachine for Counter {
//!     fn apply(&mut self, _at: raft::At, command: &[u8], reply: &mut Vec<u8>) {
//!         self.0 += command.len() as u64;
//!         reply.extend_from_slice(self.0.to_string().as_bytes());
//!     }
//!     fn query(&self, _query: &[u8], reply: &mut Vec<u8>) {
//!         reply.extend_from_slice(self.0.to_string().as_bytes());
//!     }
//!     fn fresh(&self) -> Counter {
//!         Counter::default()
//!     }
//!     fn snapshot(&mut self) -> Box<dyn Chunks> {
//!         one_chunk(self.0.to_string().into_bytes())
//!     }
//!     fn restore(&mut self, chunk: &[u8]) -> Result<(), Unreadable> {
//!         let text = std::str::from_utf8(chunk).map_err(|_| Unreadable("text"))?;
//!         self.0 = text.parse().map_err(|_| Unreadable("a number"))?;
//!         Ok(())
//!     }
//!     fn digest(&self) -> u64 {
//!         self.0
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = raft::testing::cluster(3, Counter::default()).await?;
//! let node = cluster.leader().await;
//! let Applied { reply, .. } = node.propose("abc").await?;
//! assert_eq!(&reply[..], b"3");
//! let other = cluster.nodes.last().expect("three nodes");
//! assert_eq!(&other.query("", Consistency::Linearizable).await?[..], b"3");
//! cluster.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! - [`Node::builder`]: a node for production, with a typed [`MemoryMachine`] or [`DiskMachine`];
//! - [`node`]: a node with a machine of your own; [`session`]: commands that take effect once, and
//!   outcomes that can be asked for; [`testing`]: a cluster in one process;
//! - [`batteries`]: a counter, map, set, list, queue and lock, without a machine of your own;
//! - `simulation`: your machine in clusters that crash, lose and forget, from seeds;
//! - [`store`]: the key-value machine.
//!
//! An application that needs no store should depend on the package `raft-library`, which has the
//! same API otherwise. The deprecated modules are internals of the program.

#![allow(deprecated, reason = "this crate keeps the released names")]

#[macro_use]
mod forward;
#[cfg(feature = "program")]
#[deprecated(
    since = "0.3.0",
    note = "an internal of the program; use the library or a Redis client"
)]
#[allow(missing_docs, reason = "the inner packages have them")]
mod parts;
pub mod store;

#[cfg(feature = "simulation")]
pub use library::simulation;
pub use library::{
    Application, Applied, At, Barrier, Builder, Chunks, Config, Consistency, DigestSteps,
    DiskMachine, Error, ErrorKind, Event, Events, Filled, Handle, Leader, Leadership, Level,
    LogIndex, LogPosition, LogTime, Member, MemoryMachine, NoSnapshot, Node, NodeId, NotRaised,
    Note, Outcome, PeerStatus, Pieces, ProposeError, Role, Session, Snapshot, StartError,
    StateMachine, Status, SyncJob, Term, Trouble, TypedSession, Unreadable, Untyped, Usage,
    WalError, WrongClock, batteries, node, one_chunk, one_piece, session, testing,
};
#[cfg(feature = "program")]
pub use parts::{
    bench, chaos, client, cluster, config, doors, exit, limits, logging, numbered, outlet, print,
    render, status, units,
};
