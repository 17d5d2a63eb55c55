//! Receiving a snapshot from the leader, in any role (paper, section 7).

use messages::{NodeId, SnapshotMeta, Term};

use super::terms::report_if_implausible_term;
use crate::{Decision, Follower, Replica, State};

impl State {
    /// Handles a snapshot chunk (InstallSnapshot in the paper). Like AppendEntries, it proves that
    /// the sender is the leader of `term`, so a candidate becomes its follower.
    pub(super) fn on_snapshot_part(
        self,
        replica: &mut Replica,
        from: NodeId,
        term: Term,
        meta: SnapshotMeta,
        complete: bool,
    ) -> State {
        if from == replica.id {
            replica
                .record_decision(Decision::Impossible(from, "a message in this node's own name"));
            return self;
        }
        if report_if_implausible_term(replica, from, term) {
            return self;
        }
        let state = self.step_down_if_higher_term(replica, term);
        if term < replica.term() {
            return state; // the stale leader learns the new term from heartbeat replies
        }
        if state.could_be_leader(replica, from)
            && replica.reject_snapshot_on_log_conflict(from, meta.position)
        {
            return state.forget_leader();
        }
        let mut follower = match state {
            State::Follower(follower) => follower,
            State::PreCandidate(candidate) => candidate.into_follower(replica),
            State::Candidate(_) => Follower::new(replica),
            State::Leader(_) => {
                replica.record_decision(Decision::Impossible(from, "two leaders in one term"));
                return state;
            }
        };
        follower.on_snapshot_part(replica, from, meta, complete);
        State::Follower(follower)
    }

    /// Installs a received snapshot, after the server has loaded it into a new state machine. The
    /// snapshot is skipped if the log has caught up in the meantime.
    pub(super) fn on_snapshot_restored(
        mut self,
        replica: &mut Replica,
        meta: SnapshotMeta,
    ) -> State {
        match &mut self {
            State::Follower(follower) => follower.on_snapshot_restored(replica, meta),
            // A leader has every committed entry (paper, section 5.4).
            State::Leader(_) => {}
            // The snapshot may show that a voter's data directory was replaced, which invalidates a
            // vote that this candidate has already counted. Abandon the election.
            State::Candidate(_) if !meta.fences.is_empty() => {
                replica.on_snapshot_restored(meta);
                return self.into_follower(replica);
            }
            State::PreCandidate(_) | State::Candidate(_) => replica.on_snapshot_restored(meta),
        }
        self
    }
}
