//! The hooks through which the core leader algorithm calls the extensions. Each comment first says
//! what plain Raft does at that point, which is all that a reader of the core algorithm needs.

use std::collections::{BTreeMap, BTreeSet};

use messages::{
    Heartbeat, HeartbeatReply, Learner, LogIndex, LogTime, Membership, NodeId, Payload, Round,
    TermStart,
};

use super::clock::LogClock;
use super::leases::ReadLeaseState;
use super::stall_detection::StallDetector;
use super::wall_clocks::WallClocks;
use super::witnesses::WitnessTracker;
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Answer, Replica, Time, WallTime, quorum};

/// The part of a leader's state that plain Raft does not have, with one field for each extension.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::leader) struct Extensions {
    /// The clock that timestamps new log entries.
    pub log_clock: LogClock,
    /// Readings of the members' wall clocks, which are compared to find wrong ones.
    pub wall_clocks: WallClocks,
    /// Whether this leader may hold a read lease, and whether an earlier leader still may.
    pub leases: ReadLeaseState,
    /// Detects that this leader cannot serve writes, and should let another node lead.
    pub stall_detector: Box<StallDetector>,
    /// What this leader knows about witnesses, which are voters without a state machine.
    pub witnesses: WitnessTracker,
}

impl Extensions {
    /// Creates the extensions' state for a node that has just won an election. `walls` holds the
    /// voters' wall clocks. `is_successor` is true if the election followed a leadership transfer.
    pub fn on_elected(
        replica: &mut Replica,
        walls: &BTreeMap<NodeId, WallTime>,
        is_successor: bool,
    ) -> Extensions {
        // A recovering node can only win in a new cluster, where it had no data to lose.
        replica.finish_recovery();
        Extensions {
            log_clock: LogClock::start(replica, walls),
            leases: ReadLeaseState::start(replica, is_successor),
            wall_clocks: WallClocks::start(replica, walls),
            stall_detector: Box::default(),
            witnesses: WitnessTracker::default(),
        }
    }

    /// Returns whether the leader may advance its commit index. In plain Raft, it always may.
    ///
    /// With read leases, a new leader waits until the previous leader's lease has expired.
    pub fn may_commit(&mut self, now: Time) -> bool {
        !self.leases.must_defer_commits(now)
    }

    /// Returns when an extension needs the leader to run again, which is when the previous leader's
    /// read lease expires. Plain Raft has no such timer.
    pub fn deadline(&self) -> Option<Time> {
        self.leases.commits_deferred_until()
    }

    /// Handles a follower's heartbeat reply, of which plain Raft uses only the round number.
    ///
    /// The extensions record the follower's wall clock and, if it is a witness, its storage budget.
    pub fn on_heartbeat_reply(&mut self, replica: &Replica, from: NodeId, reply: &HeartbeatReply) {
        self.wall_clocks.record_sample(replica, from, WallTime(reply.wall_clock), replica.now);
        self.witnesses.record_budget(from, reply.budget);
    }
}

impl Leader {
    /// Returns the timestamp (log time) that an entry would get if it were appended now.
    pub(crate) fn log_time(&self, replica: &Replica) -> LogTime {
        self.extensions.log_clock.clone().read(replica.now, replica.wall_time)
    }

    /// Returns an extension's reason to reject a proposed entry. Plain Raft has none.
    ///
    /// The reasons are full disks, and a witness that has no room for more commands.
    pub(crate) fn check_proposal(&self, replica: &Replica, payload: &Payload) -> Option<Answer> {
        if !self.quorum_has_disk_space_for(replica, payload) {
            return Some(Answer::DiskFull);
        }
        let awaits_data_node = matches!(payload, Payload::Batch(_))
            && !replica.witness.data_nodes_blocking_writes.is_empty();
        awaits_data_node.then_some(Answer::Busy)
    }

    /// Runs each time before the leader tries to advance the commit index. Plain Raft does nothing
    /// here.
    ///
    /// The leader compares the members' wall clocks, and may append an entry that records their
    /// median.
    pub(in crate::leader) fn before_commit(&mut self, replica: &mut Replica) {
        self.compare_wall_clocks(replica);
    }

    /// Runs each time after the leader has tried to advance the commit index. Plain Raft does
    /// nothing here.
    ///
    /// The leader decides which entries a witness may discard.
    pub(in crate::leader) fn after_commit(&mut self, replica: &mut Replica) {
        self.update_witness_state(replica);
    }

    /// Runs each time after the leader has sent any heartbeats that were due. Plain Raft does
    /// nothing here.
    ///
    /// The leader readmits followers that had lost data and have caught up.
    pub(in crate::leader) fn after_heartbeats(&mut self, replica: &mut Replica) {
        self.advance_readmissions(replica);
    }

    /// Answers pending reads without a round of heartbeats if the leader holds a read lease. Plain
    /// Raft never does that. Returns whether a round should be sent to renew the lease.
    pub(in crate::leader) fn serve_reads_without_heartbeat_round(
        &mut self,
        replica: &mut Replica,
    ) -> bool {
        self.serve_reads_with_lease(replica)
    }

    /// Builds a heartbeat. In plain Raft, it consists of `round` and `commit`.
    ///
    /// The extensions add the leader's log time, a description of the first entry of its term, the
    /// nodes with wrong wall clocks, and the state of the witness's log retention.
    pub(in crate::leader) fn build_heartbeat(
        &self,
        replica: &Replica,
        round: Round,
        commit: LogIndex,
    ) -> Heartbeat {
        let log_time = self.log_time(replica);
        let is_committed = replica.commit_index >= self.no_op_index;
        let term_start = TermStart { index: self.no_op_index, time: self.no_op_time, is_committed };
        let wrong_clocks = replica.last_leader_clock_sample.wrong_clocks.clone();
        let (witness_discard_index, data_nodes_blocking_writes) =
            (replica.witness.discard_index, replica.witness.data_nodes_blocking_writes.clone());
        Heartbeat {
            round,
            commit,
            log_time,
            wrong_clocks,
            term_start,
            witness_discard_index,
            data_nodes_blocking_writes,
        }
    }

    /// Called when the leader steps down. Plain Raft has nothing to save.
    ///
    /// The node remembers its log time, in order to continue from it if it leads again.
    pub(in crate::leader) fn on_step_down(&self, replica: &mut Replica) {
        replica.last_leader_clock_sample.last_log_time_sample =
            Some((self.log_time(replica), replica.now));
        replica.last_leader_clock_sample.sample_term = replica.log.last().term;
    }

    /// Returns the membership to append for a requested change. In plain Raft, that is `wanted`.
    ///
    /// If the change adds standbys (learners at another site), an entry that records their role is
    /// appended first.
    pub(in crate::leader) fn prepare_membership_change(
        &mut self,
        replica: &mut Replica,
        wanted: &Membership,
    ) -> Result<Membership, Answer> {
        self.append_standby_roles(replica, wanted)
    }

    /// Returns the reason to reject a membership change to these voters, or `None` if it may start.
    /// In plain Raft, the only reason is that `has_log` is false for half of them or more.
    ///
    /// A witness does not count towards that majority, and a cluster can have only one witness.
    pub(in crate::leader) fn check_next_voters(
        &self,
        replica: &Replica,
        voters: &BTreeSet<NodeId>,
        has_log: impl Fn(NodeId) -> bool,
    ) -> Option<Answer> {
        let is_witness = |voter| self.is_witness(replica, voter);
        if quorum::witness_rule_violation(voters, is_witness).is_some() {
            return Some(Answer::InvalidMembership);
        }
        let is_ready = |voter| self.is_known_data_node(replica, voter) && has_log(voter);
        if !quorum::is_majority(voters, is_ready) {
            let lags =
                voters.iter().copied().find(|voter| !is_ready(*voter) && !is_witness(*voter));
            return Some(lags.map_or(Answer::InvalidMembership, Answer::NewVoterLagging));
        }
        None
    }

    /// Returns whether the leader may leave a committed joint configuration. In plain Raft, it
    /// always may.
    ///
    /// A witness may have discarded entries that only the outgoing voters hold, so the change waits
    /// until a majority of the incoming voters has them, not counting the witness.
    pub(in crate::leader) fn may_leave_joint_consensus(&self, replica: &Replica) -> bool {
        let (next, begun) = (&replica.membership().next_voters, replica.log.membership_index());
        self.data_node_majority_has_stored(replica, next, begun)
    }

    /// Filters `ready`, the learners that have caught up, down to those that become voters now. In
    /// plain Raft, all of them do.
    ///
    /// A witness is promoted last and on its own, so that a witness which the configuration cannot
    /// accept does not block the promotion of other learners.
    pub(in crate::leader) fn select_learners_to_promote(
        &self,
        replica: &Replica,
        ready: &mut Vec<&Learner>,
    ) {
        let is_witness = |learner: &&Learner| self.is_witness(replica, learner.node);
        match ready.iter().all(is_witness) {
            true => ready.truncate(1),
            false => ready.retain(|learner| !is_witness(learner)),
        }
    }
}

/// Returns how many unsent entries a member may lack and still count as caught up. In plain Raft,
/// none.
///
/// A standby (a learner at a distant site) may lack one batch, because under write load some
/// entries are always waiting for its next acknowledgement.
pub(in crate::leader) fn tolerated_lag_entries(
    replica: &Replica,
    member: NodeId,
    progress: &Progress,
) -> u64 {
    if replica.is_standby(member) { progress.next_append_entry_count(replica) } else { 0 }
}
