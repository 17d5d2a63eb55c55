//! Wakes a blocked `XREADGROUP CLAIM` when a pending entry has been idle long enough, of which no
//! change of the stream tells.

use states::Time;
use store::blocking_queries::Sight;
use store::events::{Line, Want};

use super::Waiters;

impl Waiters {
    /// Notes when a line needs another look, according to this one.
    pub(super) fn note_claimable(&mut self, line: &Line, sight: Sight, now: Time) {
        if !matches!(line.1, Want::Claim(..)) || !self.lines.contains_key(line) {
            return;
        }
        let span = sight.claimable_in().and_then(|span| u64::try_from(span.as_micros()).ok());
        match span.and_then(|micros| now.0.checked_add(micros)) {
            Some(due) => self.claimable_at.insert(line.clone(), Time(due)),
            None => self.claimable_at.remove(line),
        };
    }

    /// Asks for a look at the lines whose time has come.
    pub(super) fn doubt_claimable(&mut self, now: Time) {
        let due = self.claimable_at.extract_if(.., |_, due| *due <= now);
        self.doubted.extend(due.map(|(line, _)| line));
    }
}
