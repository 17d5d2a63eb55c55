//! Work that takes too long for the node's thread: snapshots, reading the log, and checks of the
//! data.
//!
//! The [`worker`] performs the server's [`tasks`] on a thread of its own. [`snapshot_pacing`]
//! decides how much it pauses, and `throttle` balances it against the clients. `early_restore` loads
//! a snapshot while it arrives. For backups, [`pinned_snapshots`] keeps a snapshot from being
//! removed, and `diskless_backup` makes one from memory.

pub(crate) mod diskless_backup;
pub(crate) mod early_restore;
pub mod pinned_snapshots;
pub mod snapshot_pacing;
pub mod tasks;
pub(crate) mod throttle;
pub mod worker;
