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
#![doc = include_str!("overview.md")]

pub mod store;

#[cfg(feature = "simulation")]
pub use library::simulation;
pub use library::{
    Application, At, Builder, Chunks, Consistency, DigestSteps, DiskMachine, Error, ErrorKind,
    Event, Events, Handle, Leader, Level, LogIndex, LogTime, MAX_COMMAND, MemoryMachine, Node,
    Note, ProposeError, Role, StateMachine, SyncJob, TypedSession, Unreadable, Untyped, batteries,
    consensus, disk, events, monitoring, one_chunk, session, testing, untyped,
};
