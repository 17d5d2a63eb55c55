//! Members that are not plain data nodes, and what a witness tells its leader. Exists from
//! [`Level::TWELFTH`](crate::Level::TWELFTH) on.

use std::collections::BTreeSet;

use crate::{ClusterId, Learner, Membership, NodeId, NodeKind};

/// What the log states about members besides their [`Membership`], whose fields
/// are fixed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Roles {
    /// Members that store entries and vote, but have no state machine and never lead.
    pub witnesses: BTreeSet<NodeId>,
    /// Data nodes that may lack entries which a witness has dropped.
    pub abandoned: BTreeSet<NodeId>,
    /// Members that are standbys whenever they only learn. The mark stays while they vote, so that
    /// a takeover, and its rollback, change nothing but the membership.
    pub standbys: BTreeSet<NodeId>,
    /// The clusters that this one has replaced, and whose nodes must stop.
    pub superseded: BTreeSet<ClusterId>,
}

/// The disk space that a witness has for entries which it may not drop yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Size of those entries, in bytes.
    pub used: u64,
    /// The size from which on the leader refuses writes; zero from a data node.
    pub limit: u64,
    /// The time after which the leader may instead abandon a data node that makes no progress, in
    /// microseconds; zero for never.
    pub abandon_after: u64,
}

impl Roles {
    /// Approximate size when encoded.
    pub fn size(&self) -> usize {
        let nodes = self.witnesses.len() + self.abandoned.len() + self.standbys.len();
        9 * (nodes + self.superseded.len())
    }

    /// Returns the kind of one of these members.
    pub fn kind_of(&self, members: &Membership, node: NodeId) -> NodeKind {
        if self.witnesses.contains(&node) {
            NodeKind::Witness
        } else if self.is_standby(members, node) {
            NodeKind::Standby
        } else {
            NodeKind::Data
        }
    }

    /// Returns whether a node is a standby among these members.
    pub fn is_standby(&self, members: &Membership, node: NodeId) -> bool {
        self.standbys.contains(&node)
            && !members.is_voter(node)
            && members.learners.iter().any(|learner| learner.node == node && !learner.joins)
    }

    /// Returns the standbys among these members.
    pub fn standbys_among(&self, members: &Membership) -> BTreeSet<NodeId> {
        self.standbys.iter().copied().filter(|node| self.is_standby(members, *node)).collect()
    }

    /// Returns the nodes with which a node may take over by force, itself included: the standbys,
    /// or its site in a planned takeover that is stuck. Other nodes have none.
    pub fn heirs(&self, members: &Membership, node: NodeId) -> BTreeSet<NodeId> {
        if self.is_standby(members, node) {
            return self.standbys_among(members);
        }
        let sites = [&members.voters, &members.next_voters];
        let is_swap = members.is_joint()
            && sites[0].is_disjoint(sites[1])
            && sites.iter().all(|site| site.is_subset(&self.standbys));
        sites.into_iter().find(|site| is_swap && site.contains(&node)).cloned().unwrap_or_default()
    }

    /// Returns the change to ask for in a planned takeover: voters and standbys trade places.
    pub fn swapped(&self, members: &Membership) -> Membership {
        let mut wanted = Membership { voters: self.standbys_among(members), ..members.clone() };
        wanted.learners.extend(members.voters.iter().copied().map(Learner::standby));
        wanted
    }
}

impl Learner {
    /// Returns how a requested change names a new standby: as a learner that replaces itself. The
    /// log gets a mark in its [`Roles`] and a plain learner instead.
    #[doc(hidden)]
    pub fn standby(node: NodeId) -> Learner {
        Learner { node, joins: false, replaces: [node].into() }
    }
}

impl Budget {
    /// Returns the kind of data directory that the sender of this budget has. A heartbeat reply has
    /// no field for the kind, so a data node sends a budget without a limit.
    pub fn kind_of_sender(&self) -> NodeKind {
        if self.limit == 0 { NodeKind::Data } else { NodeKind::Witness }
    }

    /// Returns whether the witness holds as much as it should.
    pub fn is_used_up(&self) -> bool {
        self.used >= self.limit
    }
}
