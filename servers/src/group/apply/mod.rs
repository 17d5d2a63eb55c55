//! Applies committed entries to the state machine.
//!
//! In reading order:
//! - [`applier`]: applies entries, and returns outcomes to the requests that wait for them;
//! - [`sessions`]: commands that take effect exactly once;
//! - `replay`: entries that a restart has left on disk;
//! - [`turn_deadline`]: ends a turn that takes too long;
//! - [`disk_machine`]: state machines that keep their state in files.

pub mod applier;
pub mod disk_machine;
pub(super) mod replay;
pub mod sessions;
pub mod turn_deadline;
