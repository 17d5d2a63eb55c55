//! Rate limiting for the requests that confirm linearizable reads. On a leader, a confirmation is a
//! round of heartbeats. On a follower, it is a ReadIndex request to the leader.

use crate::{Micros, Time};

/// How many read confirmations may be in flight before rate limiting applies. With two, a read need
/// not wait for a confirmation that was sent before the read arrived. With more, nodes with a short
/// round trip would exchange many messages that each serve few reads.
const UNTHROTTLED_IN_FLIGHT: usize = 2;
/// The minimum time between two read confirmations once `UNTHROTTLED_IN_FLIGHT` are in flight, in microseconds.
const MIN_INTERVAL_MICROS: u64 = 2_000;
/// How many read confirmations are started per round trip on a high-latency link. A read then waits
/// at most 1/16 of a round trip for its confirmation to start.
const CONFIRMATIONS_PER_ROUND_TRIP: u64 = 16;
/// The maximum number of read confirmations in flight.
const MAX_IN_FLIGHT: usize = 64;

/// Returns the earliest time at which the next read confirmation (a heartbeat round or ReadIndex
/// request) may start. `start_times` lists those in flight, oldest first. Returns
/// `None` if the limit is reached, so that one of them must complete first.
pub fn next_confirmation_at(
    mut start_times: impl DoubleEndedIterator<Item = Time> + ExactSizeIterator,
) -> Option<Time> {
    match start_times.len() {
        ..UNTHROTTLED_IN_FLIGHT => Some(Time(0)),
        UNTHROTTLED_IN_FLIGHT..MAX_IN_FLIGHT => {
            let (oldest, newest) = start_times.next().zip(start_times.next_back())?;
            Some(
                newest
                    + Micros(
                        MIN_INTERVAL_MICROS.max((newest - oldest).0 / CONFIRMATIONS_PER_ROUND_TRIP),
                    ),
            )
        }
        MAX_IN_FLIGHT.. => None,
    }
}
