//! Replicates your own state machine with Raft. The log, networking, snapshots and operational
//! tooling are included.
//!
//! Depend on it under the name `raft`, with the path of this package in your checkout:
//!
//! ```toml
//! [dependencies]
//! raft = { package = "raft-library", path = "raft/library" }
//! serde = { version = "1", features = ["derive"] }
//! tokio = { version = "1", features = ["macros", "rt", "signal", "time"] }
//! ```
//!
#![doc = include_str!("overview.md")]

mod application;
pub mod batteries;
mod blocking;
mod builder;
mod deploy_check;
mod handle;
mod request;
mod route;
pub mod session;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod testing;

pub use application::{Application, DiskMachine, MemoryMachine, Node};
pub use builder::Builder;
pub use handle::Handle;
pub use request::{Consistency, MAX_COMMAND, ProposeError};
pub use runtime::Error;
pub use servers::machine::{Applied as At, Upgrade};

pub use self::consensus::{Level, LogIndex, LogTime};
pub use self::disk::{Note, SyncJob};
pub use self::events::{Event, Events, Leader};
pub use self::monitoring::{ErrorKind, Role};
pub use self::session::TypedSession;
pub use self::untyped::{Chunks, DigestSteps, StateMachine, Unreadable, Untyped, one_chunk};

/// Log positions, terms, log time and node ids.
pub mod consensus {
    pub use messages::{Level, LogIndex, LogPosition, LogTime, NodeId, Term};
}

/// Supporting types for implementing and reading a [`DiskMachine`].
pub mod disk {
    pub use servers::machine::disk::{Note, SyncJob};

    pub use crate::handle::Barrier;
}

/// Reacting to applied commands ([`Handle::events`]) and to leadership ([`Handle::while_leading`]).
pub mod events {
    pub use crate::handle::{Event, Events, Leader};
}

/// Types for monitoring a node: its [status](Handle::status), the cluster's
/// [members](Handle::members), and why it has [stopped](Handle::ended).
pub mod monitoring {
    pub use runtime::ErrorKind;
    pub use servers::group::api::{
        Filled, PeerStatus, PendingUpgrade, Snapshot, Status, Trouble, UpgradeBlocker, Usage,
        WrongClock,
    };
    pub use servers::group::status::Leadership;
    pub use states::Role;

    pub use crate::handle::Member;
}

/// State machines that work on raw bytes, and implement their own encoding and snapshots.
///
/// Implement [`StateMachine`], and start it with [`Node::builder_of_bytes`].
pub mod untyped {
    pub use messages::digests;
    pub use servers::machine::{Chunks, DigestSteps, StateMachine, Unreadable, hooks, one_chunk};

    pub use crate::application::Untyped;
}
