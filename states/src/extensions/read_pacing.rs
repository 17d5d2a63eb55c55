//! Rate limiting for the requests that confirm linearizable reads. On a leader, a confirmation is a
//! round of heartbeats. On a follower, it is a ReadIndex request to the leader.

use crate::{Micros, Time};

/// How many read confirmations may be in flight before rate limiting applies. With two, a read need
/// not wait for a confirmation that was sent before the read arrived. With more, nodes with a short
/// round trip would exchange many messages that each serve few reads.
const UNTHROTTLED_READ_CONFIRMATIONS: usize = 2;
/// The minimum time between two read confirmations once `UNTHROTTLED_READ_CONFIRMATIONS` are in flight, in microseconds.
const MIN_READ_CONFIRMATION_GAP_MICROS: u64 = 2_000;
/// How many read confirmations are started per round trip on a high-latency link. A read then waits
/// at most 1/16 of a round trip for its confirmation to start.
const READ_CONFIRMATIONS_PER_ROUND_TRIP: u64 = 16;
/// The maximum number of read confirmations in flight.
const MAX_READ_CONFIRMATIONS_IN_FLIGHT: usize = 64;

/// Returns the earliest time at which the next read confirmation (a heartbeat round or ReadIndex
/// request) may start. `start_times` lists those in flight, oldest first. Returns
/// `None` if the limit is reached, so that one of them must complete first.
pub fn next_read_confirmation_at(
    mut start_times: impl DoubleEndedIterator<Item = Time> + ExactSizeIterator,
) -> Option<Time> {
    match start_times.len() {
        ..UNTHROTTLED_READ_CONFIRMATIONS => Some(Time(0)),
        UNTHROTTLED_READ_CONFIRMATIONS..MAX_READ_CONFIRMATIONS_IN_FLIGHT => {
            let (oldest, newest) = start_times.next().zip(start_times.next_back())?;
            Some(
                newest
                    + Micros(
                        MIN_READ_CONFIRMATION_GAP_MICROS
                            .max((newest - oldest).0 / READ_CONFIRMATIONS_PER_ROUND_TRIP),
                    ),
            )
        }
        MAX_READ_CONFIRMATIONS_IN_FLIGHT.. => None,
    }
}
