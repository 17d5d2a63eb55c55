//! Log time: the leader's clock, by which all replicated times are measured. Must never go back.
//!
//! Log time continues the time known from the last leader, at the speed of this node's monotonic
//! clock and whatever wall clocks show. Only if this node has not heard that leader do wall clocks
//! tell how much time has passed, and then only as much as a majority of all voters confirms. At the
//! log's first level, log time is corrected towards the leader's wall clock by at most 1 %, and jumps
//! forward to the voters' time at the start of a term.

use std::collections::BTreeMap;

use messages::{Level, LogTime, NodeId};

use super::wall_clocks::is_provisional;
use crate::{Replica, Time, WallTime, quorum};

/// The log clock of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct LogClock {
    reading: LogTime,
    read_at: Time,
    /// Microseconds of elapsed time for which no correction was allowed yet. Less than 100, since
    /// 100 µs allow a correction of 1 µs.
    unslewed: u64,
    level: Level,
}

impl LogClock {
    /// Starts the clock of a new leader, at the time of the last entry or later. `walls` has the
    /// clocks of the voters that answered. Wrong clocks can be most of these, but are never a quorum.
    pub fn start(replica: &Replica, walls: &BTreeMap<NodeId, WallTime>) -> LogClock {
        let (log, level, now) = (&replica.log, replica.log.level(), replica.now);
        let wall_of = |voter| walls.get(&voter).copied().unwrap_or_default();
        let by_wall = match log.wall_ahead() {
            ahead if is_provisional(ahead) => LogTime(0),
            ahead => {
                let wall = quorum::reached(replica.membership(), wall_of);
                LogTime(wall.0.saturating_add_signed(-ahead))
            }
        };
        let time = match replica.heard_log_time(now).filter(|_| level >= Level::NINTH) {
            // The leader of the last entry may have begun with a lower time than its predecessor's.
            Some(heard) if replica.leader_clock.heard_term < log.last().term => heard.min(by_wall),
            Some(heard) => heard,
            None => by_wall,
        };
        LogClock { reading: log.last_time().max(time), read_at: now, unslewed: 0, level }
    }

    /// Records the log's new level.
    pub fn on_level(&mut self, level: Level) {
        self.level = level;
    }

    /// Returns the log time for an entry that is appended now.
    pub fn read(&mut self, now: Time, wall: WallTime) -> LogTime {
        let elapsed = (now - self.read_at).0;
        let due = self.reading.0.saturating_add(elapsed);
        self.read_at = now;
        self.reading =
            if self.level < Level::NINTH { self.slew(due, elapsed, wall) } else { LogTime(due) };
        self.reading
    }

    /// Returns the time `due`, corrected towards wall time by at most 1 % of the elapsed time.
    fn slew(&mut self, due: u64, elapsed: u64, wall: WallTime) -> LogTime {
        let unslewed = self.unslewed.saturating_add(elapsed);
        let slew = unslewed / 100;
        self.unslewed = unslewed % 100;
        LogTime(wall.0.clamp(due - slew.min(due), due.saturating_add(slew)))
    }
}
