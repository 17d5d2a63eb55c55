//! Cluster membership: the voters, the learners and their addresses. A cluster starts with its list
//! of initial members, and the log records every later change.

use std::collections::BTreeSet;

use crate::NodeId;

/// The members of the cluster (the paper's *configuration*), as recorded in a log entry or a
/// snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// The voting members, a majority of which is needed to elect a leader or commit an entry.
    /// During joint consensus, these are the outgoing voters.
    pub voters: BTreeSet<NodeId>,
    /// The number of membership changes since the cluster was created.
    pub version: u64,
    /// During joint consensus, the incoming voters, a majority of which must also agree (paper,
    /// section 6). Otherwise empty.
    pub next_voters: BTreeSet<NodeId>,
    /// The members that replicate the log but do not vote.
    pub learners: BTreeSet<Learner>,
    /// The members' names and addresses. An initial member that is not listed keeps the name and
    /// addresses from the node's configuration.
    pub contacts: BTreeSet<Contact>,
    /// The duration of the leader lease, in microseconds: how long after a quorum has confirmed it
    /// the leader may serve reads without contacting followers. At most [`MAX_LEASE_MICROS`]. Zero
    /// disables leases, and other values require [`Level::NINTH`](crate::Level::NINTH).
    pub lease: u64,
}

/// The maximum duration of a leader lease, in microseconds. After a leader fails, writes may have
/// to wait this long for its lease to expire.
pub const MAX_LEASE_MICROS: u64 = 100_000;

/// A member that replicates the log but does not vote.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Learner {
    /// The learner's node id.
    pub node: NodeId,
    /// Whether the leader promotes the learner to a voter as soon as it has caught up.
    pub joins: bool,
    /// The voters that are removed when this learner is promoted.
    pub replaces: BTreeSet<NodeId>,
}

/// A member's name and network addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Contact {
    /// The member's node id.
    pub node: NodeId,
    /// The member's human-readable name.
    pub name: String,
    /// The address at which other nodes connect to the member, as `host:port`.
    pub peer: String,
    /// The address at which clients connect to the member, as `host:port`.
    pub client: String,
}

impl Membership {
    /// Creates the initial membership of a cluster, in which all the given nodes are voters.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Membership {
        Membership { voters: voters.into_iter().collect(), ..Membership::default() }
    }

    /// Returns whether the cluster is in joint consensus, between two sets of voters.
    pub fn is_joint(&self) -> bool {
        !self.next_voters.is_empty()
    }

    /// Returns whether `node` is a voter. During joint consensus, either set of voters counts.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.next_voters.contains(&node)
    }

    /// Returns whether `node` is a voter or a learner.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.iter().any(|learner| learner.node == node)
    }

    /// Returns all members: voters first, then learners.
    pub fn all(&self) -> impl Iterator<Item = NodeId> {
        let learners = self.learners.iter().map(|learner| learner.node);
        let only_learners = learners.filter(|learner| !self.is_voter(*learner));
        self.all_voters().chain(only_learners)
    }

    /// Returns all voters except `node`, ordered by id.
    pub fn others(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.all_voters().filter(move |voter| *voter != node)
    }

    /// Returns the outgoing and incoming voters, ordered by id. This is called often and a set
    /// union is slow, so the union is only computed during joint consensus.
    fn all_voters(&self) -> impl Iterator<Item = NodeId> {
        let mut plain = self.voters.iter();
        let mut union =
            (!self.next_voters.is_empty()).then(|| self.voters.union(&self.next_voters));
        std::iter::from_fn(move || {
            union.as_mut().map_or_else(|| plain.next(), Iterator::next).copied()
        })
    }

    /// Returns all members except `node`, including learners.
    pub fn followers(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.all().filter(move |member| *member != node)
    }

    /// Returns a member's name and addresses, if this membership records them.
    pub fn contact(&self, node: NodeId) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.node == node)
    }

    /// Returns the membership that enters joint consensus between the current voters and
    /// `next_voters`. Learners among `next_voters` are promoted, and the version increases by one.
    pub fn towards(&self, next_voters: BTreeSet<NodeId>) -> Membership {
        let mut next = Membership { version: self.version + 1, next_voters, ..self.clone() };
        next.learners.retain(|learner| !next.next_voters.contains(&learner.node));
        next
    }

    /// Returns the membership that leaves joint consensus: the incoming voters become the only
    /// voters, the contacts of removed nodes are dropped, and the version increases by one.
    pub fn changed(&self) -> Membership {
        let mut next = Membership {
            voters: self.next_voters.clone(),
            version: self.version + 1,
            next_voters: BTreeSet::new(),
            ..self.clone()
        };
        next.forget_strangers();
        next
    }

    /// Removes the contacts (names and addresses) of nodes that are not members.
    pub fn forget_strangers(&mut self) {
        let mut contacts = std::mem::take(&mut self.contacts);
        contacts.retain(|contact| self.is_member(contact.node));
        self.contacts = contacts;
    }

    /// Formats the membership for display, such as `voters: 1, 2, 3, becoming 1, 2; learners: 4`.
    /// `name` maps a node id to its human-readable name.
    pub fn describe(&self, name: impl Fn(NodeId) -> String) -> String {
        let names = |nodes: &mut dyn Iterator<Item = NodeId>| {
            let mut names: Vec<String> = nodes.map(&name).collect();
            names.sort();
            names.join(", ")
        };
        let mut text = format!("voters: {}", names(&mut self.voters.iter().copied()));
        if self.is_joint() {
            let next = names(&mut self.next_voters.iter().copied());
            text.push_str(&format!(", becoming {next}"));
        }
        if !self.learners.is_empty() {
            let learners = names(&mut self.learners.iter().map(|learner| learner.node));
            text.push_str(&format!("; learners: {learners}"));
        }
        text
    }

    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        let learners = self.learners.iter().map(|learner| 16 + 9 * learner.replaces.len());
        let text = |each: &Contact| 16 + each.name.len() + each.peer.len() + each.client.len();
        let contacts = self.contacts.iter().map(text);
        9 * (self.voters.len() + self.next_voters.len()) + learners.chain(contacts).sum::<usize>()
    }
}
