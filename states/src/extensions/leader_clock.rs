//! What a node remembers of the leader's clock. Entries carry a *log time*, which expires keys, and a
//! node that becomes the leader continues that time from what it last heard.

use messages::{LogTime, Term, WrongClock};

use crate::{Replica, Time};

/// What a node last learned about clocks from a leader, which may be the node itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LeaderClock {
    /// The last log time that this node knew from a leader, and the local time when it knew it.
    pub heard_time: Option<(LogTime, Time)>,
    /// The term of the leader from which `heard_time` comes.
    pub heard_term: Term,
    /// Nodes whose wall clocks are wrong, according to the leader.
    pub wrong_clocks: Vec<WrongClock>,
}

impl Replica {
    /// Returns the present log time, as far as this node knows it from a leader; `None` if it has
    /// not heard any since its start.
    pub fn heard_log_time(&self, now: Time) -> Option<LogTime> {
        self.leader_clock.heard_time.map(|(time, at)| LogTime(time.0.saturating_add((now - at).0)))
    }

    /// Returns the nodes whose wall clocks are wrong, according to the leader.
    pub fn wrong_clocks(&self) -> &[WrongClock] {
        &self.leader_clock.wrong_clocks
    }
}
