//! Derives the first log position of a restored application from the wall-clock time. Its terms and
//! revisions are fencing tokens, which must exceed those of every earlier restore, although neither
//! the backup nor the new hosts know about those restores.
//!
//! All initial members must compute the same position, whatever their clocks say. So each bootstrap
//! ticket, which becomes the node's id, contains the time at which it was generated, and the latest
//! of these times is used.

use messages::{ClusterId, LogIndex, LogPosition, Term};
use states::WallTime;

use crate::storage::Identity;

/// The length of a tick. Each tick corresponds to one term, and no cluster holds elections this
/// often.
const TICK_MICROS: u64 = 8_000;
/// Number of low bits of a ticket that count ticks since 1970, which lasts until 2109. One more bit
/// would allow terms that a joining node rejects as implausible.
const TICK_BITS: u32 = 39;
const TICK_MASK: u64 = (1 << TICK_BITS) - 1;
/// Number of log indexes per tick: about a million per second.
const ENTRIES_PER_TICK: u64 = 1 << 13;
/// The start of 2020. A clock that shows an earlier time has not been set.
const EARLIEST_TICK: u64 = 1_577_836_800_000_000 / TICK_MICROS;
/// Number of terms that a successor adds to a term that [follows the clock](follows_clock). It
/// corresponds to three hours, so the clock soon passes it again, yet covers weeks of elections at
/// a lost site.
pub const TERM_GAP: u64 = 3 * 3_600_000_000 / TICK_MICROS;

/// Returns whether a term descends from one that [`position`] has chosen.
pub fn follows_clock(term: Term) -> bool {
    term.0 >= EARLIEST_TICK
}

/// Returns the ticket for a directory that is found empty at this time.
pub fn ticket(now: WallTime, random: u64) -> u64 {
    (random & !TICK_MASK) | (now.0 / TICK_MICROS).min(TICK_MASK)
}

/// Returns the position at which a cluster begins with the state after the entry `last`, or `None` if
/// the clocks of its initial members are behind that entry, or not set.
pub fn position(last: LogPosition, identity: &Identity) -> Option<LogPosition> {
    let tick = identity.members.keys().map(|ticket| ticket.0 & TICK_MASK).max()?;
    let reached = last.term.0.max(last.index.0 / ENTRIES_PER_TICK).max(EARLIEST_TICK);
    (tick > reached).then(|| at_tick(tick, identity.cluster))
}

/// Returns whether [`position`] could have chosen `position` for this cluster.
pub fn is_first_of(cluster: ClusterId, position: LogPosition) -> bool {
    (EARLIEST_TICK..=TICK_MASK).contains(&position.term.0)
        && position == at_tick(position.term.0, cluster)
}

fn at_tick(tick: u64, cluster: ClusterId) -> LogPosition {
    let index = tick * ENTRIES_PER_TICK + cluster.0 % ENTRIES_PER_TICK;
    LogPosition { term: Term(tick), index: LogIndex(index) }
}
