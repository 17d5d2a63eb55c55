//! How many confirmations for reads may be under way: a leader's rounds of heartbeats, or a
//! follower's questions for a read index.

use crate::{Micros, Time};

/// So many confirmations may begin at any time. With two, a read need not wait for the end of one
/// that was sent before the read arrived. With more, near nodes would exchange many messages for
/// few reads each.
const UNPACED: usize = 2;
/// Least time between confirmations beyond the first `UNPACED`.
const LEAST_GAP: u64 = 2_000;
/// Number of confirmations in a long round trip. A read then waits for this part of a round trip at
/// most.
const PER_ROUND_TRIP: u64 = 16;
const MOST: usize = 64;

/// Returns when the next confirmation may begin, given when those under way did, oldest first.
/// Returns `None` if one of them must end before.
pub fn next_at(
    mut begun: impl DoubleEndedIterator<Item = Time> + ExactSizeIterator,
) -> Option<Time> {
    match begun.len() {
        ..UNPACED => Some(Time(0)),
        UNPACED..MOST => {
            let (oldest, newest) = begun.next().zip(begun.next_back())?;
            Some(newest + Micros(LEAST_GAP.max((newest - oldest).0 / PER_ROUND_TRIP)))
        }
        MOST.. => None,
    }
}
