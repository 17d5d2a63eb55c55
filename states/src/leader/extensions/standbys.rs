//! A *standby* is a learner at another site, which the log marks. A planned takeover marks the voters
//! too, and is then an ordinary change of the voters. Must never append a change before its marks,
//! so that no log has one without them.

use std::collections::BTreeSet;
use std::sync::Arc;

use messages::{Learner, Level, Membership, NodeId, Payload, Roles};

use crate::leader::Leader;
use crate::{Answer, Replica};

impl Leader {
    /// Marks the [new standbys](Learner::standby) of a requested change, and unmarks former members.
    /// Returns the change with plain learners in their place.
    pub(in crate::leader) fn mark_standbys(
        &mut self,
        replica: &mut Replica,
        wanted: &Membership,
    ) -> Result<Membership, Answer> {
        let (present, mut wanted) = (replica.membership(), wanted.clone());
        let asked = wanted.learners.extract_if(.., |it| *it == Learner::standby(it.node));
        let new = BTreeSet::from_iter(asked.map(|learner| learner.node));
        if !new.is_empty() && replica.log.level() < Level::TWELFTH {
            return Err(Answer::Outdated(replica.id, replica.log.level()));
        }
        // A witness has no data to stand by with.
        if new.iter().any(|node| !self.kind_of(replica, *node).holds_data()) {
            return Err(Answer::InvalidMembers);
        }
        let mut roles = Roles::clone(replica.log.roles());
        roles.standbys.retain(|node| present.is_member(*node));
        roles.standbys.extend(&new);
        if roles != **replica.log.roles() {
            let payload = Payload::Roles(Arc::new(roles));
            if let Some(refusal) = self.refusal(replica, &payload) {
                return Err(refusal);
            }
            self.append(replica, payload);
        }
        let plain = |node| Learner { node, joins: false, replaces: BTreeSet::new() };
        wanted.learners.extend(new.into_iter().map(plain));
        Ok(wanted)
    }
}

impl Replica {
    /// Returns whether a member is a standby, by this node's log.
    pub fn is_standby(&self, node: NodeId) -> bool {
        self.log.roles().is_standby(self.membership(), node)
    }
}
