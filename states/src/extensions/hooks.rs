//! The hooks through which the core algorithm calls the extensions, for all roles except the
//! leader. Each comment first says what plain Raft does at that point, which is all that a reader
//! of the core algorithm needs.

use messages::{
    Heartbeat, HeartbeatReply, LentEntries, Level, LogIndex, LogPosition, LogTime, NodeId, Trust,
};

use super::lending;
use crate::{Follower, PreCandidate, Replica, Space, State};

/// Builds a follower's reply to a heartbeat. In plain Raft, the reply only repeats the heartbeat's
/// round number.
///
/// With the extensions, the follower also records the heartbeat's information about clocks and
/// witnesses. It reports whether its disk is full, the highest feature level that it supports, its
/// wall clock and, if it is a witness, its storage budget.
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
/// A standby (a learner at another site) or a witness (a voter without a state machine) never
/// starts an election. It runs the timer only to forget a silent leader, so that it notices when it
/// is partitioned.
pub(crate) fn has_election_timer(replica: &Replica, knows_leader: bool) -> bool {
    let never_leads = !replica.kind().can_lead();
    replica.may_stand() || (knows_leader && never_leads)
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
/// A witness has no state machine, so it must keep entries until the leader reports that enough
/// data nodes have stored them.
pub(crate) fn may_compact(replica: &Replica, index: LogIndex) -> bool {
    index <= replica.witness.released || !replica.is_witness()
}

// A follower's handlers for the messages that plain Raft does not have.
impl Follower {
    /// Handles the leader's reminder that this node has acknowledged the log up to `promised`. If
    /// the log lacks that entry, the node has lost data and enters recovery.
    pub(crate) fn on_remind(&mut self, replica: &mut Replica, from: NodeId, promised: LogPosition) {
        if self.leader() == Some(from) {
            replica.on_reminded(promised);
            self.put_off_election(replica);
        }
    }

    /// Handles the leader's notice that the fence entry at index `fence` has invalidated this
    /// node's data directory. The node enters recovery, unless its directory is at least as new.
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

    /// Handles a peer's request for the entries that follow `after`. The request is ignored while
    /// this node hears from a leader, because the leader replicates the entries anyway.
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

    /// Appends entries sent by a peer that is not the leader, and starts a pre-vote if the log has
    /// caught up with that peer's. The entries are ignored if this node has a leader that it does
    /// not suspect to be down.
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
        // A node that has heard from no leader since it started waits for its election timeout,
        // because a third node may have even more entries.
        if is_complete && replica.leader_clock.heard_time.is_some() {
            return PreCandidate::probe(replica);
        }
        State::Follower(if replica.term() > term { self.into_leaderless() } else { self })
    }
}
