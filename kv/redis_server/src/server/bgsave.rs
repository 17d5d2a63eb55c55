//! The state of a node's snapshots, as `BGSAVE` and `LASTSAVE` report it.

use std::cell::Cell;

use tokio::sync::Notify;

/// The state of the current `BGSAVE`, and the time of the last snapshot.
#[derive(Default)]
pub struct BgsaveState {
    pub wanted: Notify,
    pub is_running: Cell<bool>,
    pub has_failed: Cell<bool>,
    /// When the last snapshot completed, or else when the node started, in Unix seconds.
    pub last: Cell<i64>,
}
