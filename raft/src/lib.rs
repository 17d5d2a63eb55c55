//! Replicates a state machine of your own by Raft, or the key-value [`store`] that comes with it.
//!
//! An application that needs no store should depend on the smaller package `raft-library`, which has
//! the same API otherwise. Use the path of that package in your checkout:
//!
//! ```toml
//! [dependencies]
//! raft = { package = "raft-library", path = "raft/library" } # with the store: { path = "raft" }
//! serde = { version = "1", features = ["derive"] }
//! tokio = { version = "1", features = ["macros", "rt", "signal", "time"] }
//! ```
//!
#![doc = include_str!("../library/src/overview.md")]
//!
//! The deprecated modules are internals of the program.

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
    Application, At, Builder, Consistency, DiskMachine, Error, Handle, MemoryMachine, Node,
    ProposeError, batteries, consensus, disk, events, monitoring, node, session, testing, untyped,
};
#[cfg(feature = "program")]
pub use parts::{
    bench, chaos, client, cluster, config, doors, exit, limits, logging, numbered, outlet, print,
    render, status, units,
};

// These were released at the root. Globs keep them there without listing each on the first page.
#[doc(no_inline)]
pub use self::{consensus::*, disk::*, events::*, monitoring::*, node::*, session::*, untyped::*};
