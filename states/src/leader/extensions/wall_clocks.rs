//! The nodes' wall clocks, as the leader hears of them: their median, and which of them are wrong.
//! Must never change log time: an entry of its own records what wall clocks show, and only times of
//! day depend on that entry.
//!
//! The clocks that are heard bound the true time: it is not before the time that a majority of all
//! voters has reached, and not after the time that a majority has not passed. The recorded time moves
//! only to stay within these bounds. While it may be far too early, it is *provisional*: a later leader
//! would take its error for time in which all nodes were down, and end TTLs early.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use messages::{Level, LogTime, NodeId, Payload, WrongClock};

use crate::leader::Leader;
use crate::{Micros, Replica, Time, WallTime, quorum};

/// Difference from the median above which a clock is reported as wrong, in microseconds.
const WRONG: u64 = 1_000_000;
/// Difference between the median and what the log recorded, in microseconds, above which the median
/// is recorded anew.
const TOLERATED: u64 = 250_000;
/// Bits that are all set in the lead of a provisional time over log time. They amount to a
/// millisecond, so snapshots and programs that do not know the mark keep it as an ordinary time.
const PROVISIONAL: i64 = 0x3ff;
/// Minimum time between two entries that record the wall clocks.
const PACE: Micros = Micros(1_000_000);
/// Length of the spans in which readings of a clock are collected, in heartbeat intervals. A clock
/// counts for two spans.
const HEARTBEATS: u64 = 10;

/// What a leader knows of the nodes' wall clocks. All are compared with the leader's monotonic
/// clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct WallClocks {
    heard: BTreeMap<NodeId, Heard>,
    /// Microseconds by which each clock that was heard lately is ahead of the median.
    off: BTreeMap<NodeId, i64>,
    /// Time of the next comparison.
    next: Time,
    /// Time of the last comparison.
    compared: Time,
    /// Time from which on an entry may record the wall clocks again.
    may_tell: Time,
}

/// Microseconds by which a node's wall clock is ahead of the leader's monotonic clock. A reading is
/// too low by the time that the message took, so the highest one of the present span and the span
/// before counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Heard {
    since: Time,
    highest: i64,
    highest_before: i64,
}

impl WallClocks {
    /// Creates the state of a new leader, which has heard the clocks in the votes.
    pub fn start(replica: &Replica, walls: &BTreeMap<NodeId, WallTime>) -> WallClocks {
        let (heard, off, now) = (BTreeMap::new(), BTreeMap::new(), replica.now);
        let mut clocks = WallClocks { heard, off, compared: now, next: now, may_tell: now };
        walls.iter().for_each(|(voter, wall)| clocks.note(replica, *voter, *wall, now));
        clocks
    }

    /// Records a reading of a node's wall clock. Zero means that the node did not tell it.
    pub fn note(&mut self, replica: &Replica, node: NodeId, wall: WallTime, now: Time) {
        if wall == WallTime(0) {
            return;
        }
        let (span, ahead) = (span(replica), ahead(wall.0, now));
        let news = Heard { since: now, highest: ahead, highest_before: ahead };
        let heard = self.heard.entry(node).or_insert_with(|| {
            self.next = now; // compare now, because one more clock is known
            news
        });
        if now < heard.since + span {
            heard.highest = heard.highest.max(ahead);
        } else {
            let is_recent = now < heard.since + span + span;
            *heard =
                Heard { highest_before: if is_recent { heard.highest } else { ahead }, ..news };
        }
    }

    /// Returns the lowest and the highest value that the median of all voters' clocks can have,
    /// whatever the silent ones show. Returns `None` unless a quorum was heard lately.
    fn bounds(&self, replica: &Replica, now: Time) -> Option<(i64, i64)> {
        let recent: BTreeMap<NodeId, i64> = self.recent(replica, now).collect();
        let of = |voter| recent.get(&voter).copied();
        let low = quorum::reached(replica.membership(), of)?;
        let Reverse(high) = quorum::reached(replica.membership(), |voter| of(voter).map(Reverse))?;
        Some((low, high))
    }

    fn recent(&self, replica: &Replica, now: Time) -> impl Iterator<Item = (NodeId, i64)> {
        let span = span(replica);
        let recent = self.heard.iter().filter(move |(_, heard)| now < heard.since + span + span);
        recent.map(|(node, heard)| (*node, heard.highest.max(heard.highest_before)))
    }
}

/// Returns whether a recorded lead of the wall clocks over log time is marked as provisional.
pub(super) fn is_provisional(lead: i64) -> bool {
    lead & PROVISIONAL == PROVISIONAL
}

/// Returns the entry that records the wall clocks' time `wall` at the log time `time`.
fn record(wall: u64, time: LogTime, provisional: bool) -> Payload {
    let lead = match time.to_wall(wall) {
        lead if provisional => lead | PROVISIONAL,
        lead => lead - i64::from(is_provisional(lead)),
    };
    Payload::Clock(time.0.saturating_add_signed(lead))
}

fn span(replica: &Replica) -> Micros {
    Micros(HEARTBEATS * replica.config.heartbeat.0)
}

/// Returns by how many microseconds a clock that shows `wall` is ahead of the leader's monotonic
/// clock.
fn ahead(wall: u64, now: Time) -> i64 {
    let signed = |clock: u64| i64::try_from(clock).unwrap_or(i64::MAX);
    signed(wall).saturating_sub(signed(now.0))
}

impl Leader {
    /// Returns by how many microseconds a node's wall clock is ahead of the median of all.
    pub(crate) fn clock_ahead(&self, node: NodeId) -> Option<i64> {
        self.extensions.wall_clocks.off.get(&node).copied()
    }

    /// Compares all clocks, once in each heartbeat interval. Appends an entry that records their
    /// median if it differs from what the log recorded last. Anything within the bounds is accepted
    /// as the median: when only two of three nodes are heard and their clocks differ, neither is
    /// preferred.
    pub(in crate::leader) fn compare_clocks(&mut self, replica: &mut Replica) {
        let now = replica.now;
        if now < self.extensions.wall_clocks.next {
            return;
        }
        // What has waited for a busy leader looks like clocks that are behind.
        let waited = now - std::mem::replace(&mut self.extensions.wall_clocks.compared, now);
        if waited.0 > 2 * replica.config.heartbeat.0 + TOLERATED {
            self.extensions.wall_clocks.heard.clear();
        }
        self.extensions.wall_clocks.next = now + replica.config.heartbeat;
        self.extensions.wall_clocks.note(replica, replica.id, replica.wall, now);
        let Some((low, high)) = self.extensions.wall_clocks.bounds(replica, now) else {
            self.extensions.wall_clocks.off.clear();
            return;
        };
        let time = self.log_time(replica);
        let said = ahead(time.0.saturating_add_signed(replica.log.wall_ahead()), now);
        let median = said.clamp(low, high);
        let off = |(node, ahead): (NodeId, i64)| (node, ahead.saturating_sub(median));
        self.extensions.wall_clocks.off =
            self.extensions.wall_clocks.recent(replica, now).map(off).collect();
        let wrong =
            self.extensions.wall_clocks.off.iter().filter(|(_, off)| off.unsigned_abs() > WRONG);
        replica.leader_clock.wrong_clocks =
            wrong.map(|(node, off)| WrongClock::new(*node, *off)).collect();
        let was_provisional = is_provisional(replica.log.wall_ahead());
        // Two limits, so that a clock near one of them causes no stream of entries.
        let limit = if was_provisional { WRONG - TOLERATED } else { WRONG };
        let provisional = high.abs_diff(median) > limit;
        let payload = record(now.0.saturating_add_signed(median), time, provisional);
        if replica.log.level() >= Level::NINTH
            && (median.abs_diff(said) > TOLERATED || provisional != was_provisional)
            && now >= self.extensions.wall_clocks.may_tell
            && self.refusal(replica, &payload).is_none()
        {
            self.extensions.wall_clocks.may_tell = now + PACE;
            self.append(replica, payload);
        }
    }
}
