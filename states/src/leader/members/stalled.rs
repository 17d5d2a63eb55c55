//! Reverts a change of the voters that is stuck in a committed joint configuration.
//!
//! This happens when the new voters include a witness (a voter that keeps only recent entries and
//! has no state machine), and too few of the other new voters, the *data nodes*, have the log.
//! Meanwhile the witness may not drop any entries and no other change can begin. So the leader
//! *reverts* the change: it appends a configuration with only the old voters.
//!
//! That is as safe as completing the change, because a joint configuration is symmetric. This
//! leader has committed an entry of its term with both majorities. So any log in which an earlier
//! leader completed the change is behind the logs of a majority of the new voters, and can no
//! longer win an election.

use std::collections::BTreeSet;

use messages::{Learner, Level, Membership, NodeId};

use super::{
    JOINT_DEADLINE_ELECTION_TIMEOUTS, PROMOTION_BACKOFF_ELECTION_TIMEOUTS, after_election_timeouts,
};
use crate::leader::Leader;
use crate::{Answer, Decision, Replica, Time};

/// The state of a committed joint configuration that the leader cannot leave, because too few of
/// the new voters that store the full data (non-witnesses) have caught up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum StalledJointConfig {
    /// The new voters have until this time to catch up. After that, the change may be reverted.
    WaitingUntil(Time),
    /// This leader is not one of the old voters, so it is transferring leadership to one of them,
    /// which will revert the change.
    TransferringLeadership,
}

impl Leader {
    /// Reverts a committed joint configuration to the old voters, once it has been stalled for long
    /// enough and reverting is safe. The first call starts the timer. A leader that is not one of
    /// the old voters transfers leadership to one of them instead.
    pub(super) fn revert_joint_config_if_stalled(&mut self, replica: &mut Replica) {
        let first = StalledJointConfig::WaitingUntil(after_election_timeouts(
            replica,
            JOINT_DEADLINE_ELECTION_TIMEOUTS,
        ));
        let stalled = *self.membership_changes.stalled_joint_config.get_or_insert(first);
        let waits =
            matches!(stalled, StalledJointConfig::WaitingUntil(until) if replica.now < until);
        if waits || !self.may_revert_joint_config(replica) {
            return;
        }
        if !replica.membership().voters.contains(&replica.id) {
            self.membership_changes.stalled_joint_config =
                Some(StalledJointConfig::TransferringLeadership);
            if self.transfer.is_none() {
                self.on_transfer_request(replica, None);
            }
            return;
        }
        let members = reverted_membership(replica.membership());
        if let Answer::Appended(position) = self.append_membership(replica, members) {
            replica.record_decision(Decision::TakesChangeBack(position.index));
            (
                self.membership_changes.stalled_joint_config,
                self.membership_changes.no_promotion_until,
            ) = (None, after_election_timeouts(replica, PROMOTION_BACKOFF_ELECTION_TIMEOUTS));
        }
    }

    /// Returns whether a stalled joint configuration may be reverted: the new voters include a
    /// witness (a voter that keeps only recent entries), and the old voters have every entry that
    /// the witness may have dropped.
    ///
    /// A leader lets a witness drop entries only once the old voters have them. But a change that
    /// was logged below level 13 needs an explicit check: its leader may have run version 0.4.0,
    /// which stops counting the old voters as soon as it has appended the final configuration.
    fn may_revert_joint_config(&self, replica: &Replica) -> bool {
        let members = replica.membership();
        let logged_at = replica.log.level_at(replica.log.membership_index());
        members.next_voters.iter().any(|voter| self.is_witness(replica, *voter))
            && (logged_at >= Level::THIRTEENTH
                || self.data_node_majority_has_stored(replica, &members.voters, self.no_op_index))
    }

    /// Returns the nodes that will be voters once the membership change in progress is over: the
    /// new voters, or the old ones if leadership is being transferred to revert the change. Without
    /// a change in progress, returns the current voters.
    pub(in crate::leader) fn voters_after_change<'a>(
        &self,
        members: &'a Membership,
    ) -> &'a BTreeSet<NodeId> {
        let reverts = self.membership_changes.stalled_joint_config
            == Some(StalledJointConfig::TransferringLeadership);
        if members.is_joint() && !reverts { &members.next_voters } else { &members.voters }
    }
}

/// Returns the membership that results from reverting a joint configuration to its old voters.
///
/// The added voters become learners again, and are promoted when they have caught up. If there are
/// several and the change also removed voters, the log no longer says who replaces whom, so they
/// stay learners until the operator acts.
fn reverted_membership(joint: &Membership) -> Membership {
    let new = Vec::from_iter(joint.next_voters.difference(&joint.voters).copied());
    let leaving = &joint.voters - &joint.next_voters;
    let joins = new.len() == 1 || leaving.is_empty();
    let replaces = if joins { leaving } else { BTreeSet::new() };
    let mut members =
        Membership { version: joint.version + 1, next_voters: BTreeSet::new(), ..joint.clone() };
    // A voter that was to become a learner stays a voter.
    members.learners.retain(|learner| !joint.voters.contains(&learner.node));
    let learner = |node| Learner { node, joins, replaces: replaces.clone() };
    members.learners.extend(new.into_iter().map(learner));
    members
}
