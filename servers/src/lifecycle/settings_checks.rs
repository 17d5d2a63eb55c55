//! The limits of a node's times. The program and the builder refuse times outside them.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The supported intervals of heartbeats.
pub const HEARTBEAT: RangeInclusive<Duration> = Duration::from_millis(1)..=Duration::from_secs(10);
/// The supported election timeouts.
pub const ELECTION: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
/// The supported timeouts of requests.
pub const TIMEOUT: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(600);

/// Returns whether one late heartbeat can cause an election.
pub fn are_heartbeats_too_rare(heartbeat: Duration, election: Duration) -> bool {
    election / 2 < heartbeat
}
