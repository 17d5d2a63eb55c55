//! The hooks through which the core algorithm calls the extensions, for all roles except the
//! leader. Each comment first says what plain Raft does at that point, which is all that a reader
//! of the core algorithm needs.

use messages::{
    Heartbeat, HeartbeatReply, LentEntries, Level, LogIndex, LogPosition, LogTime, NodeId, Trust,
};

use super::peer_catch_up;
use crate::{Follower, PreCandidate, Replica, Space, State};

/// Builds a follower's reply to a heartbeat. In plain Raft, the reply only repeats the heartbeat's
/// round number.
///
/// With the extensions, the follower also records the heartbeat's information about clocks and
/// witnesses. It reports whether its disk is full, the highest feature level that it supports, its
/// wall clock and, if it is a witness, its storage budget.
pub(crate) fn on_heartbeat(replica: &mut Replica, heartbeat: Heartbeat) -> HeartbeatReply {
    if heartbeat.log_time > LogTime(0) {
        replica.last_leader_clock_sample.last_log_time_sample =
            Some((heartbeat.log_time, replica.now));
        replica.last_leader_clock_sample.sample_term = replica.term();
        replica.last_leader_clock_sample.wrong_clocks = heartbeat.wrong_clocks;
        replica.witness.data_nodes_blocking_writes = heartbeat.data_nodes_blocking_writes;
    }
    replica.advance_witness_discard_index(heartbeat.witness_discard_index);
    let is_disk_full = replica.fitness.disk_space != Space::Enough;
    let (round, max_feature_level, wall_clock) =
        (heartbeat.round, Level::NEWEST, replica.wall_time.0);
    let budget = replica.witness.storage_budget;
    HeartbeatReply { round, is_disk_full, max_feature_level, wall_clock, budget }
}

/// Returns whether a follower runs an election timer. In plain Raft, every voter does.
///
/// A node that may not campaign, such as a learner, a witness or a voter that has lost its data,
/// runs the timer only to forget a silent leader. Otherwise it would name that leader forever.
pub(crate) fn has_election_timer(replica: &Replica, knows_leader: bool) -> bool {
    replica.may_campaign() || knows_leader
}

/// Called when a node adopts a higher term. Plain Raft has nothing more to do.
///
/// The extensions discard what they knew about the previous term's leader.
pub(crate) fn on_new_term(replica: &mut Replica) {
    replica.leader_conflicts_with_committed_log = false;
}

/// Returns whether a snapshot may replace the committed entries up to `index`. In plain Raft, it
/// always may.
///
/// A witness has no state machine, so it must keep entries until the leader reports that enough
/// data nodes have stored them.
pub(crate) fn may_compact(replica: &Replica, index: LogIndex) -> bool {
    index <= replica.witness.discard_index || !replica.is_witness()
}

// A follower's handlers for the messages that plain Raft does not have.
impl Follower {
    /// Handles the leader's reminder that this node has acknowledged the log up to `promised`. If
    /// the log lacks that entry, the node has lost data and enters recovery.
    pub(crate) fn on_acknowledgement_reminder(
        &mut self,
        replica: &mut Replica,
        from: NodeId,
        promised: LogPosition,
    ) {
        if self.leader() == Some(from) {
            replica.start_recovery_if_entry_lost(promised);
            self.reset_election_timer(replica);
        }
    }

    /// Handles the leader's notice that the fence entry at index `fence` has invalidated this
    /// node's data directory. The node enters recovery, unless its directory is at least as new.
    pub(crate) fn on_fenced(&self, replica: &mut Replica, from: NodeId, fence: LogIndex) {
        if self.leader() == Some(from) {
            replica.start_recovery_if_fenced(fence);
        }
    }

    /// Handles the leader's notice that this recovering node has caught up, and may vote again.
    pub(crate) fn on_readmitted(&mut self, replica: &mut Replica, from: NodeId, trust: Trust) {
        if self.leader() == Some(from) {
            replica.accept_readmission(from, trust);
            self.reset_election_timer(replica);
        }
    }

    /// Handles a peer's request for the entries that follow `after`. The request is ignored while
    /// this node hears from a leader, because the leader replicates the entries anyway.
    pub(crate) fn on_peer_entries_request(
        &self,
        replica: &mut Replica,
        from: NodeId,
        after: LogPosition,
    ) {
        if !self.has_active_leader(replica) {
            peer_catch_up::on_entries_request(replica, from, after);
        }
    }

    /// Appends entries sent by a peer that is not the leader, and starts a pre-vote if the log has
    /// caught up with that peer's. The entries are ignored if this node has a leader that it does
    /// not suspect to be down.
    pub(crate) fn on_entries_from_peer(
        self,
        replica: &mut Replica,
        from: NodeId,
        lent: LentEntries,
    ) -> State {
        if self.leader().is_some() && !self.leader_failure_hints.suspects_leader() {
            return State::Follower(self);
        }
        let term = replica.term();
        let is_complete = peer_catch_up::append_entries_from_peer(replica, from, lent);
        // A node that has heard from no leader since it started waits for its election timeout,
        // because a third node may have even more entries.
        if is_complete && replica.last_leader_clock_sample.last_log_time_sample.is_some() {
            return PreCandidate::start_pre_vote(replica);
        }
        State::Follower(if replica.term() > term { self.into_leaderless() } else { self })
    }
}
