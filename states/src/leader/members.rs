//! Membership changes (paper, section 6). A change of the voters uses joint consensus; any other
//! change takes a single entry. A membership entry takes effect as soon as it is in the log.
//!
//! The leader must never begin a change while another is in progress, nor before it has committed
//! an entry of its own term: only then does it know whether a change that it found in its log is
//! committed.

mod stalled;

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, LogIndex, MAX_LEASE_MICROS, Membership, NodeId, Payload};

use self::stalled::StalledJointConfig;
use super::Leader;
use super::extensions::hooks;
use super::progress::Progress;
use crate::{Answer, Decision, Micros, Replica, Time};

/// Number of election timeouts within which the old and the new majority must commit a joint
/// configuration before the leader rolls it back. No later entry can be committed meanwhile. Also
/// how long a committed joint configuration may stall before it is reverted.
const JOINT_DEADLINE_ELECTION_TIMEOUTS: u64 = 2;
/// Number of election timeouts for which no learner is promoted after a membership change was
/// rolled back.
const PROMOTION_BACKOFF_ELECTION_TIMEOUTS: u64 = 20;
/// Maximum number of election timeouts for which the leader keeps replicating to a removed member,
/// so that the member learns of its removal and does not start elections.
const REMOVAL_NOTICE_ELECTION_TIMEOUTS: u64 = 10;

/// The leader's state and timers for membership changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct MembershipChanges {
    /// The joint configuration that this leader has appended, until it is committed or rolled back.
    uncommitted_joint: Option<Box<UncommittedJointConfig>>,
    /// Learners that the server has asked the leader not to promote automatically for now.
    learners_with_deferred_promotion: Vec<NodeId>,
    /// No learner is promoted before this time, because the last membership change was rolled back.
    no_promotion_until: Time,
    /// When the leader gives up replicating to removed members that have not yet received the entry
    /// that removes them. `None` if there are no such members.
    removal_notice_deadline: Option<Time>,
    /// Set while the leader cannot leave a committed joint configuration, because too few of the
    /// new voters that store the full data (non-witnesses) have caught up.
    stalled_joint_config: Option<StalledJointConfig>,
}

/// A joint configuration that this leader has appended but not yet committed, with the information
/// needed to roll it back.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct UncommittedJointConfig {
    /// Index of the entry that holds the joint configuration.
    index: LogIndex,
    /// The change is rolled back if its entry is not committed by this time.
    commit_deadline: Time,
    /// The membership before the change, which a rollback restores.
    previous_membership: Arc<Membership>,
}

impl Leader {
    /// Handles a request to change the membership to `wanted`, which must be derived from the
    /// current membership and carry its version. Appends a joint configuration if the voters
    /// differ, and otherwise the new membership itself. Returns the entry's position, or the reason
    /// for rejecting the request.
    pub(crate) fn on_membership_change(
        &mut self,
        replica: &mut Replica,
        wanted: Arc<Membership>,
    ) -> Answer {
        let present = replica.membership();
        if replica.config.is_plain_protocol() {
            return Answer::LevelTooLow(replica.id, replica.log.level());
        }
        if wanted.version != present.version {
            return Answer::MembershipVersionMismatch(present.version);
        }
        if !self.may_change_membership(replica) {
            return Answer::MembershipChangeInProgress;
        }
        if wanted.is_joint() || wanted.voters.is_empty() || wanted.lease > MAX_LEASE_MICROS {
            return Answer::InvalidMembership;
        }
        // `prepare_membership_change` may append an entry, which no member can have yet. So take the last
        // index now, and require members to be caught up only to there.
        let (present, last) = (Arc::clone(present), replica.log.last().index);
        let wanted = match self.prepare_membership_change(replica, &wanted) {
            Ok(wanted) => Arc::new(wanted),
            Err(refusal) => return refusal,
        };
        if wanted.voters == present.voters {
            let mut next = Membership { version: present.version + 1, ..(*wanted).clone() };
            next.learners.retain(|learner| !next.voters.contains(&learner.node));
            next.forget_strangers();
            return self.append_membership(replica, next);
        }
        let begun = Membership { voters: present.voters.clone(), ..(*wanted).clone() };
        let voters = wanted.voters.clone();
        self.enter_joint_config(replica, &begun, voters, last)
    }

    /// Returns whether a membership change may begin: this leader has committed an entry of its own
    /// term, and the latest membership is committed and is not a joint configuration.
    pub(super) fn may_change_membership(&self, replica: &Replica) -> bool {
        replica.commit_index >= self.no_op_index
            && replica.log.membership_index() <= replica.commit_index
            && !replica.membership().is_joint()
    }

    /// Starts a change of the voters by appending the joint configuration of `members` and
    /// `next_voters`. Rejects the change unless a majority of the new voters is responsive and
    /// caught up to index `last`, because otherwise the cluster might be unable to commit.
    fn enter_joint_config(
        &mut self,
        replica: &mut Replica,
        members: &Membership,
        next_voters: BTreeSet<NodeId>,
        last: LogIndex,
    ) -> Answer {
        let has_log =
            |voter| voter == replica.id || self.is_live_and_pipelined_through(replica, voter, last);
        if let Some(refusal) = self.check_next_voters(replica, &next_voters, has_log) {
            return refusal;
        }
        let previous_membership = Arc::clone(replica.membership());
        let answer = self.append_membership(replica, members.towards(next_voters));
        if let Answer::Appended(position) = answer {
            replica.record_decision(Decision::ChangesVoters(position.index));
            let commit_deadline =
                after_election_timeouts(replica, JOINT_DEADLINE_ELECTION_TIMEOUTS);
            self.membership_changes.uncommitted_joint = Some(Box::new(UncommittedJointConfig {
                index: position.index,
                commit_deadline,
                previous_membership,
            }));
        }
        answer
    }

    /// Returns whether a member is caught up: it was heard from within an election timeout, counts
    /// towards quorums, and all entries that it lacks are in flight to it.
    fn is_live_and_fully_pipelined(&self, replica: &Replica, member: NodeId) -> bool {
        self.is_live_and_pipelined_through(replica, member, replica.log.last().index)
    }

    /// Returns whether a member is caught up to index `last`: it was heard from within an election
    /// timeout, counts towards quorums, and has or is being sent all entries up to there. A standby
    /// (a learner at a remote site) may lag by one more batch.
    pub(super) fn is_live_and_pipelined_through(
        &self,
        replica: &Replica,
        member: NodeId,
        last: LogIndex,
    ) -> bool {
        let keeps_up = |progress: &Progress| {
            let waiting = hooks::tolerated_lag_entries(replica, member, progress);
            progress.counts_towards_quorum()
                && progress.is_pipelined_through(LogIndex(last.0.saturating_sub(waiting)))
        };
        self.is_recently_heard(replica, member) && self.progress.get(&member).is_some_and(keeps_up)
    }

    /// Returns whether the leader has heard from this member within the last election timeout, and
    /// has not lost the connection since. Keep-alives do not count.
    pub(super) fn is_recently_heard(&self, replica: &Replica, member: NodeId) -> bool {
        let heard = self.progress.get(&member).and_then(Progress::supported_level_and_report_time);
        heard.is_some_and(|(_, at)| replica.now < at + replica.config.election)
    }

    /// Takes the next step of a membership change, if one is due: rolls back a joint configuration
    /// that was not committed in time, leaves a committed one, or promotes learners that have
    /// caught up. Also stops replicating to removed members.
    pub(super) fn advance_membership_change(&mut self, replica: &mut Replica) {
        self.stop_replicating_to_removed(replica);
        if replica.commit_index < self.no_op_index {
            return;
        }
        if replica.log.membership_index() > replica.commit_index {
            if self
                .membership_changes
                .uncommitted_joint
                .as_ref()
                .is_some_and(|joint| replica.now >= joint.commit_deadline)
            {
                self.roll_back_joint_config(replica);
            }
            return;
        }
        self.membership_changes.uncommitted_joint = None;
        if replica.membership().is_joint() {
            self.leave_joint_config(replica);
        } else if replica.now >= self.membership_changes.no_promotion_until {
            self.promote_ready_learners(replica);
        }
    }

    /// Leaves a committed joint configuration by appending the configuration with only the new
    /// voters. A leader that is not among them instead transfers leadership to one that is, which
    /// then completes the change. If the new voters are not ready, the change may be reverted.
    fn leave_joint_config(&mut self, replica: &mut Replica) {
        if !self.may_leave_joint_consensus(replica) {
            return self.revert_joint_config_if_stalled(replica);
        }
        self.membership_changes.stalled_joint_config = None;
        if !replica.membership().next_voters.contains(&replica.id) {
            if self.transfer.is_none() {
                self.on_transfer_request(replica, None);
            }
            return;
        }
        let members = replica.membership().changed();
        if let Answer::Appended(position) = self.append_membership(replica, members) {
            replica.record_decision(Decision::ChangedVoters(position.index));
        }
    }

    /// Sets the learners that must not be promoted automatically, replacing the previous list.
    pub(crate) fn defer_promotion(&mut self, learners: Vec<NodeId>) {
        self.membership_changes.learners_with_deferred_promotion = learners;
    }

    /// Starts a membership change that turns learners into voters, if any are marked to join and
    /// have caught up. The same change removes the voters that they replace.
    fn promote_ready_learners(&mut self, replica: &mut Replica) {
        let members = replica.membership();
        if members.learners.is_empty() {
            return;
        }
        let is_ready = |learner: &&Learner| {
            learner.joins
                && !self.membership_changes.learners_with_deferred_promotion.contains(&learner.node)
                && self.is_live_and_fully_pipelined(replica, learner.node)
        };
        let mut ready: Vec<&Learner> = members.learners.iter().filter(is_ready).collect();
        self.select_learners_to_promote(replica, &mut ready);
        if ready.is_empty() {
            return;
        }
        let mut voters = members.voters.clone();
        for learner in ready {
            voters.insert(learner.node);
            voters.retain(|voter| !learner.replaces.contains(voter));
        }
        let members = Arc::clone(members);
        self.enter_joint_config(replica, &members, voters, replica.log.last().index);
    }

    /// Rolls back this leader's uncommitted joint configuration, if there is one, by appending the
    /// previous membership again. Only the leader that began the change may do this, in the same
    /// term and before the change is committed: a later leader would complete the change instead.
    pub(super) fn roll_back_joint_config(&mut self, replica: &mut Replica) {
        let Some(joint) = &self.membership_changes.uncommitted_joint else { return };
        if joint.index <= replica.commit_index || joint.index != replica.log.membership_index() {
            return;
        }
        let version = replica.membership().version + 1;
        let before = Membership { version, ..(*joint.previous_membership).clone() };
        if let Answer::Appended(position) = self.append_membership(replica, before) {
            replica.record_decision(Decision::TakesChangeBack(position.index));
            self.membership_changes.uncommitted_joint = None; // only on success, so that a full disk causes a retry
            self.membership_changes.no_promotion_until =
                after_election_timeouts(replica, PROMOTION_BACKOFF_ELECTION_TIMEOUTS);
        }
    }

    /// Returns whether this leader has appended a joint configuration that is neither committed nor
    /// past its deadline. If so, it must stay leader, because no other leader may roll it back.
    pub(super) fn may_still_roll_back_joint_config(&self, replica: &Replica) -> bool {
        let is_open = |joint: &UncommittedJointConfig| {
            joint.index > replica.commit_index && replica.now < joint.commit_deadline
        };
        self.membership_changes.uncommitted_joint.as_deref().is_some_and(is_open)
    }

    /// Appends a membership entry, starts replicating to added members, and sets the deadline for
    /// replicating to removed ones. Returns the entry's position, or the reason why it cannot be
    /// appended now.
    fn append_membership(&mut self, replica: &mut Replica, members: Membership) -> Answer {
        let payload = Payload::Members(Arc::new(members));
        if let Some(refusal) = self.proposal_rejection(replica, &payload) {
            return refusal;
        }
        let position = self.append(replica, payload);
        let followers: BTreeSet<NodeId> = replica.other_members().into_iter().collect();
        if self.progress.keys().any(|peer| !followers.contains(peer)) {
            self.membership_changes.removal_notice_deadline =
                Some(after_election_timeouts(replica, REMOVAL_NOTICE_ELECTION_TIMEOUTS));
        }
        let next = replica.log.last().index.next();
        for peer in followers {
            let new = || Progress::new(next, None, replica.now);
            self.progress.entry(peer).or_insert_with(new);
        }
        Answer::Appended(position)
    }

    /// Stops replicating to removed members once they have the latest membership entry, and so know
    /// of their removal, or once the deadline for sending it has passed.
    fn stop_replicating_to_removed(&mut self, replica: &Replica) {
        let Some(until) = self.membership_changes.removal_notice_deadline else { return };
        let (members, index) = (replica.membership(), replica.log.membership_index());
        let stays = |peer: &NodeId, progress: &Progress| {
            members.is_member(*peer) || (progress.match_index() < index && replica.now < until)
        };
        self.progress.retain(|peer, progress| stays(peer, progress));
        self.reads.retain_followers(|peer| self.progress.contains_key(peer));
        if self.progress.keys().all(|peer| members.is_member(*peer)) {
            self.membership_changes.removal_notice_deadline = None;
        }
    }
}

/// Returns the time that is `timeouts` election timeouts from now.
fn after_election_timeouts(replica: &Replica, timeouts: u64) -> Time {
    replica.now + Micros(timeouts * replica.config.election.0)
}
