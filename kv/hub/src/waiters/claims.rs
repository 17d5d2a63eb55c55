//! Wakes a blocked `XREADGROUP CLAIM` when a pending entry has been idle long enough. No change of
//! the stream signals that.

use states::Time;
use store::blocking_queries::ProbeResult;
use store::events::{WaitCondition, WaitQueueKey};

use super::Waiters;

impl Waiters {
    /// Schedules the line's next probe for when an entry becomes claimable, according to this
    /// probe.
    pub(super) fn note_claimable(&mut self, line: &WaitQueueKey, sight: ProbeResult, now: Time) {
        if !matches!(line.1, WaitCondition::Claim(..)) || !self.lines.contains_key(line) {
            return;
        }
        let span = sight.claimable_in().and_then(|span| u64::try_from(span.as_micros()).ok());
        match span.and_then(|micros| now.0.checked_add(micros)) {
            Some(due) => self.claimable_at.insert(line.clone(), Time(due)),
            None => self.claimable_at.remove(line),
        };
    }

    /// Requests a probe of the lines in which an entry has become claimable.
    pub(super) fn mark_claimable_stale(&mut self, now: Time) {
        let due = self.claimable_at.extract_if(.., |_, due| *due <= now);
        self.stale_lines.extend(due.map(|(line, _)| line));
    }
}
