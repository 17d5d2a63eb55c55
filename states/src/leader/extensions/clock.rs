//! *Log time*: the leader's clock, which timestamps entries and by which all replicated times, such
//! as TTLs, are measured. It must never go backwards.
//!
//! A new leader continues from the time that it last received from the previous leader, at the rate
//! of its own monotonic clock and regardless of wall clocks. Only if it has not heard from that
//! leader does it use wall clocks to estimate how much time has passed, and then it counts only as
//! much time as a majority of all voters confirms.
//!
//! In the plain protocol, log time instead jumps forward to the voters' wall time at the start of a
//! term, and is then slewed towards the leader's wall clock by at most 1 %.

use std::collections::BTreeMap;

use messages::{LogTime, NodeId};

use super::wall_clocks::is_provisional_offset;
use crate::{Replica, Time, WallTime, quorum};

/// The leader's clock for timestamping log entries. It continues from the previous leader's time,
/// and never goes backwards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct LogClock {
    /// The log time that the clock showed when it was last read.
    last_reading: LogTime,
    /// The local monotonic time at which the clock was last read.
    last_read_at: Time,
    /// Elapsed microseconds that are carried over to the next correction towards the wall clock.
    /// Always less than 100, since every 100 µs allow a correction of 1 µs.
    slew_remainder_micros: u64,
    /// Whether the clock is slewed towards the wall clock, as the plain protocol requires.
    is_slewed: bool,
}

impl LogClock {
    /// Starts the clock of a new leader, no earlier than the timestamp of its last entry. `walls`
    /// holds the wall clocks of the voters that replied in the election. Only a time that a quorum
    /// of all voters has reached is used, because wrong clocks may be a majority of the replies,
    /// but are assumed never to be a quorum.
    pub fn start(replica: &Replica, walls: &BTreeMap<NodeId, WallTime>) -> LogClock {
        let (log, is_slewed, now) = (&replica.log, replica.config.is_plain_protocol(), replica.now);
        let wall_of = |voter| walls.get(&voter).copied().unwrap_or_default();
        let by_wall = match log.wall_clock_offset() {
            ahead if is_provisional_offset(ahead) => LogTime(0),
            ahead => {
                let wall = quorum::highest_reached_by_quorum(replica.membership(), wall_of);
                LogTime(wall.0.saturating_add_signed(-ahead))
            }
        };
        let time = match replica.estimate_log_time(now).filter(|_| !is_slewed) {
            // The last entry is from a later leader than the time that this node heard, and that
            // leader may have started from a lower time than its predecessor's.
            Some(heard) if replica.last_leader_clock_sample.sample_term < log.last().term => {
                heard.min(by_wall)
            }
            Some(heard) => heard,
            None => by_wall,
        };
        LogClock {
            last_reading: log.last_entry_time().max(time),
            last_read_at: now,
            slew_remainder_micros: 0,
            is_slewed,
        }
    }

    /// Returns the log time for an entry that is appended now.
    pub fn read(&mut self, now: Time, wall: WallTime) -> LogTime {
        let elapsed = (now - self.last_read_at).0;
        let due = self.last_reading.0.saturating_add(elapsed);
        self.last_read_at = now;
        self.last_reading = if self.is_slewed {
            self.slew_towards_wall_clock(due, elapsed, wall)
        } else {
            LogTime(due)
        };
        self.last_reading
    }

    /// Returns the uncorrected log time `due`, moved towards the wall clock by at most 1 % of
    /// `elapsed`. Both are in microseconds.
    fn slew_towards_wall_clock(&mut self, due: u64, elapsed: u64, wall: WallTime) -> LogTime {
        let unslewed = self.slew_remainder_micros.saturating_add(elapsed);
        let slew = unslewed / 100;
        self.slew_remainder_micros = unslewed % 100;
        LogTime(wall.0.clamp(due - slew.min(due), due.saturating_add(slew)))
    }
}
