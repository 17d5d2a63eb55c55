//! The queue of connection changes that have not been reported yet. Must never report a loss before
//! all frames that arrived before it were taken, nor keep more than two changes for a peer, however
//! long nobody asks.

use std::collections::VecDeque;

use super::Change;

/// Changes in the order in which they happened.
#[derive(Default)]
pub(super) struct Changes {
    waiting: VecDeque<Change>,
    /// Number of the oldest changes that may be reported: no frame waits that arrived before them.
    reportable: usize,
    /// Whether a change was added since the last `take_changed`.
    is_news: bool,
}

impl Changes {
    /// Adds a change. A loss replaces all earlier changes of the same peer.
    pub fn report(&mut self, change: Change) {
        if let Change::Lost(peer) = change {
            let outdated = [Change::Lost(peer), Change::Found(peer)];
            let reportable = self.waiting.iter().take(self.reportable);
            self.reportable = reportable.filter(|older| !outdated.contains(older)).count();
            self.waiting.retain(|older| !outdated.contains(older));
        }
        self.waiting.push_back(change);
        self.is_news = true;
    }

    /// Allows all present changes to be reported, because no frame waits that arrived before them.
    pub fn mark_reportable(&mut self) {
        self.reportable = self.waiting.len();
    }

    /// Returns the next change that may be reported.
    pub fn next(&mut self) -> Option<Change> {
        self.reportable = self.reportable.checked_sub(1)?;
        self.waiting.pop_front()
    }

    /// Returns whether a change was added since the last call.
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.is_news)
    }
}
