//! Ready-made replicated data structures, called objects: [`Counter`], [`Map`], [`Set`], [`List`],
//! [`Queue`] and [`Lock`].
//!
//! Start every node with `Node::builder_of_bytes("name", Objects::default)`, create a [`Batteries`]
//! client from its handle, and look up objects by name:
//! `Batteries::new(&node).counter("visits").add(1).await?`.
//!
//! [`Batteries::transact`] changes several keys and queues together.
//!
//! Writes take effect exactly once, even across leader changes, and reads are linearizable. Every
//! call can fail with an [`Error`], which says whether the call had an effect. `docs/batteries.md`
//! has an example of each kind of object.

mod changes;
mod client;
mod counter;
mod error;
mod handle;
mod list;
mod lock;
mod machine;
mod map;
mod queue;
mod set;
#[cfg(test)]
mod tests;
mod transaction;
mod turns;
mod undo;
mod value;
mod watch;
mod wire;

pub use changes::Changes;
pub use client::Batteries;
pub use counter::Counter;
pub use error::Error;
pub use list::List;
pub use lock::{Hold, Lock, Token};
pub use machine::{MAX_SNAPSHOT_LAG, Objects};
pub use map::Map;
pub use queue::Queue;
pub use set::Set;
pub use transaction::{MAX_ATTEMPTS, Transaction};
pub(crate) use undo::UndoTasks;
pub use value::{EncodesAs, Value};
pub use watch::{Change, Watch};
pub use wire::{Kind, MAX_NAME, MAX_VALUE, Receipt};
