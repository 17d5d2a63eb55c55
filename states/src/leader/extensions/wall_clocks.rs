//! The leader's comparison of the nodes' wall clocks, which finds their median and the clocks that
//! are wrong.
//!
//! This module must never change log time, the clock that timestamps entries. Instead, a separate
//! `WallClock` entry records the wall time, and only times of day depend on that entry.
//!
//! The sampled clocks bound the true time. It is no earlier than the time that a majority of all
//! voters has reached, and no later than the time that a majority has not passed. The recorded time
//! is adjusted only as far as needed to stay within these bounds.
//!
//! While the recorded time may be far too early, it is flagged as *provisional*. Without the flag,
//! a later leader would mistake the error for time during which all nodes were down, and would
//! expire keys early.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use messages::{LogTime, NodeId, Payload, WrongClock};

use crate::leader::Leader;
use crate::{Micros, Replica, Time, WallTime, quorum};

/// A wall clock that differs from the median by more than this many microseconds is reported as
/// wrong.
const MAX_CLOCK_SKEW_MICROS: u64 = 1_000_000;
/// If the wall time recorded in the log differs from the median wall clock by more than this many
/// microseconds, the leader appends an entry to correct it.
const CLOCK_ENTRY_DRIFT_THRESHOLD_MICROS: u64 = 250_000;
/// If all of these low bits are set in the recorded offset of wall time from log time, the offset
/// is provisional: the wall time may be far too early. The bits amount to only a millisecond, so
/// snapshots, and releases that do not know the flag, can treat the value as an ordinary time.
const PROVISIONAL_OFFSET_FLAG_BITS: i64 = 0x3ff;
/// The minimum time between two log entries that record the wall time.
const MIN_CLOCK_ENTRY_INTERVAL: Micros = Micros(1_000_000);
/// The length of a window in which samples of a node's wall clock are collected, in heartbeat
/// intervals. Samples expire after two windows.
const SAMPLE_WINDOW_HEARTBEATS: u64 = 10;

/// The leader's samples of the nodes' wall clocks, from which it computes their median. Each sample
/// is stored as an offset from the leader's monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct WallClocks {
    /// The recent wall clock samples of each node.
    samples: BTreeMap<NodeId, ClockOffsetSamples>,
    /// How many microseconds each recently sampled wall clock is ahead of the median. Negative if
    /// it is behind.
    micros_ahead_of_median: BTreeMap<NodeId, i64>,
    /// When the leader next compares the wall clocks.
    next_comparison_at: Time,
    /// When the leader last compared the wall clocks.
    last_comparison_at: Time,
    /// The earliest time at which the leader may append another entry that records the wall time.
    next_clock_entry_allowed_at: Time,
}

/// Samples of how many microseconds one node's wall clock is ahead of the leader's monotonic clock.
/// Network delay makes each sample too low, so the estimate is the maximum over the current and the
/// previous sampling window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ClockOffsetSamples {
    /// When the current sampling window started.
    window_start: Time,
    /// The highest offset sampled in the current window, in microseconds.
    max_in_current_window: i64,
    /// The highest offset sampled in the previous window, in microseconds.
    max_in_previous_window: i64,
}

impl WallClocks {
    /// Creates the state of a new leader, using the wall clocks reported with the votes as the
    /// first samples.
    pub fn start(replica: &Replica, walls: &BTreeMap<NodeId, WallTime>) -> WallClocks {
        let (samples, micros_ahead_of_median, now) =
            (BTreeMap::new(), BTreeMap::new(), replica.now);
        let mut clocks = WallClocks {
            samples,
            micros_ahead_of_median,
            last_comparison_at: now,
            next_comparison_at: now,
            next_clock_entry_allowed_at: now,
        };
        walls.iter().for_each(|(voter, wall)| clocks.record_sample(replica, *voter, *wall, now));
        clocks
    }

    /// Records a sample of a node's wall clock. Zero means that the node did not report its clock,
    /// and is ignored.
    pub fn record_sample(&mut self, replica: &Replica, node: NodeId, wall: WallTime, now: Time) {
        if wall == WallTime(0) {
            return;
        }
        let (span, ahead) = (sample_window(replica), micros_ahead_of_monotonic(wall.0, now));
        let new_window = ClockOffsetSamples {
            window_start: now,
            max_in_current_window: ahead,
            max_in_previous_window: ahead,
        };
        let heard = self.samples.entry(node).or_insert_with(|| {
            self.next_comparison_at = now; // compare now, because one more clock is known
            new_window
        });
        if now < heard.window_start + span {
            heard.max_in_current_window = heard.max_in_current_window.max(ahead);
        } else {
            let is_recent = now < heard.window_start + span + span;
            *heard = ClockOffsetSamples {
                max_in_previous_window: if is_recent { heard.max_in_current_window } else { ahead },
                ..new_window
            };
        }
    }

    /// Returns the lowest and the highest possible median of all voters' wall clocks, whatever the
    /// clocks without recent samples show. Both are offsets from the leader's monotonic clock, in
    /// microseconds. Returns `None` unless there are recent samples from a quorum.
    fn median_offset_bounds(&self, replica: &Replica, now: Time) -> Option<(i64, i64)> {
        let recent: BTreeMap<NodeId, i64> = self.recent_offsets(replica, now).collect();
        let of = |voter| recent.get(&voter).copied();
        let low = quorum::highest_reached_by_quorum(replica.membership(), of)?;
        let Reverse(high) = quorum::highest_reached_by_quorum(replica.membership(), |voter| {
            of(voter).map(Reverse)
        })?;
        Some((low, high))
    }

    /// Returns each recently sampled node, with how many microseconds its wall clock is ahead of
    /// the leader's monotonic clock.
    fn recent_offsets(&self, replica: &Replica, now: Time) -> impl Iterator<Item = (NodeId, i64)> {
        let span = sample_window(replica);
        let recent =
            self.samples.iter().filter(move |(_, heard)| now < heard.window_start + span + span);
        recent.map(|(node, heard)| {
            (*node, heard.max_in_current_window.max(heard.max_in_previous_window))
        })
    }
}

/// Returns whether a recorded offset of wall time from log time is flagged as provisional.
/// Such an offset may be far too low, so a new leader must not use it to estimate downtime.
pub(super) fn is_provisional_offset(offset: i64) -> bool {
    offset & PROVISIONAL_OFFSET_FLAG_BITS == PROVISIONAL_OFFSET_FLAG_BITS
}

/// Builds the payload of an entry which records that the wall time is `wall` (in microseconds) at
/// log time `time`. The `provisional` flag is encoded in the low bits of their difference.
fn clock_entry_payload(wall: u64, time: LogTime, provisional: bool) -> Payload {
    let offset = match time.to_wall(wall) {
        offset if provisional => offset | PROVISIONAL_OFFSET_FLAG_BITS,
        offset => offset - i64::from(is_provisional_offset(offset)),
    };
    Payload::WallClock(time.0.saturating_add_signed(offset))
}

/// Returns the length of a window in which wall clock samples are collected.
fn sample_window(replica: &Replica) -> Micros {
    Micros(SAMPLE_WINDOW_HEARTBEATS * replica.config.heartbeat.0)
}

/// Returns by how many microseconds a clock that shows `wall` is ahead of the leader's monotonic
/// clock.
fn micros_ahead_of_monotonic(wall: u64, now: Time) -> i64 {
    let signed = |clock: u64| i64::try_from(clock).unwrap_or(i64::MAX);
    signed(wall).saturating_sub(signed(now.0))
}

impl Leader {
    /// Returns how many microseconds a node's wall clock is ahead of the cluster's median (negative
    /// if behind), or `None` if there are not enough recent samples.
    pub(crate) fn wall_clock_skew_micros(&self, node: NodeId) -> Option<i64> {
        self.extensions.wall_clocks.micros_ahead_of_median.get(&node).copied()
    }

    /// Compares the nodes' wall clocks, at most once per heartbeat interval unless a new node was
    /// sampled, and updates the list of wrong clocks. Appends an entry that records their median if
    /// the wall time in the log has drifted from it.
    ///
    /// Any value within the possible bounds of the median is accepted. For example, if only two of
    /// three nodes respond and their clocks differ, neither clock is preferred.
    pub(in crate::leader) fn compare_wall_clocks(&mut self, replica: &mut Replica) {
        let now = replica.now;
        if now < self.extensions.wall_clocks.next_comparison_at {
            return;
        }
        // Replies that were queued while the leader was busy make their senders' clocks look slow,
        // so discard the samples after a long pause.
        let waited =
            now - std::mem::replace(&mut self.extensions.wall_clocks.last_comparison_at, now);
        if waited.0 > 2 * replica.config.heartbeat.0 + CLOCK_ENTRY_DRIFT_THRESHOLD_MICROS {
            self.extensions.wall_clocks.samples.clear();
        }
        self.extensions.wall_clocks.next_comparison_at = now + replica.config.heartbeat;
        self.extensions.wall_clocks.record_sample(replica, replica.id, replica.wall_time, now);
        let Some((low, high)) = self.extensions.wall_clocks.median_offset_bounds(replica, now)
        else {
            self.extensions.wall_clocks.micros_ahead_of_median.clear();
            return;
        };
        let time = self.log_time(replica);
        let recorded = micros_ahead_of_monotonic(
            time.0.saturating_add_signed(replica.log.wall_clock_offset()),
            now,
        );
        let median = recorded.clamp(low, high);
        let off = |(node, ahead): (NodeId, i64)| (node, ahead.saturating_sub(median));
        self.extensions.wall_clocks.micros_ahead_of_median =
            self.extensions.wall_clocks.recent_offsets(replica, now).map(off).collect();
        let wrong = self
            .extensions
            .wall_clocks
            .micros_ahead_of_median
            .iter()
            .filter(|(_, off)| off.unsigned_abs() > MAX_CLOCK_SKEW_MICROS);
        replica.last_leader_clock_sample.wrong_clocks =
            wrong.map(|(node, off)| WrongClock::new(*node, *off)).collect();
        let was_provisional = is_provisional_offset(replica.log.wall_clock_offset());
        // Hysteresis, so that a clock near the limit does not cause a stream of entries.
        let limit = if was_provisional {
            MAX_CLOCK_SKEW_MICROS - CLOCK_ENTRY_DRIFT_THRESHOLD_MICROS
        } else {
            MAX_CLOCK_SKEW_MICROS
        };
        let provisional = high.abs_diff(median) > limit;
        let payload = clock_entry_payload(now.0.saturating_add_signed(median), time, provisional);
        if !replica.config.is_plain_protocol()
            && (median.abs_diff(recorded) > CLOCK_ENTRY_DRIFT_THRESHOLD_MICROS
                || provisional != was_provisional)
            && now >= self.extensions.wall_clocks.next_clock_entry_allowed_at
            && self.proposal_rejection(replica, &payload).is_none()
        {
            self.extensions.wall_clocks.next_clock_entry_allowed_at =
                now + MIN_CLOCK_ENTRY_INTERVAL;
            self.append(replica, payload);
        }
    }
}
