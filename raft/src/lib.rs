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

pub mod store;

#[cfg(feature = "simulation")]
pub use library::simulation;
pub use library::{
    Application, At, Builder, Consistency, DiskMachine, Error, Handle, MemoryMachine, Node,
    ProposeError, batteries, consensus, disk, events, monitoring, node, session, testing, untyped,
};

// These were released at the root. Globs keep them there without listing each on the first page.
#[doc(no_inline)]
pub use self::{consensus::*, disk::*, events::*, monitoring::*, node::*, session::*, untyped::*};
