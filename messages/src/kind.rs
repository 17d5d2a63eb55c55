//! The kinds of node, and the questions that depend on them: who votes, who holds the data, who may
//! lead, and who serves clients. Code that goes through the members asks a [`Roster`], so that it
//! does not take every member for an ordinary data node.

use std::fmt;

use crate::{Membership, NodeId};

/// What a node is for. Unlike its role in Raft, this does not change with elections.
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

    /// Returns whether a node of kind `asked` may send its clients to a node of this kind. Clients
    /// stay at their site, and never go to a witness.
    pub fn serves_clients_of(self, asked: NodeKind) -> bool {
        match self {
            NodeKind::Data => asked != NodeKind::Standby,
            NodeKind::Standby => asked == NodeKind::Standby,
            NodeKind::Witness => false,
        }
    }

    /// Returns the kind that the node's data directory records. A standby has the directory of a
    /// data node, because a takeover turns one into the other.
    pub fn of_directory(self) -> NodeKind {
        match self {
            NodeKind::Data | NodeKind::Standby => NodeKind::Data,
            NodeKind::Witness => NodeKind::Witness,
        }
    }

    /// Returns the word for this kind in a status.
    pub fn name(self) -> &'static str {
        match self {
            NodeKind::Data => "data",
            NodeKind::Witness => "witness",
            NodeKind::Standby => "standby",
        }
    }

    /// Returns the kind of a node that reports this role in its status. Witnesses and standbys
    /// report their kind there, and data nodes their role in Raft.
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

/// The members of a cluster, together with a function that returns each member's kind.
#[derive(Clone, Copy)]
pub struct Roster<'a, K> {
    members: &'a Membership,
    kind_of: K,
}

impl<'a, K: Fn(NodeId) -> NodeKind + Copy> Roster<'a, K> {
    /// Creates a roster. The log's knowledge of the kinds is in [`Roles::kind_of`](crate::Roles::kind_of).
    pub fn new(members: &'a Membership, kind_of: K) -> Self {
        Roster { members, kind_of }
    }

    /// Returns the members that count towards a quorum, including a witness.
    pub fn voters(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.members.voters.union(&self.members.next_voters).copied()
    }

    /// Returns the members that hold the data, including learners and standbys.
    pub fn data_holders(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.members.all().filter(move |node| (self.kind_of)(*node).holds_data())
    }

    /// Returns the voters that hold the data. Only these may lead.
    pub fn data_voters(self) -> impl Iterator<Item = NodeId> + use<'a, K> {
        self.voters().filter(move |node| (self.kind_of)(*node).can_lead())
    }

    /// Returns the number of data nodes that every committed entry has reached, whichever majority
    /// has committed it. While the voters change, only one is certain.
    pub fn guaranteed_copies(self) -> usize {
        if self.members.is_joint() {
            return 1;
        }
        let voters = self.members.voters.len();
        let witnesses = voters - self.data_voters().count();
        (voters / 2 + 1).saturating_sub(witnesses).max(1)
    }

    /// Returns whether this node is a data voter whose data no majority could show to be wrong,
    /// because every majority without it needs the witness.
    pub fn cannot_be_outvoted(self, node: NodeId) -> bool {
        let (voters, data_voters) = (self.voters().count(), self.data_voters().count());
        self.data_voters().any(|voter| voter == node)
            && data_voters < voters
            && 2 * (data_voters - 1) <= voters
    }
}
