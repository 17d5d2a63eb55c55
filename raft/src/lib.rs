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
//! - [`node`]: a node with a machine of your own; [`session`]: commands that take effect once, and
//!   outcomes that can be asked for; [`testing`]: a cluster in one process;
//! - [`batteries`]: a counter, map, set, list, queue and lock, without a machine of your own;
//! - `simulation`: your machine in clusters that crash, lose and forget, from seeds;
//! - [`store`]: the key-value machine.
//!
//! This crate names what others hold, so that it can be used without knowing where things are:
//! `library`, `store`, and with the feature `program` all that the program is made of.

pub use library::*;
pub use store;

#[cfg(feature = "program")]
mod parts;
#[cfg(feature = "program")]
pub use parts::*;
