//! The plan of a forced takeover, which all participants store before anybody creates a cluster.

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, Contact, LogIndex, LogPosition, NodeId};

use crate::lifecycle::creation;
use crate::storage::Identity;
use crate::storage::identity::hash;

/// The names of the hosts at the site that has taken over by force, and at the other site.
pub type Sites = [BTreeSet<String>; 2];

/// One attempt to replace a cluster by a successor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Plan {
    /// The old cluster.
    pub from: ClusterId,
    /// The successor.
    pub to: ClusterId,
    /// The founder's last entry. The successor begins with the state after it.
    pub last: LogPosition,
    /// The participants, which are the successor's first voters. The first is the founder.
    pub voters: Vec<Contact>,
    /// The successors of earlier attempts. This one supersedes them too, in case they exist.
    pub replaces: BTreeSet<ClusterId>,
    /// The hosts of both sites, including those that do not take part.
    pub sites: Sites,
}

impl Plan {
    /// Creates a plan whose ids follow from its content. So operators who run the command at the
    /// same time make the same plan, and one id never stands for two different states.
    pub fn new(
        from: ClusterId,
        last: LogPosition,
        mut voters: Vec<Contact>,
        replaces: BTreeSet<ClusterId>,
        sites: Sites,
    ) -> Plan {
        let earlier = replaces.iter().map(|cluster| cluster.0);
        let numbers = [from.0, last.term.0, last.index.0].into_iter().chain(earlier);
        let numbers = Vec::from_iter(numbers.map(|number| number.to_string()));
        let words = numbers.iter().chain(voters.iter().map(|voter| &voter.name));
        let to = ClusterId(hash(words.map(String::as_str)));
        for (place, voter) in (0..).zip(&mut voters) {
            voter.node = NodeId((!to.0).wrapping_add(place));
        }
        Plan { from, to, last, voters, replaces, sites }
    }

    /// Returns whether this node creates the successor from its log.
    pub fn is_founded_by(&self, name: &str) -> bool {
        self.voters.first().is_some_and(|founder| founder.name == name)
    }

    /// Returns the names of the participants.
    pub fn names(&self) -> BTreeSet<String> {
        self.voters.iter().map(|voter| voter.name.clone()).collect()
    }

    /// Returns whether most participants satisfy a condition.
    pub fn has_majority(&self, agrees: impl Fn(&str) -> bool) -> bool {
        2 * self.voters.iter().filter(|voter| agrees(&voter.name)).count() > self.voters.len()
    }

    /// Returns the index of the snapshot with which the successor begins.
    pub fn first_index(&self) -> LogIndex {
        creation::restored_index(self.last.index, self.to)
    }

    /// Returns a participant's identity in the successor. Only the founder knows at first that it
    /// is a voter, so that nodes with empty logs vote but cannot elect each other.
    pub(super) fn identity(&self, name: &str) -> Option<Identity> {
        let node = self.voters.iter().find(|voter| voter.name == name)?.node;
        let members = BTreeMap::from_iter(self.voters.iter().map(|it| (it.node, it.name.clone())));
        Some(Identity { cluster: self.to, node, members, joined: !self.is_founded_by(name) })
    }
}

/// Returns whether a host's site is the one that votes now, unless the sites do not tell.
pub fn site_votes(sites: &Sites, name: &str, is_voter: impl Fn(&str) -> bool) -> Option<bool> {
    let votes = sites.each_ref().map(|site| site.iter().any(|host| is_voter(host)));
    let own = sites.iter().position(|site| site.contains(name))?;
    (votes[0] != votes[1]).then_some(votes[own])
}
