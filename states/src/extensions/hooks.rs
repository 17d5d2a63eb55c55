//! The calls from the paper's algorithm into the extensions, outside the leader. Each comment first
//! says what plain Raft does at that point, which is all that a reader of the algorithm needs.

use messages::{
    Heartbeat, HeartbeatReply, LentEntries, Level, LogIndex, LogPosition, LogTime, NodeId, Trust,
};

use super::lending;
use crate::{Follower, PreCandidate, Replica, Space, State};

/// Returns a follower's reply to a heartbeat. In plain Raft, that only repeats the round's number.
///
/// Here the follower also records what the leader says about clocks and witnesses, and reports its
/// own disk space, version, wall clock and witness budget.
pub(crate) fn on_heartbeat(replica: &mut Replica, heartbeat: Heartbeat) -> HeartbeatReply {
    if heartbeat.time > LogTime(0) {
        replica.leader_clock.heard_time = Some((heartbeat.time, replica.now));
        replica.leader_clock.heard_term = replica.term();
        replica.leader_clock.wrong_clocks = heartbeat.wrong_clocks;
        replica.witness.awaited = heartbeat.awaited;
    }
    replica.on_released(heartbeat.released);
    let full = replica.fitness.space != Space::Enough;
    let (round, level, wall) = (heartbeat.round, Level::NEWEST, replica.wall.0);
    let budget = replica.witness.budget;
    HeartbeatReply { round, full, level, wall, budget }
}

/// Returns whether a follower runs an election timer. In plain Raft, every voter does.
///
/// A standby or a witness never starts an election. It runs the timer only to forget a silent
/// leader, so that it notices when it is cut off.
pub(crate) fn has_election_timer(replica: &Replica, knows_leader: bool) -> bool {
    let only_forgets = !replica.kind().can_lead();
    replica.may_stand() || (knows_leader && only_forgets)
}

/// Called when a node adopts a higher term. Plain Raft has nothing more to do.
///
/// The extensions discard what they knew about the previous term's leader.
pub(crate) fn on_new_term(replica: &mut Replica) {
    replica.rejects_leader = false;
    replica.witness.awaited.clear();
}

/// Returns whether a snapshot may replace the committed entries up to `index`. In plain Raft, it
/// always may.
///
/// A witness has no state machine, so it must keep entries until the leader has released them.
pub(crate) fn may_compact(replica: &Replica, index: LogIndex) -> bool {
    index <= replica.witness.released || !replica.is_witness()
}

// A follower's handlers for the messages that plain Raft does not have.
impl Follower {
    /// Handles the leader's claim that this node has acknowledged the log up to `promised`.
    pub(crate) fn on_remind(&mut self, replica: &mut Replica, from: NodeId, promised: LogPosition) {
        if self.leader() == Some(from) {
            replica.on_reminded(promised);
            self.put_off_election(replica);
        }
    }

    /// Handles the leader's notice that the entry at `fence` has retired this node's data directory.
    pub(crate) fn on_fenced(&self, replica: &mut Replica, from: NodeId, fence: LogIndex) {
        if self.leader() == Some(from) {
            replica.on_fence(fence);
        }
    }

    /// Handles the leader's notice that this recovering node has caught up, and may vote again.
    pub(crate) fn on_trust(&mut self, replica: &mut Replica, from: NodeId, trust: Trust) {
        if self.leader() == Some(from) {
            replica.on_trust(from, trust);
            self.put_off_election(replica);
        }
    }

    /// Sends a peer the entries after a position, unless there is a leader, which sends them anyway.
    pub(crate) fn on_ask_for_entries(
        &self,
        replica: &mut Replica,
        from: NodeId,
        after: LogPosition,
    ) {
        if !self.hears_leader(replica) {
            lending::on_ask_for_entries(replica, from, after);
        }
    }

    /// Appends entries from a peer that is not the leader, unless this node follows a leader. Starts
    /// an election if the log has now caught up with that peer's.
    pub(crate) fn on_lent_entries(
        self,
        replica: &mut Replica,
        from: NodeId,
        lent: LentEntries,
    ) -> State {
        if self.leader().is_some() && !self.hints.suspects_leader() {
            return State::Follower(self);
        }
        let term = replica.term();
        let is_complete = lending::accept_lent_entries(replica, from, lent);
        // A node that has just started waits for its timeout: a third one may have more.
        if is_complete && replica.leader_clock.heard_time.is_some() {
            return PreCandidate::probe(replica);
        }
        State::Follower(if replica.term() > term { self.into_leaderless() } else { self })
    }
}
