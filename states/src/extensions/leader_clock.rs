//! What a node remembers about the leader's clock. Each entry carries a timestamp, the *log time*,
//! by which keys expire. A node that becomes the leader continues that time from the last value it
//! received.

use messages::{LogTime, Term, WrongClock};

use crate::{Replica, Time};

/// The latest clock information that this node got from a leader's heartbeats, or computed while it
/// was the leader itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LeaderClock {
    /// The latest log time (the cluster's replicated clock) learned from a leader, and the local
    /// monotonic time at which it was learned. `None` if there was none since startup.
    pub last_log_time_sample: Option<(LogTime, Time)>,
    /// The term of the leader that provided [`Self::last_log_time_sample`].
    pub sample_term: Term,
    /// The nodes whose wall clocks are far from the cluster's median, according to the leader.
    pub wrong_clocks: Vec<WrongClock>,
}

impl Replica {
    /// Estimates the current log time (the cluster's replicated clock) as the last value learned
    /// from a leader plus the time elapsed since. Returns `None` if this node has learned none
    /// since it started.
    pub fn estimate_log_time(&self, now: Time) -> Option<LogTime> {
        self.last_leader_clock_sample
            .last_log_time_sample
            .map(|(time, at)| LogTime(time.0.saturating_add((now - at).0)))
    }

    /// Returns the nodes whose wall clocks are far from the cluster's median, according to the
    /// leader.
    pub fn wrong_clocks(&self) -> &[WrongClock] {
        &self.last_leader_clock_sample.wrong_clocks
    }
}
