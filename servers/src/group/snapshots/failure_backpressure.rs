//! The rate limit for commands while the log is at its limit because the state machine's snapshots
//! fail. The log stays on disk meanwhile, and must grow slowly enough for an operator to react.

use messages::Operation;
use states::{Micros, Time};

/// Maximum size of an admitted command, in bytes.
const MAX_COMMAND: usize = 4 << 10;
/// Estimated size of a command's framing in the log, in bytes.
const FRAMING: usize = 64;
const BYTES_PER_SECOND: u64 = 16 << 10;
const SECOND: Micros = Micros(1_000_000);

/// A token bucket whose capacity is one second's worth of bytes.
#[derive(Default)]
pub(super) struct WriteRateLimit {
    /// When the admitted bytes will have been paid for.
    paid_at: Time,
}

impl WriteRateLimit {
    /// Returns whether the batch may be appended, and counts it if so.
    pub fn admit(&mut self, batch: &[Operation], now: Time) -> bool {
        if self.paid_at > now + SECOND || batch.iter().any(|it| it.size() > MAX_COMMAND) {
            return false;
        }
        let bytes: usize = batch.iter().map(|it| it.size() + FRAMING).sum();
        self.paid_at = self.paid_at.max(now) + Micros(bytes as u64 * SECOND.0 / BYTES_PER_SECOND);
        true
    }
}
