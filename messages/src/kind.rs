//! The kinds of node (data node, witness and standby), and what each may do: vote, hold data, lead
//! and serve clients. Code that iterates over the members should use a [`MembersByKind`], so that it does
//! not treat every member as an ordinary data node.

use std::fmt;

use crate::{Membership, NodeId};

/// Whether a node is an ordinary data node, a witness or a standby. Unlike a node's Raft role, its
/// kind does not change with elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeKind {
    /// An ordinary node. It holds the data, and is either a voter or a learner.
    #[default]
    Data,
    /// A node that votes and stores recent entries, but has no state machine and never leads.
    Witness,
    /// A node at a second site. It holds the data, and does not vote unless its site takes over.
    Standby,
}

impl NodeKind {
    /// Returns whether a node of this kind applies the log to a state machine.
    pub fn holds_data(self) -> bool {
        match self {
            NodeKind::Data | NodeKind::Standby => true,
            NodeKind::Witness => false,
        }
    }

    /// Returns whether a node of this kind can be a voter.
    pub fn can_vote(self) -> bool {
        match self {
            NodeKind::Data | NodeKind::Witness => true,
            NodeKind::Standby => false,
        }
    }

    /// Returns whether a node of this kind can be elected, provided that it is a voter.
    pub fn can_lead(self) -> bool {
        self.holds_data() && self.can_vote()
    }

    /// Returns whether a node of kind `asked` may redirect its clients to a node of this kind.
    /// Clients stay at their own site, and are never redirected to a witness.
    pub fn accepts_redirects_from(self, asked: NodeKind) -> bool {
        match self {
            NodeKind::Data => asked != NodeKind::Standby,
            NodeKind::Standby => asked == NodeKind::Standby,
            NodeKind::Witness => false,
        }
    }

    /// Returns the kind that is recorded in the data directory of a node of this kind. A standby is
    /// recorded as a data node, because a takeover by its site turns one into the other.
    pub fn data_directory_kind(self) -> NodeKind {
        match self {
            NodeKind::Data | NodeKind::Standby => NodeKind::Data,
            NodeKind::Witness => NodeKind::Witness,
        }
    }

    /// Returns the name of this kind in status output: `data`, `witness` or `standby`.
    pub fn name(self) -> &'static str {
        match self {
            NodeKind::Data => "data",
            NodeKind::Witness => "witness",
            NodeKind::Standby => "standby",
        }
    }

    /// Derives a node's kind from the role string in its status output. Witnesses and standbys
    /// report their kind as their role. Any other string is the Raft role of a data node.
    pub fn of_reported_role(role: &str) -> NodeKind {
        let special = [NodeKind::Witness, NodeKind::Standby];
        special.into_iter().find(|kind| kind.name() == role).unwrap_or(NodeKind::Data)
    }
}

impl fmt::Display for NodeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeKind::Data => f.write_str("data node"),
            NodeKind::Witness | NodeKind::Standby => f.write_str(self.name()),
        }
    }
}

/// A view of the cluster membership that knows each member's [`NodeKind`], and can list members by
/// what they may do.
#[derive(Clone, Copy)]
pub struct MembersByKind<'a, K> {
    members: &'a Membership,
    /// Returns the kind of a member.
    kind_of: K,
}

impl<'a, K: Fn(NodeId) -> NodeKind + Copy> MembersByKind<'a, K> {
    /// Creates a view of `members` that looks up each member's kind with `kind_of`. For the kinds
    /// as recorded in the log, use [`MemberRoles::kind_of`](crate::MemberRoles::kind_of).
    pub fn new(members: &'a Membership, kind_of: K) -> Self {
        MembersByKind { members, kind_of }
    }

    /// Returns the members that count towards a quorum, including a witness.
    pub fn voters(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.members.voters.union(&self.members.next_voters).copied()
    }

    /// Returns the members that have a state machine (all but witnesses), including learners and
    /// standbys.
    pub fn data_holders(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.members.all().filter(move |node| (self.kind_of)(*node).holds_data())
    }

    /// Returns the voters that have a state machine (all but witnesses). Only these may lead.
    pub fn data_voters(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.voters().filter(move |node| (self.kind_of)(*node).can_lead())
    }

    /// Returns the minimum number of data nodes that store any committed entry, given that the
    /// majority which committed it may include witnesses. During joint consensus, this is one.
    pub fn guaranteed_copies(self) -> usize {
        if self.members.is_joint() {
            return 1;
        }
        let voters = self.members.voters.len();
        let witnesses = voters - self.data_voters().count();
        (voters / 2 + 1).saturating_sub(witnesses).max(1)
    }

    /// Returns whether `node` is a data voter and, because of a witness, the other data voters do
    /// not form a majority. A witness has no data to compare, so no majority could then prove that
    /// the node's data has diverged.
    pub fn is_needed_for_data_majority(self, node: NodeId) -> bool {
        let (voters, data_voters) = (self.voters().count(), self.data_voters().count());
        self.data_voters().any(|voter| voter == node)
            && data_voters < voters
            && 2 * (data_voters - 1) <= voters
    }
}
