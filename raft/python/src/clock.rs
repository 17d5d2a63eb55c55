//! The wall-clock time that `raft.now()` returns: from level 14 on, the median of the voters' wall
//! clocks. Log time is unsuitable, since it keeps any error that a clock had when the cluster was
//! formed.

use raft::LogTime;

/// The replicated clock. It depends only on the log, so all nodes agree on it.
#[derive(Default)]
pub struct Clock {
    /// Number of microseconds by which the wall clocks are ahead of log time.
    pub ahead: i64,
    /// The log time of the last correction, and what this clock showed then. `None` below level 14.
    pub corrected: Option<(u64, u64)>,
}

impl Clock {
    /// Returns the microseconds since the Unix epoch. Instead of going back after a correction, the
    /// clock runs at half speed until the wall clocks have caught up.
    pub fn read(&self, LogTime(time): LogTime) -> u64 {
        let Some((then, shown)) = self.corrected else { return time };
        time.saturating_add_signed(self.ahead)
            .max(shown.saturating_add(time.saturating_sub(then) / 2))
    }

    /// Starts following the wall clocks, if this clock does not already.
    pub fn follow_wall_clocks(&mut self, time: LogTime) {
        self.corrected.get_or_insert((time.0, time.0));
    }

    pub fn correct(&mut self, time: LogTime, wall: u64) {
        self.corrected = self.corrected.map(|_| (time.0, self.read(time)));
        self.ahead = time.to_wall(wall);
    }
}
