//! The members of a cluster: who decides, who only follows, and where each can be reached. The log
//! states them, from the list of initial members on.

use std::collections::BTreeSet;

use crate::NodeId;

/// The members of the cluster, as an entry of the log or a snapshot states them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Membership {
    /// The nodes whose majority decides.
    pub voters: BTreeSet<NodeId>,
    /// Number of changes since the cluster was created.
    pub version: u64,
    /// While the voters change: the voters after the change, whose majority must agree, too (paper,
    /// section 6). Otherwise empty.
    pub next_voters: BTreeSet<NodeId>,
    /// Nodes that get the log and do not vote.
    pub learners: BTreeSet<Learner>,
    /// Names and addresses. Initial members of which nothing is stated keep those of the
    /// configuration.
    pub contacts: BTreeSet<Contact>,
    /// For how long after a quorum has answered a leader answers reads by itself, in microseconds;
    /// at most [`LONGEST_LEASE`]. Above zero only from [`Level::NINTH`](crate::Level::NINTH) on.
    pub lease: u64,
}

/// The longest lease of a leader, in microseconds. Writes may wait this long after a leader has
/// died.
pub const LONGEST_LEASE: u64 = 100_000;

/// A node that gets the log and does not vote.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Learner {
    /// The node.
    pub node: NodeId,
    /// Whether the learner becomes a voter as soon as it has the log.
    pub joins: bool,
    /// The voters that leave when the learner becomes a voter.
    pub replaces: BTreeSet<NodeId>,
}

/// Where people and nodes find a member.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Contact {
    /// The member.
    pub node: NodeId,
    /// The name that people use for it.
    pub name: String,
    /// Where other nodes reach it, `host:port`.
    pub peer: String,
    /// Where clients reach it, `host:port`.
    pub client: String,
}

impl Membership {
    /// The members of a new cluster, all of which vote.
    pub fn of(voters: impl IntoIterator<Item = NodeId>) -> Membership {
        Membership { voters: voters.into_iter().collect(), ..Membership::default() }
    }

    /// Whether the voters are being changed.
    pub fn is_joint(&self) -> bool {
        !self.next_voters.is_empty()
    }

    /// Whether this node votes, before or after a change that is under way.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.next_voters.contains(&node)
    }

    /// Whether this node votes or learns.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || self.learners.iter().any(|learner| learner.node == node)
    }

    /// All members: voters first, then learners.
    pub fn all(&self) -> impl Iterator<Item = NodeId> {
        let learners = self.learners.iter().map(|learner| learner.node);
        let only_learners = learners.filter(|learner| !self.is_voter(*learner));
        self.all_voters().chain(only_learners)
    }

    /// All voters except this node, in the order of their ids.
    pub fn others(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.all_voters().filter(move |voter| *voter != node)
    }

    /// The present and the next voters, in the order of their ids. A union of sets is slow for how often
    /// this is called, so it is formed only during a change.
    fn all_voters(&self) -> impl Iterator<Item = NodeId> {
        let mut plain = self.voters.iter();
        let mut union =
            (!self.next_voters.is_empty()).then(|| self.voters.union(&self.next_voters));
        std::iter::from_fn(move || {
            union.as_mut().map_or_else(|| plain.next(), Iterator::next).copied()
        })
    }

    /// All members except this node.
    pub fn followers(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.all().filter(move |member| *member != node)
    }

    /// Returns a member's name and addresses, if they are stated.
    pub fn contact(&self, node: NodeId) -> Option<&Contact> {
        self.contacts.iter().find(|contact| contact.node == node)
    }

    /// The next statement after this one: the voters are being changed to these.
    pub fn towards(&self, next_voters: BTreeSet<NodeId>) -> Membership {
        let mut next = Membership { version: self.version + 1, next_voters, ..self.clone() };
        next.learners.retain(|learner| !next.next_voters.contains(&learner.node));
        next
    }

    /// The next statement after this one: the change of the voters has ended.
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

    /// Removes what is stated about nodes that are no members.
    pub fn forget_strangers(&mut self) {
        let mut contacts = std::mem::take(&mut self.contacts);
        contacts.retain(|contact| self.is_member(contact.node));
        self.contacts = contacts;
    }

    /// Describes the members, such as `voters: 1, 2, 3, becoming 1, 2; learners: 4`. `name` returns
    /// the name that people use for a node.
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

    /// Approximate size when encoded.
    pub fn size(&self) -> usize {
        let learners = self.learners.iter().map(|learner| 16 + 9 * learner.replaces.len());
        let text = |each: &Contact| 16 + each.name.len() + each.peer.len() + each.client.len();
        let contacts = self.contacts.iter().map(text);
        9 * (self.voters.len() + self.next_voters.len()) + learners.chain(contacts).sum::<usize>()
    }
}
