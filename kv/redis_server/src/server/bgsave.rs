//! A node's snapshots, as `BGSAVE` and `LASTSAVE` see them.

use std::cell::Cell;

use tokio::sync::Notify;

/// The snapshot that a client has asked for, and the last one.
#[derive(Default)]
pub struct Saves {
    pub wanted: Notify,
    pub is_running: Cell<bool>,
    pub has_failed: Cell<bool>,
    /// When the last snapshot was in place, or else the node started, in seconds since 1970.
    pub last: Cell<i64>,
}
