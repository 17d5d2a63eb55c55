//! Replicates a state machine of your own by Raft. Log, network and operations are included.
//!
//! ```
//! # extern crate library as raft;
//! use raft::{Application, At, Consistency, MemoryMachine, Node};
//!
//! #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! struct Counter(u64);
//!
//! impl Application for Counter {
//!     type Command = u64;
//!     type Reply = u64;
//!     type Query = ();
//!     type Answer = u64;
//! }
//!
//! impl MemoryMachine for Counter {
//!     fn apply(&mut self, _: At, amount: u64) -> u64 {
//!         self.0 = self.0.saturating_add(amount);
//!         self.0
//!     }
//!     fn query(&self, (): ()) -> u64 {
//!         self.0
//!     }
//! }
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let builder = || Node::builder("counter", Counter::default);
//!     let cluster = raft::testing::typed_cluster(3, builder).await?;
//!     cluster.nodes[0].propose(5).await?;
//!     assert_eq!(cluster.nodes[2].query((), Consistency::Linearizable).await?, 5);
//!     Ok(())
//! }
//! ```
//!
//! That runs three nodes in one process. In production, each process starts one, with the
//! [`address`](Builder::address), [`members`](Builder::members) and [`data`](Builder::data) of its
//! [`Builder`]. The examples assume `cargo add raft-library --rename raft`.
//!
//! - [`MemoryMachine`], [`DiskMachine`] and [`StateMachine`]: the three kinds of machine;
//! - [`Builder`]: a node's settings; [`Handle`]: what a running node offers;
//! - [`batteries`]: a counter, map, set, list, queue and lock, without a machine of your own;
//! - [`testing`]: real clusters in one process;
//! - `simulation`: your machine in clusters with crashes and lost messages, from seeds.
//!
//! | Cargo feature | provides |
//! |---|---|
//! | `tls` | a shared secret or certificates between nodes; needs a C compiler |
//! | `http` | metrics and probes over HTTP |
//! | `config` | settings from files and environment variables |
//! | `zeromq` | the ZeroMQ protocol between nodes, and `Node::start` |
//! | `simulation` | the simulator |

mod application;
pub mod batteries;
mod builder;
mod handle;
pub mod node;
mod route;
pub mod session;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod testing;

pub use application::{Application, DiskMachine, MemoryMachine, Untyped};
pub use builder::Builder;
pub use handle::{Barrier, Event, Events, Handle, Leader, Member, TypedSession};
pub use messages::{Level, LogIndex, LogPosition, LogTime, NodeId, Term};
pub use node::{Applied, Config, Consistency, Node, ProposeError, StartError};
pub use runtime::{Error, ErrorKind};
pub use servers::group::admin::levels::NotRaised;
pub use servers::group::api::{
    Filled, NoSnapshot, PeerStatus, Snapshot, Status, Trouble, Usage, WrongClock,
};
pub use servers::group::status::Leadership;
pub use servers::machine::disk::{Note, SyncJob};
pub use servers::machine::{
    Applied as At, Chunks, DigestSteps, StateMachine, Unreadable, one_chunk,
};
#[allow(deprecated, reason = "old names go on working")]
pub use servers::machine::{Pieces, one_piece};
pub use servers::storage::WalError;
pub use session::{Outcome, Session};
pub use states::Role;
