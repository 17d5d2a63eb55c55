//! The state of a cluster that was read from a backup, an archive or a data directory.

use std::time::{Duration, UNIX_EPOCH};

use states::WallTime;

use crate::formats::content::Content;
use crate::formats::timeline::Cursor;

/// A verified backup, or the replayed log of an archive or a stopped node.
pub struct State {
    /// The data.
    pub content: Content,
    /// Its name for people.
    pub name: String,
    /// The time at which the cluster had it.
    pub moment: WallTime,
    /// Lines for people about how it was chosen.
    pub notes: Vec<String>,
}

impl State {
    /// The moment is that of the last entry.
    pub fn new(content: Content, name: String, notes: Vec<String>) -> State {
        State { moment: Cursor::after(&content.meta).wall(), content, name, notes }
    }
}

/// Returns the time since the UNIX epoch.
pub fn now() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}
