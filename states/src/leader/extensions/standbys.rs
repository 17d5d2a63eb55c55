//! A *standby* is a learner at another site, recorded as such in a `Roles` entry in the log. A
//! planned takeover by that site records the current voters as standbys too, and is then an
//! ordinary membership change.
//!
//! The leader must append the `Roles` entry before the membership change, so that no log contains
//! the change without the roles.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, MemberRoles, Membership, NodeId, Payload};

use crate::leader::Leader;
use crate::{Answer, Replica};

impl Leader {
    /// Prepares a requested membership change by appending a `Roles` entry that adds its
    /// [new standbys](Learner::new_standby_placeholder) and drops standbys that are no longer members. Appends
    /// nothing if the roles are unchanged. Returns `wanted` with the new standbys replaced by plain
    /// learners.
    pub(in crate::leader) fn append_standby_roles(
        &mut self,
        replica: &mut Replica,
        wanted: &Membership,
    ) -> Result<Membership, Answer> {
        let (present, mut wanted) = (replica.membership(), wanted.clone());
        let asked =
            wanted.learners.extract_if(.., |it| *it == Learner::new_standby_placeholder(it.node));
        let new = BTreeSet::from_iter(asked.map(|learner| learner.node));
        // A witness has no state machine, so it cannot be a standby.
        if new.iter().any(|node| !self.kind_of(replica, *node).holds_data()) {
            return Err(Answer::InvalidMembership);
        }
        let mut roles = MemberRoles::clone(replica.log.roles());
        let plain = |node| Learner { node, joins: false, replaces: BTreeSet::new() };
        wanted.learners.extend(new.iter().copied().map(plain));
        roles.update_sites(present, &wanted);
        roles.standbys.retain(|node| present.is_member(*node));
        roles.standbys.extend(&new);
        if roles != **replica.log.roles() {
            let payload = Payload::Roles(Arc::new(roles));
            if let Some(refusal) = self.proposal_rejection(replica, &payload) {
                return Err(refusal);
            }
            self.append(replica, payload);
        }
        Ok(wanted)
    }
}

impl Replica {
    /// Returns whether a member is a standby (a learner at another site, which can take over),
    /// according to this node's log.
    pub fn is_standby(&self, node: NodeId) -> bool {
        self.log.roles().is_standby(self.membership(), node)
    }
}
