//! Checks log time against true time while a minority of the wall clocks is wrong. Log time and the
//! time of day may lag, which prolongs a TTL, but must never shorten one.

use std::collections::BTreeMap;

use messages::{Entry, LogIndex, LogPosition, Payload};
use states::Log;

use crate::checks::Violation;
use crate::node::EPOCH;

/// Microseconds by which a TTL may end early, since a clock that is off by a second counts as
/// correct, and a reading takes time to arrive.
const TOLERATED: i64 = 2_000_000;

/// For each entry, the least lead of log time over true time at any command up to that entry.
#[derive(Default)]
pub(super) struct LogTimeOffsets(BTreeMap<LogPosition, i64>);

impl LogTimeOffsets {
    /// Checks an entry that a leader has appended to its log at the simulated time `now`.
    pub fn on_appended(&mut self, log: &Log, entry: &Entry, now: u64) -> Result<(), Violation> {
        let position = entry.position;
        let lead = entry.time.0.cast_signed() - (EPOCH + now).cast_signed();
        let index = LogIndex(position.index.0 - 1);
        let before = log.term_at(index).and_then(|term| self.0.get(&LogPosition { term, index }));
        let least = before.copied().unwrap_or(i64::MAX);
        let is_command = matches!(entry.payload, Payload::Batch(_));
        self.0.insert(position, if is_command { least.min(lead) } else { least });
        let early = [
            ("TTLs", lead.saturating_sub(least)),
            ("times of day", lead + log.wall_clock_offset()),
        ];
        match early.into_iter().find(|(_, by)| *by > TOLERATED) {
            Some((what, by)) => Err(format!("time: at {position}, {what} end {by} µs early")),
            None => Ok(()),
        }
    }
}
