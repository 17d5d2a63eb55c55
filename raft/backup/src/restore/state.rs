//! The state of a cluster that was read from a backup, an archive or a data directory.

use std::time::{Duration, UNIX_EPOCH};

use states::WallTime;

use crate::formats::content::Content;
use crate::formats::timeline::Cursor;

/// A verified backup, or the replayed log of an archive or a stopped node.
pub struct State {
    /// The data.
    pub content: Content,
    /// The source's display name.
    pub name: String,
    /// The time at which the cluster had this state.
    pub moment: WallTime,
    /// Notes for the user about how the state was chosen.
    pub notes: Vec<String>,
}

impl State {
    /// Creates a state whose `moment` is the time of its last entry.
    pub fn new(content: Content, name: String, notes: Vec<String>) -> State {
        State { moment: Cursor::after(&content.meta).wall(), content, name, notes }
    }
}

/// Returns the time since the UNIX epoch.
pub fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
