//! The special roles that a member can have, and the disk budget that a witness reports to its
//! leader. Requires [`Level::TWELFTH`](crate::Level::TWELFTH).
//!
//! A *witness* votes and stores recent entries, but has no state machine. A *standby* is a learner
//! at a second site. In a *takeover*, the standbys become the voters.

use std::collections::BTreeSet;

use crate::{ClusterId, Learner, Membership, NodeId, NodeKind, Sites};

/// The replicated record of which members are witnesses or standbys, with related state. It is
/// separate from [`Membership`] because no fields can be added to that type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct MemberRoles {
    /// Members that store entries and vote, but have no state machine and never lead.
    pub witnesses: BTreeSet<NodeId>,
    /// The data nodes that the leader has stopped waiting for. A witness may discard entries that
    /// these nodes still lack.
    pub abandoned: BTreeSet<NodeId>,
    /// The members that are marked as standbys (replicas at a second site). A marked member only
    /// acts as a standby while it is a learner. It keeps the mark while it is a voter, so that a
    /// takeover by the second site, and its rollback, change nothing but the membership.
    pub standbys: BTreeSet<NodeId>,
    /// The ids of earlier clusters; see [`MemberRoles::predecessors`].
    pub superseded: BTreeSet<ClusterId>,
    /// If the cluster began with a takeover or a restore, the hosts at [both sites](crate::sites),
    /// including those that are not members yet. A member's role overrules this.
    pub sites: Sites,
    /// The superseded clusters that version 0.6.0 has only copied from the source of a restore.
    pub inherited: BTreeSet<Supersession>,
    /// The mandate with which the cluster began, if its epoch is above 0.
    pub mandate: Mandate,
}

/// An operator's choice of the cluster that serves. Of two mandates of one service, the greater is
/// the later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mandate {
    /// 0 for the first cluster of a service. A restore in place only counts, and a command that
    /// replaces absent hosts takes the clock, in microseconds since 1970. A new cluster gets an odd
    /// epoch, and one that is chosen again an even one.
    pub epoch: u64,
    /// The chosen cluster.
    pub cluster: ClusterId,
    /// The id of the service's first cluster.
    pub service: ClusterId,
}

/// A cluster, and the one that took its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Supersession {
    /// The earlier cluster.
    pub old: ClusterId,
    /// The cluster that took its place.
    pub successor: ClusterId,
}

/// The disk usage and limit that a witness (a voter without a state machine) reports to the leader.
/// A witness must retain entries until a quorum of data nodes has stored them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct WitnessDiskBudget {
    /// The total size in bytes of the entries that the witness may not discard yet.
    pub used: u64,
    /// The size in bytes of the witness's retained entries at which the leader starts to reject
    /// writes. Zero if the sender is a data node.
    pub limit: u64,
    /// How long a data node may make no progress before the leader may stop waiting for it instead
    /// of rejecting writes, in microseconds. Zero means never.
    pub abandon_after: u64,
}

impl MemberRoles {
    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        let nodes = self.witnesses.len() + self.abandoned.len() + self.standbys.len();
        let names: usize = self.sites.iter().flatten().map(|name| name.len() + 2).sum();
        let mandate = if self.mandate.epoch > 0 { 28 } else { 0 };
        9 * (nodes + self.superseded.len()) + 19 * self.inherited.len() + names + mandate
    }

    /// Returns the clusters whose place this one has taken.
    pub fn predecessors(&self) -> BTreeSet<ClusterId> {
        &self.superseded - &self.inherited.iter().map(|it| it.old).collect()
    }

    /// Takes over what the roles of the `source` of a successor have inherited, unless the successor
    /// has replaced those clusters itself.
    pub fn inherit_from(&mut self, source: &MemberRoles) {
        let is_open = |it: &&Supersession| !self.superseded.contains(&it.old);
        self.inherited = source.inherited.iter().filter(is_open).copied().collect();
    }

    /// Returns whether `node` is a witness, a standby or an ordinary data node in the membership
    /// `members`.
    pub fn kind_of(&self, members: &Membership, node: NodeId) -> NodeKind {
        if self.witnesses.contains(&node) {
            NodeKind::Witness
        } else if self.is_standby(members, node) {
            NodeKind::Standby
        } else {
            NodeKind::Data
        }
    }

    /// Returns whether `node` currently acts as a standby: it is marked as one, and in `members` it
    /// is a learner that is not waiting for promotion.
    pub fn is_standby(&self, members: &Membership, node: NodeId) -> bool {
        self.standbys.contains(&node)
            && !members.is_voter(node)
            && members.learners.iter().any(|learner| learner.node == node && !learner.joins)
    }

    /// Returns the nodes that currently act as standbys in the membership `members`.
    pub fn standbys_among(&self, members: &Membership) -> BTreeSet<NodeId> {
        self.standbys.iter().copied().filter(|node| self.is_standby(members, *node)).collect()
    }

    /// Returns the nodes, including `node`, that would form the new cluster if `node` forced a
    /// takeover. For a standby, these are all standbys. In a planned takeover that is stuck in
    /// joint consensus, they are the voters at the same site as `node`. Otherwise the set is empty.
    pub fn members_after_forced_takeover(
        &self,
        members: &Membership,
        node: NodeId,
    ) -> BTreeSet<NodeId> {
        if self.is_standby(members, node) {
            return self.standbys_among(members);
        }
        let sites = [&members.voters, &members.next_voters];
        let is_swap = members.is_joint()
            && sites[0].is_disjoint(sites[1])
            && sites.iter().all(|site| site.is_subset(&self.standbys));
        sites.into_iter().find(|site| is_swap && site.contains(&node)).cloned().unwrap_or_default()
    }

    /// Returns the membership to request for a planned takeover by the second site: the standbys
    /// become the voters, and the voters become standbys.
    pub fn swap_voters_and_standbys(&self, members: &Membership) -> Membership {
        let mut wanted = Membership { voters: self.standbys_among(members), ..members.clone() };
        wanted
            .learners
            .extend(members.voters.iter().copied().map(Learner::new_standby_placeholder));
        wanted
    }
}

impl Learner {
    /// Returns the value that stands for a new standby in a membership change request: a learner
    /// that replaces itself. The leader logs a plain learner instead, and marks the node as a
    /// standby in [`MemberRoles`].
    pub fn new_standby_placeholder(node: NodeId) -> Learner {
        Learner { node, joins: false, replaces: [node].into() }
    }
}

impl WitnessDiskBudget {
    /// Returns whether this budget came from a witness or from a data node. A heartbeat reply has
    /// no field for the node's kind, so a limit of zero identifies a data node.
    pub fn kind_of_sender(&self) -> NodeKind {
        if self.limit == 0 { NodeKind::Data } else { NodeKind::Witness }
    }

    /// Returns whether the entries that the witness retains have reached its size limit.
    pub fn is_used_up(&self) -> bool {
        self.used >= self.limit
    }
}
