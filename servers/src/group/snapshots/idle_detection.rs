//! Detects when the log hardly grows, so that a snapshot would disturb few clients.

use states::{Micros, Time};

/// How long the log must have hardly grown to count as idle.
const IDLE_PERIOD: Micros = Micros(1_000_000);
/// The log is idle while it grows by at most `storage.snapshot` divided by this per `IDLE_PERIOD`.
const IDLE_GROWTH_DIVISOR: u64 = 64;

/// Detects idle periods. Holds the start of the current period, and the log's growth since the last
/// snapshot at that time.
#[derive(Default)]
pub(super) struct IdleDetector {
    since: Time,
    logged: u64,
}

impl IdleDetector {
    /// Records how many bytes were logged since the last snapshot. Returns whether an idle period
    /// has just ended.
    pub fn update(&mut self, now: Time, logged: u64, growth: u64) -> bool {
        let is_idle = logged.abs_diff(self.logged) <= growth / IDLE_GROWTH_DIVISOR;
        let is_over = now >= self.since + IDLE_PERIOD;
        if is_over || !is_idle {
            *self = IdleDetector { since: now, logged };
        }
        is_idle && is_over
    }
}
