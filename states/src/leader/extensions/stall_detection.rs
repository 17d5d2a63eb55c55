//! Decides when a leader gives up leadership voluntarily. There is one rule: it does so if it
//! cannot serve writes and the other voters could.
//!
//! Heartbeats suppress elections, and they need neither a working disk nor large packets. So a
//! leader that cannot commit is not replaced automatically, and has to notice the problem itself.
//!
//! The leader does not try to diagnose its own fault. Instead, it checks for each other voter
//! whether that voter is to blame for the stall. A voter is to blame if it responds but has not
//! stored the next entry. It does not matter whether it is busy, distant, slow or out of space,
//! because no other leader would do better with it. If the voters that are not to blame form a
//! quorum without the leader, the fault must be the leader's.
//!
//! The leader then tries to transfer leadership. If that is impossible or fails, it steps down and
//! delays its own elections so that another node wins. Without such a quorum it remains the leader,
//! because it can still serve reads.

use messages::{LogIndex, NodeId};

use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::{Answer, Decision, Micros, Replica, Space, State, Time, quorum};

/// How long a stalled leader waits for progress before it gives up leadership, in election
/// timeouts.
const STALL_LIMIT_ELECTION_TIMEOUTS: u64 = 4;
/// For how long a leader that stepped down after a stall keeps delaying its elections, in election
/// timeouts. The period is long because several nodes may have the same fault, and each needs
/// seconds as leader to find that out.
const CAMPAIGN_BACKOFF_PERIOD_TIMEOUTS: u64 = 200;
/// The extra election delay of a leader that stepped down after a stall, in election timeouts. It
/// doubles with each further stall during the backoff period, because the other nodes may have
/// stalled once too, and may have slower clocks.
const INITIAL_CAMPAIGN_BACKOFF_TIMEOUTS: u64 = 4;
/// The maximum extra election delay of a leader that stepped down after repeated stalls, in
/// election timeouts.
const MAX_CAMPAIGN_BACKOFF_TIMEOUTS: u64 = 32;

/// Information about the other voters that the leader's server gathers from traffic outside the
/// Raft state machine. The leader uses it to decide whether to give up leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PeerObservations {
    /// The voters that will not start elections, because their data is corrupt or suspected to be.
    pub cannot_lead: Vec<NodeId>,
    /// The voters that are known to be running, but do not answer this leader's heartbeats.
    pub running_but_unreachable: Vec<NodeId>,
    /// The follower, if any, to which a snapshot transfer is making progress.
    pub receiving_snapshot: Option<NodeId>,
    /// Whether the data voters hold different data, and no majority shows which is correct.
    pub is_data_disputed: bool,
}

/// The state with which a leader detects that it cannot serve writes while other voters could, and
/// should therefore give up leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) struct StallDetector {
    /// The server's latest information about the other voters.
    pub observations: PeerObservations,
    /// The index of an entry that a follower persisted before the leader did, and how long the
    /// follower took. Used to extend the stall timeout when all disks are slow.
    follower_persist_latency: Option<(LogIndex, Micros)>,
    /// The current stall, if the leader is making no progress and seems to be at fault.
    stall: Option<Stall>,
}

/// A period in which this leader makes no progress, and no other voter is to blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stall {
    /// The index of the entry that the leader is trying to persist and commit.
    pending_index: LogIndex,
    /// When the stall was first detected.
    started_at: Time,
    /// When the leader last checked whether it is still stalled.
    last_checked_at: Time,
    /// When the leader steps down if no leadership transfer has succeeded by then. `None` until it
    /// has decided to give up leadership.
    step_down_deadline: Option<Time>,
}

/// The reason why a leader cannot serve writes at the moment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StallCause {
    /// The server has declared this node unfit to lead, for example because its data is corrupt.
    CampaigningDisabled,
    /// The leader's own disk is full.
    FullDisk,
    /// An entry is not committed yet, or not yet on this node's disk. That is normal for a while.
    PendingEntry,
    /// A witness has used up its log storage budget, so writes wait for a lagging data node.
    WitnessBudgetExhausted,
}

/// How much evidence the leader requires to conclude that the link to a follower drops entries.
#[derive(Clone, Copy)]
enum RequiredLossEvidence {
    /// A single lost message, which is enough to start timing a stall.
    OneLostMessage,
    /// Losses that have recurred for several election timeouts, which is required to give up
    /// leadership.
    PersistentMessageLosses,
}

impl Leader {
    /// Stores the server's latest information about the other voters.
    pub(crate) fn set_peer_observations(&mut self, observations: PeerObservations) {
        self.extensions.stall_detector.observations = observations;
    }

    /// Gives up leadership if this leader has been unable to serve writes for too long and the
    /// other voters could serve them. Tries a leadership transfer first, and otherwise steps down.
    /// Called once per heartbeat interval, and only while the leader is in contact with a quorum.
    pub(in crate::leader) fn resign_if_stalled(mut self, replica: &mut Replica) -> State {
        let pending_index =
            replica.commit_index.next().max(self.no_op_index).min(replica.log.last().index);
        self.clear_losses_of_unavailable_followers(replica);
        self.measure_follower_persist_latency(replica, pending_index);
        let is_avoidable = |it: &StallCause| {
            self.another_leader_could_serve_writes(
                replica,
                *it,
                pending_index,
                RequiredLossEvidence::OneLostMessage,
            )
        };
        let Some(obstacle) = self.stall_cause(replica, pending_index).filter(is_avoidable) else {
            self.extensions.stall_detector.stall = None;
            return State::Leader(self);
        };
        let new = Stall {
            pending_index,
            started_at: replica.now,
            last_checked_at: replica.now,
            step_down_deadline: None,
        };
        let mut stall = self
            .extensions
            .stall_detector
            .stall
            .filter(|stall| stall.pending_index == pending_index)
            .unwrap_or(new);
        if stall.step_down_deadline.is_none()
            && replica.now >= stall.started_at + self.stall_timeout(replica, obstacle)
            && self.another_leader_could_serve_writes(
                replica,
                obstacle,
                pending_index,
                RequiredLossEvidence::PersistentMessageLosses,
            )
            && !self.may_still_roll_back_joint_config(replica)
        {
            if obstacle == StallCause::FullDisk {
                replica.record_decision(Decision::NoSpace);
            }
            let is_transferring = replica
                .other_voters()
                .into_iter()
                .any(|peer| self.can_take_over(replica, peer, pending_index))
                && matches!(
                    self.on_transfer_request(replica, None),
                    Answer::TransferringLeadership(_)
                );
            let wait = if is_transferring { replica.config.election } else { Micros(0) };
            stall.step_down_deadline = Some(replica.now + wait);
        }
        if stall.step_down_deadline.is_some_and(|at| replica.now >= at) {
            // Roll back a membership change that has just become overdue.
            self.roll_back_joint_config(replica);
            return self.step_down_with_election_backoff(replica);
        }
        self.extensions.stall_detector.stall =
            Some(Stall { last_checked_at: replica.now, ..stall });
        State::Leader(self)
    }

    /// Returns why the leader cannot serve writes at the moment, or `None` if it can. `entry` is
    /// the index that it is trying to commit. The cause need not concern that entry: a full disk is
    /// one, too.
    fn stall_cause(&self, replica: &Replica, entry: LogIndex) -> Option<StallCause> {
        // Check the acknowledgements as well as the commit index, which advances only after the
        // current inputs are handled, or once a previous leader's lease has expired.
        let has_stored = |voter| match self.progress.get(&voter) {
            // Do not count a snapshot transfer as a stall. A new leader would restart the transfer,
            // and might also give up before it completes.
            Some(_)
                if self.extensions.stall_detector.observations.receiving_snapshot
                    == Some(voter) =>
            {
                true
            }
            Some(progress) => progress.quorum_match_index() >= entry,
            None => voter == replica.id,
        };
        let is_stored =
            replica.commit_index >= entry || quorum::is_quorum(replica.membership(), has_stored);
        if replica.fitness.campaigning_disabled {
            Some(StallCause::CampaigningDisabled)
        } else if replica.fitness.disk_space != Space::Enough {
            Some(StallCause::FullDisk)
        } else if !is_stored || replica.log.durable_index() < entry {
            Some(StallCause::PendingEntry)
        } else {
            (!replica.witness.data_nodes_blocking_writes.is_empty())
                .then_some(StallCause::WitnessBudgetExhausted)
        }
    }

    /// Returns how long a stall with this cause may last before the leader gives up leadership. The
    /// timeout includes twice a follower's write latency: if all disks are equally slow, the
    /// leader's write may take twice as long as a follower's, because it had to wait for an earlier
    /// sync.
    fn stall_timeout(&self, replica: &Replica, obstacle: StallCause) -> Micros {
        match obstacle {
            StallCause::CampaigningDisabled | StallCause::FullDisk => Micros(0),
            StallCause::PendingEntry | StallCause::WitnessBudgetExhausted => {
                let latency = self
                    .extensions
                    .stall_detector
                    .follower_persist_latency
                    .map_or(0, |(_, latency)| latency.0);
                Micros(STALL_LIMIT_ELECTION_TIMEOUTS * replica.config.election.0 + 2 * latency)
            }
        }
    }

    /// Records how long the first follower took to persist `entry`, if the leader has not persisted
    /// it yet.
    fn measure_follower_persist_latency(&mut self, replica: &Replica, entry: LogIndex) {
        self.extensions
            .stall_detector
            .follower_persist_latency
            .take_if(|(measured, _)| *measured != entry);
        let has_stored = |(node, progress): (&NodeId, &Progress)| {
            progress.quorum_match_index() >= entry && self.is_responsive(replica, *node)
        };
        if replica.log.durable_index() < entry && self.progress.iter().any(has_stored) {
            let appended = replica.log.time_at(entry).unwrap_or_default();
            let age = Micros(self.log_time(replica).0.saturating_sub(appended.0));
            self.extensions.stall_detector.follower_persist_latency.get_or_insert((entry, age));
        }
    }

    /// Returns whether the cluster could serve writes under another leader, given the cause of this
    /// leader's stall and the index `entry` that it is trying to commit.
    fn another_leader_could_serve_writes(
        &self,
        replica: &Replica,
        obstacle: StallCause,
        entry: LogIndex,
        evidence: RequiredLossEvidence,
    ) -> bool {
        let is_unfit = matches!(obstacle, StallCause::CampaigningDisabled | StallCause::FullDisk);
        // Require a current heartbeat reply, since the peer's disk may have filled up at the same
        // time as the leader's.
        let is_fit = |peer| {
            self.can_take_over(replica, peer, replica.log.last().index)
                && self.progress[&peer].acked_round() >= self.heartbeat_rounds.confirmed()
        };
        if is_unfit && replica.other_voters().into_iter().any(is_fit) {
            return true;
        }
        let helps = |voter| match obstacle {
            // A leader with corrupt data can still store entries as a follower.
            StallCause::CampaigningDisabled if voter == replica.id => true,
            // Only data nodes can free the witness's budget, by catching up.
            StallCause::WitnessBudgetExhausted if self.is_witness(replica, voter) => false,
            StallCause::CampaigningDisabled
            | StallCause::FullDisk
            | StallCause::PendingEntry
            | StallCause::WitnessBudgetExhausted => {
                self.is_blameless_for_stall(replica, voter, entry, evidence)
            }
        };
        // An abandoned data node may lack entries that the witness has discarded. Only committed
        // abandonments matter, because until then the witness keeps those entries.
        let abandoned = &replica.log.roles_at(replica.commit_index).abandoned;
        let could_win = |voter: NodeId| {
            helps(voter) && self.can_campaign(replica, voter) && !abandoned.contains(&voter)
        };
        quorum::is_quorum(replica.membership(), helps)
            && replica.other_voters().into_iter().any(could_win)
    }

    /// Returns whether another voter is not to blame for this leader's stall. That is so if the
    /// voter has stored `entry`, or lacks it for a reason that may be the leader's fault: the
    /// leader cannot reach the running voter, its entries are lost in transit, or it must first
    /// read earlier entries from its own stalled disk.
    fn is_blameless_for_stall(
        &self,
        replica: &Replica,
        voter: NodeId,
        entry: LogIndex,
        evidence: RequiredLossEvidence,
    ) -> bool {
        let Some(progress) = self.progress.get(&voter).filter(|it| it.counts_towards_quorum())
        else {
            return false;
        };
        if !self.is_responsive(replica, voter) {
            return self
                .extensions
                .stall_detector
                .observations
                .running_but_unreachable
                .contains(&voter);
        }
        let loses_entries = match evidence {
            RequiredLossEvidence::OneLostMessage => progress.losses_since_last_progress.has_any(),
            RequiredLossEvidence::PersistentMessageLosses => {
                let checked_at = self
                    .extensions
                    .stall_detector
                    .stall
                    .map_or(replica.now, |stall| stall.last_checked_at);
                progress.losses_since_last_progress.are_persistent(replica)
                    && self.has_recent_persistent_loss(replica, checked_at)
            }
        };
        let awaits_own_disk =
            progress.is_waiting_for_leader_disk_read() && replica.log.durable_index() < entry;
        !progress.is_disk_full()
            && (progress.quorum_match_index() >= entry || loses_entries || awaits_own_disk)
    }

    /// Returns whether a voter is eligible to become the leader, and has the log up to `index`.
    fn can_take_over(&self, replica: &Replica, voter: NodeId, index: LogIndex) -> bool {
        self.is_eligible_successor(replica, voter) && self.match_index(voter) >= Some(index)
    }

    /// Steps down, and delays this node's next elections. Without the delay it could be re-elected
    /// at once: its log may be the longest, so it would win every election that it starts in time.
    pub(in crate::leader) fn step_down_with_election_backoff(self, replica: &mut Replica) -> State {
        replica.record_decision(Decision::LostQuorum);
        replica.fitness.backoff_election_timeouts =
            match replica.is_in_election_backoff(replica.now) {
                true => (2 * replica.fitness.backoff_election_timeouts)
                    .min(MAX_CAMPAIGN_BACKOFF_TIMEOUTS),
                false => INITIAL_CAMPAIGN_BACKOFF_TIMEOUTS,
            };
        replica.fitness.election_backoff_until =
            replica.now + Micros(CAMPAIGN_BACKOFF_PERIOD_TIMEOUTS * replica.config.election.0);
        State::Follower(self.into_follower(replica))
    }
}
