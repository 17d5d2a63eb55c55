//! The allowed ranges of a node's timing settings. The program and the builder reject values
//! outside them.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The supported heartbeat intervals.
pub const HEARTBEAT: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(10);
/// The supported election timeouts.
pub const ELECTION: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
/// The supported request timeouts.
pub const TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(600);

/// Returns whether one late heartbeat can cause an election.
pub fn are_heartbeats_too_rare(heartbeat: Duration, election: Duration) -> bool {
    election / 2 < heartbeat
}
