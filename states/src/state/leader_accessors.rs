//! Read-only accessors for the leader's state, which the server can call in any role.

use std::sync::Arc;

use messages::{Level, LogIndex, LogTime, NodeId, Payload, WitnessDiskBudget};

use crate::{Leader, Replica, State};

impl State {
    /// Returns whether this node is the leader, and could transfer its leadership to this voter.
    pub fn is_eligible_successor(&self, replica: &Replica, voter: NodeId) -> bool {
        matches!(self, State::Leader(leader) if leader.is_eligible_successor(replica, voter))
    }

    /// Returns the target of the leadership transfer in progress, if any.
    pub fn transfer_target(&self) -> Option<NodeId> {
        self.as_leader()?.transfer_target()
    }

    /// Returns the timestamp that an entry would get if it were appended now, on the cluster's
    /// replicated clock. Returns `None` unless this node is the leader.
    pub fn log_time(&self, replica: &Replica) -> Option<LogTime> {
        Some(self.as_leader()?.log_time(replica))
    }

    /// Returns the highest index at which a follower's log is known to match the leader's
    /// (`matchIndex` in the paper). Returns `None` unless this node is the leader.
    pub fn match_index(&self, follower: NodeId) -> Option<LogIndex> {
        self.as_leader()?.match_index(follower)
    }

    /// Returns whether a follower's replies count towards quorums, which they do not while it
    /// recovers from data loss. A follower that has not replied in this term counts, with a match
    /// index of zero. Returns `None` unless this node is the leader.
    pub fn counts_towards_quorum(&self, follower: NodeId) -> Option<bool> {
        self.as_leader()?.counts_towards_quorum(follower)
    }

    /// Returns whether a follower reported a full disk in its latest heartbeat reply. Returns false
    /// unless this node is the leader.
    pub fn is_follower_disk_full(&self, follower: NodeId) -> bool {
        self.as_leader().is_some_and(|leader| leader.is_disk_full(follower))
    }

    /// Returns whether this node is the leader, and would reject any client command for lack of
    /// disk space, at a quorum or at a witness.
    pub fn lacks_space_for_commands(&self, replica: &Replica) -> bool {
        let commands = Payload::Batch(Arc::default());
        self.as_leader().is_some_and(|leader| leader.check_proposal(replica, &commands).is_some())
    }

    /// Returns whether a follower is waiting for a snapshot. Returns false unless this node is the
    /// leader.
    pub fn needs_snapshot(&self, follower: NodeId) -> bool {
        self.as_leader().is_some_and(|leader| leader.needs_snapshot(follower))
    }

    /// Returns how many microseconds a node's wall clock is ahead of the cluster's median wall
    /// clock (negative if behind). Returns `None` if that is unknown, or if this node is not the
    /// leader.
    pub fn wall_clock_offset_micros(&self, node: NodeId) -> Option<i64> {
        self.as_leader()?.wall_clock_skew_micros(node)
    }

    /// Returns the highest [`Level`] (version of the rules for applying entries) that a follower
    /// supports. Returns `None` if the follower has not reported one, or if this node is not the
    /// leader.
    pub fn max_supported_level(&self, follower: NodeId) -> Option<Level> {
        self.as_leader()?.max_supported_level(follower)
    }

    /// Returns the number of unacknowledged AppendEntries messages to a follower, and their size in
    /// bytes. Returns `None` unless this node is the leader.
    pub fn in_flight_appends_and_bytes(&self, follower: NodeId) -> Option<(usize, usize)> {
        self.as_leader()?.in_flight_count_and_bytes(follower)
    }

    /// Returns the size in bytes of the entries that are uncommitted or not yet durable on this
    /// node. Returns `None` unless this node is the leader.
    pub fn uncommitted_or_unsynced_bytes(&self) -> Option<usize> {
        Some(self.as_leader()?.uncommitted_or_unsynced_bytes())
    }

    /// Returns whether a follower is a witness: a voter that stores log entries but has no state
    /// machine. Returns false unless this node is the leader.
    pub fn is_witness(&self, replica: &Replica, follower: NodeId) -> bool {
        self.as_leader().is_some_and(|leader| leader.is_witness(replica, follower))
    }

    /// Returns the disk usage and limit that a witness (a voter without a state machine) has
    /// reported for the entries that it must keep. If several witnesses are responding, returns the
    /// one with the least space left. Returns `None` if none is, or if this node is not the leader.
    pub fn witness_disk_budget(&self, replica: &Replica) -> Option<WitnessDiskBudget> {
        self.as_leader()?.tightest_witness_budget(replica)
    }

    /// Returns the leader state, or `None` in any other role.
    fn as_leader(&self) -> Option<&Leader> {
        match self {
            State::Leader(leader) => Some(leader),
            State::Follower(_) | State::PreCandidate(_) | State::Candidate(_) => None,
        }
    }
}
