//! Notices when the log hardly grows, so that a snapshot would disturb few.

use states::{Micros, Time};

/// Time for which the log must hardly have grown.
const CALM: Micros = Micros(1_000_000);
/// The log hardly grows while it gains less than this part of `storage.snapshot` in that time.
const TRICKLE: u64 = 64;

/// The size of the log since the last snapshot, at the beginning of the present period.
#[derive(Default)]
pub(super) struct Lull {
    since: Time,
    logged: u64,
}

impl Lull {
    /// Notes how many bytes were logged since the last snapshot. Returns whether a period has just
    /// ended in which they hardly grew.
    pub fn note(&mut self, now: Time, logged: u64, growth: u64) -> bool {
        let is_calm = logged.abs_diff(self.logged) <= growth / TRICKLE;
        let is_over = now >= self.since + CALM;
        if is_over || !is_calm {
            *self = Lull { since: now, logged };
        }
        is_calm && is_over
    }
}
