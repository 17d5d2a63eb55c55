//! Finds out whether a node has stored entries that it needs long to apply, as on a slow host or
//! after an outage. If it led, all writes would wait for that.
//!
//! A leader counts only the entries of earlier terms. Admission bounds the rest, and a load that
//! slows down every node must not move the leadership.

use messages::LogIndex;
use states::{Micros, Time};

use crate::group::view::ClusterView;

/// Time within which a node must apply what it knows to be committed.
const MAX_LAG: Micros = Micros(1_000_000);

#[derive(Debug, Default)]
pub(in crate::group) struct ApplyLag {
    /// The end of the log when this node has last followed.
    followed: LogIndex,
    /// A committed entry that is not applied yet, and since when that is known.
    awaited: Option<(LogIndex, Time)>,
    is_behind: bool,
}

impl ApplyLag {
    pub fn update(&mut self, view: ClusterView, applied: LogIndex) {
        if !view.leads() {
            self.followed = view.replica().log().last().index;
        }
        let due = view.replica().commit_index().min(self.followed);
        let is_late = self.awaited.is_some_and(|(_, since)| view.now > since + MAX_LAG);
        if self.awaited.is_some_and(|(index, _)| applied < index) {
            self.is_behind |= is_late;
        } else {
            self.awaited = (applied < due).then_some((due, view.now));
            self.is_behind = is_late && applied < due;
        }
    }

    pub fn is_behind(&self) -> bool {
        self.is_behind
    }
}
