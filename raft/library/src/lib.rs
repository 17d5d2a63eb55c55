//! The library: replicates a state machine of your own. Users see it through the crate `raft`,
//! which re-exports it and whose documentation shows how to begin.

pub mod batteries;
pub mod node;
pub mod session;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod testing;

pub use messages::{Level, LogIndex, LogPosition, LogTime, NodeId, Term};
pub use node::{Applied, Config, Consistency, Node, ProposeError, StartError};
pub use servers::group::api::{
    Filled, NoSnapshot, PeerStatus, Snapshot, Status, Trouble, Usage, WrongClock,
};
pub use servers::group::levels::NotRaised;
pub use servers::group::status::Leadership;
pub use servers::machine::{
    Applied as At, Chunks, DigestSteps, StateMachine, Unreadable, one_chunk,
};
#[allow(deprecated, reason = "old names go on working")]
pub use servers::machine::{Pieces, one_piece};
pub use servers::storage::WalError;
pub use session::{Outcome, Session};
pub use states::Role;
