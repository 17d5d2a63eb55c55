//! Read-only accessors for the leader's state, which the server can call in any role.

use messages::{Budget, Level, LogIndex, LogTime, NodeId};

use crate::{Leader, Replica, State};

impl State {
    /// Returns the target of the leadership transfer in progress, if any.
    pub fn successor(&self) -> Option<NodeId> {
        self.leading()?.successor()
    }

    /// Returns the timestamp that an entry would get if it were appended now, on the cluster's
    /// replicated clock. Returns `None` unless this node is the leader.
    pub fn log_time(&self, replica: &Replica) -> Option<LogTime> {
        Some(self.leading()?.log_time(replica))
    }

    /// Returns the highest index at which a follower's log is known to match the leader's
    /// (`matchIndex` in the paper). Returns `None` unless this node is the leader.
    pub fn matched(&self, follower: NodeId) -> Option<LogIndex> {
        self.leading()?.matched(follower)
    }

    /// Returns whether a follower's replies count towards quorums, which they do not while it
    /// recovers from data loss. A follower that has not replied in this term counts, with a match
    /// index of zero. Returns `None` unless this node is the leader.
    pub fn counts(&self, follower: NodeId) -> Option<bool> {
        self.leading()?.counts(follower)
    }

    /// Returns whether a follower reported a full disk in its latest heartbeat reply. Returns false
    /// unless this node is the leader.
    pub fn is_full(&self, follower: NodeId) -> bool {
        self.leading().is_some_and(|leader| leader.is_full(follower))
    }

    /// Returns whether a follower is waiting for a snapshot. Returns false unless this node is the
    /// leader.
    pub fn needs_snapshot(&self, follower: NodeId) -> bool {
        self.leading().is_some_and(|leader| leader.needs_snapshot(follower))
    }

    /// Returns how many microseconds a node's wall clock is ahead of the cluster's median wall
    /// clock (negative if behind). Returns `None` if that is unknown, or if this node is not the
    /// leader.
    pub fn clock_ahead(&self, node: NodeId) -> Option<i64> {
        self.leading()?.clock_ahead(node)
    }

    /// Returns the highest [`Level`] (version of the rules for applying entries) that a follower
    /// supports. Returns `None` if the follower has not reported one, or if this node is not the
    /// leader.
    pub fn level_of(&self, follower: NodeId) -> Option<Level> {
        self.leading()?.level_of(follower)
    }

    /// Returns the number of unacknowledged AppendEntries messages to a follower, and their size in
    /// bytes. Returns `None` unless this node is the leader.
    pub fn in_flight(&self, follower: NodeId) -> Option<(usize, usize)> {
        self.leading()?.in_flight(follower)
    }

    /// Returns the size in bytes of the entries that are uncommitted or not yet durable on this
    /// node. Returns `None` unless this node is the leader.
    pub fn unsettled_bytes(&self) -> Option<usize> {
        Some(self.leading()?.unsettled_bytes())
    }

    /// Returns whether a follower is a witness: a voter that stores log entries but has no state
    /// machine. Returns false unless this node is the leader.
    pub fn is_witness(&self, replica: &Replica, follower: NodeId) -> bool {
        self.leading().is_some_and(|leader| leader.is_witness(replica, follower))
    }

    /// Returns the disk usage and limit that a witness (a voter without a state machine) has
    /// reported for the entries that it must keep. If several witnesses are responding, returns the
    /// one with the least space left. Returns `None` if none is, or if this node is not the leader.
    pub fn budget(&self, replica: &Replica) -> Option<Budget> {
        self.leading()?.budget(replica)
    }

    /// Returns the leader state, or `None` in any other role.
    fn leading(&self) -> Option<&Leader> {
        match self {
            State::Leader(leader) => Some(leader),
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => None,
        }
    }
}
