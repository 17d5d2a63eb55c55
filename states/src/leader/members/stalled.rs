//! A committed change of the voters that cannot end, because the next voters include a witness and
//! too few of their data nodes hold the log. Nothing is released meanwhile, and no other change can
//! begin, so the leader *reverts* the change: it states the old voters again.
//!
//! That is as safe as ending the change, because a joint configuration is symmetric. This leader has
//! committed an entry of its term with both majorities. So a log in which an earlier leader has
//! ended the change is behind those of most new voters, and wins no election any more.

use std::collections::BTreeSet;

use messages::{Learner, Level, Membership, NodeId};

use super::{REST, TIMEOUT, after};
use crate::leader::Leader;
use crate::{Answer, Decision, Replica, Time};

/// The state of a committed change that waits for data nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Stalled {
    /// The data nodes have until this time to catch up.
    WaitsUntil(Time),
    /// This leader is not among the old voters, and lets one of them revert the change.
    HandsOver,
}

impl Leader {
    /// Reverts the committed change of the voters, once it has waited long enough.
    pub(super) fn revert_if_stalled(&mut self, replica: &mut Replica) {
        let first = Stalled::WaitsUntil(after(replica, TIMEOUT));
        let stalled = *self.changes.stalled.get_or_insert(first);
        let waits = matches!(stalled, Stalled::WaitsUntil(until) if replica.now < until);
        if waits || !self.may_revert(replica) {
            return;
        }
        if !replica.membership().voters.contains(&replica.id) {
            self.changes.stalled = Some(Stalled::HandsOver);
            if self.transfer.is_none() {
                self.on_transfer(replica, None);
            }
            return;
        }
        let members = reverted(replica.membership());
        if let Answer::Appended(position) = self.append_members(replica, members) {
            replica.decide(Decision::TakesChangeBack(position.index));
            (self.changes.stalled, self.changes.rest) = (None, after(replica, REST));
        }
    }

    /// Returns whether the change waits because of a witness, and the old voters hold all that the
    /// witness may have dropped. This program releases entries only once they do. But below level
    /// 13, an earlier leader may have run version 0.4.0, which stops counting the old voters as soon
    /// as it has appended the end of the change.
    fn may_revert(&self, replica: &Replica) -> bool {
        let members = replica.membership();
        let is_own_change = replica.log.membership_at(self.no_op).version < members.version;
        members.next_voters.iter().any(|voter| self.is_witness(replica, *voter))
            && (replica.log.level() >= Level::THIRTEENTH
                || is_own_change
                || self.data_nodes_hold(replica, &members.voters, self.no_op))
    }

    /// Returns the voters that remain when the present change, if there is one, is over.
    pub(in crate::leader) fn remaining_voters<'a>(
        &self,
        members: &'a Membership,
    ) -> &'a BTreeSet<NodeId> {
        let reverts = self.changes.stalled == Some(Stalled::HandsOver);
        if members.is_joint() && !reverts { &members.next_voters } else { &members.voters }
    }
}

/// Returns the members that follow a joint configuration if its change is reverted. The new voters
/// become learners again, and are promoted when they keep up. If several of them were to replace
/// voters, the log no longer says who replaces whom, so they wait for the operator.
fn reverted(joint: &Membership) -> Membership {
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
