//! Committed entries on their way to the state machine.
//!
//! In reading order:
//! - [`applier`]: applies entries, and returns outcomes to the requests that wait for them;
//! - [`sessions`]: commands that take effect exactly once;
//! - `replay`: entries that a restart has left on disk;
//! - [`overtime`]: ends a turn that takes too long;
//! - [`disk_machine`]: state machines that keep their state in files.

pub mod applier;
pub mod disk_machine;
pub mod overtime;
pub(super) mod replay;
pub mod sessions;
