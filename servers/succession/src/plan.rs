//! The plan by which a cluster is replaced, which all participants store before anybody creates the
//! successor. A forced takeover, a restore and a recovery differ only in where the state comes from,
//! and in who takes part.

use std::collections::BTreeSet;

use messages::{
    ClusterId, Contact, Learner, LogIndex, LogPosition, Mandate, MemberRoles, Membership, NodeId,
    Sites, hash_words, with_absent_hosts,
};

use crate::Lineage;

/// Minimum gap between the last index of a backup and the first index of the cluster restored from
/// it. A random gap of up to the same size is added, since one backup may be restored twice.
/// Session ids are derived from log positions, and a client that still has a session of the old
/// cluster must not find another client's session under its id.
pub const INDEX_GAP: u64 = 1 << 32;

/// Returns the first index of a cluster that is restored from a state whose last index is `last`.
pub fn restored_index(last: LogIndex, cluster: ClusterId) -> LogIndex {
    LogIndex(
        (last.0 / INDEX_GAP + 2).saturating_mul(INDEX_GAP).saturating_add(cluster.0 % INDEX_GAP),
    )
}

/// One attempt to replace a cluster by a successor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Plan {
    /// The old cluster. If the participants belong to several, each stores its own.
    pub from: ClusterId,
    /// The successor.
    pub to: ClusterId,
    /// The successor's mandate, which has the epoch 0 for a copy. Version 0.6.0 planned none.
    pub mandate: Option<Mandate>,
    /// The successor begins with the state after this entry.
    pub last: LogPosition,
    /// The successor's initial voters. Unless the state is uploaded, the first is the *founder*,
    /// whose log has that state.
    pub voters: Vec<Contact>,
    /// The successors of earlier attempts, and for a restore or a recovery the other predecessors.
    pub replaces: BTreeSet<ClusterId>,
    /// The hosts at the site that is to vote, and at the other site, including those that do not
    /// take part.
    pub sites: Sites,
    /// For a restore or a recovery, the state that every data node has been sent.
    pub upload: Option<Upload>,
}

/// The part of a [`Plan`] that only a restore or a recovery has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Upload {
    /// The hash that identifies the state.
    pub state: u64,
    /// Whether the state comes from the old cluster's newest log, rather than from a backup.
    pub is_recovery: bool,
    /// The place to which the state's cluster was archived. The successor expects an archiver.
    pub archive: Option<String>,
    /// The participants that do not vote. Those at the second site are standbys.
    pub learners: Vec<Contact>,
    /// The names of the voters that are witnesses.
    pub witnesses: BTreeSet<String>,
    /// The addresses of old nodes that do not take part, which the successor stops if it finds them.
    pub old_hosts: BTreeSet<String>,
}

impl Plan {
    /// Returns this plan with ids that follow from its content, and from the clusters that its
    /// participants leave. So operators who run the command at the same time make the same plan, and
    /// one id never stands for two different states. Their epochs may differ, and the latest counts.
    #[must_use]
    pub fn with_ids(mut self, left: &[ClusterId]) -> Plan {
        let position = [self.last.term.0, self.last.index.0];
        let numbers = left.iter().map(|cluster| cluster.0).chain(position);
        let numbers = numbers.chain(self.replaces.iter().map(|cluster| cluster.0));
        let mut words = Vec::from_iter(numbers.map(|number| number.to_string()));
        words.extend(self.voters.iter().map(|voter| voter.name.clone()));
        if let Some(upload) = &self.upload {
            words.push(format!("{upload:?} {:?}", self.sites));
        }
        self.to = ClusterId(hash_words(words.iter().map(String::as_str)));
        self.mandate.iter_mut().filter(|it| it.epoch > 0).for_each(|it| it.cluster = self.to);
        let learners = self.upload.iter_mut().flat_map(|upload| &mut upload.learners);
        for (place, member) in (0..).zip(self.voters.iter_mut().chain(learners)) {
            member.node = NodeId((!self.to.0).wrapping_add(place));
        }
        self
    }

    /// Returns the epoch of the successor's mandate.
    pub fn epoch(&self) -> u64 {
        self.mandate.unwrap_or_default().epoch
    }

    /// Returns the successor's lineage, as far as this plan states it.
    pub fn lineage(&self) -> Lineage {
        Lineage::new(self.to, self.mandate.unwrap_or_default(), self.predecessors(), false)
    }

    pub(crate) fn predecessors(&self) -> BTreeSet<ClusterId> {
        let is_copy = self.mandate.is_some_and(|mandate| mandate.epoch == 0);
        let replaced = self.replaces.iter().copied().filter(|_| !is_copy);
        replaced.chain(self.upload.is_none().then_some(self.from)).collect()
    }

    /// Returns whether this node creates the successor from its log.
    pub fn is_founded_by(&self, name: &str) -> bool {
        self.upload.is_none() && self.voters.first().is_some_and(|founder| founder.name == name)
    }

    /// Returns whether this participant is a witness.
    pub fn is_witness(&self, name: &str) -> bool {
        self.upload.as_ref().is_some_and(|upload| upload.witnesses.contains(name))
    }

    /// Returns whether the successor continues the old cluster's log, as opposed to a backup.
    pub fn continues_log(&self) -> bool {
        self.upload.as_ref().is_none_or(|upload| upload.is_recovery)
    }

    /// Returns the participants, voters first.
    pub fn members(&self) -> impl Iterator<Item = &Contact> {
        self.voters.iter().chain(self.upload.iter().flat_map(|upload| &upload.learners))
    }

    /// Returns the names of the participants.
    pub fn names(&self) -> BTreeSet<String> {
        self.members().map(|member| member.name.clone()).collect()
    }

    /// Returns whether most voters satisfy a condition.
    pub fn has_majority(&self, agrees: impl Fn(&str) -> bool) -> bool {
        2 * self.voters.iter().filter(|voter| agrees(&voter.name)).count() > self.voters.len()
    }

    /// Returns the index of the snapshot with which the successor begins.
    pub fn first_index(&self) -> LogIndex {
        restored_index(self.last.index, self.to)
    }

    /// Returns the successor's initial members and their roles. `old` holds the members and roles
    /// in the state from which it begins.
    pub fn first_members(&self, old: (&Membership, &MemberRoles)) -> (Membership, MemberRoles) {
        // The log states the addresses, since a participant's list may lack another.
        let mut members = Membership {
            version: 1,
            contacts: self.members().cloned().collect(),
            ..Membership::of(self.voters.iter().map(|voter| voter.node))
        };
        let (superseded, mandate) = (self.predecessors(), self.mandate.unwrap_or_default());
        let mut roles = MemberRoles { superseded, mandate, ..MemberRoles::default() };
        if self.continues_log() {
            members.lease = old.0.lease;
        }
        let Some(upload) = &self.upload else {
            roles.superseded.extend(old.1.predecessors());
            roles.sites = with_absent_hosts(self.sites.clone(), &old.1.hosts_by_site(old.0));
            return (members, roles);
        };
        if members.contacts.len() == 1 {
            // A node that runs alone may be started at another address.
            members = Membership::of(members.voters);
        }
        for Contact { node, name, .. } in &upload.learners {
            members.learners.insert(Learner { node: *node, joins: false, replaces: [].into() });
            roles.standbys.extend(self.sites[1].contains(name).then_some(*node));
        }
        let witnesses = self.voters.iter().filter(|voter| self.is_witness(&voter.name));
        roles.witnesses = witnesses.map(|witness| witness.node).collect();
        roles.sites = self.sites.clone();
        (members, roles)
    }

    /// Returns whether a participant begins with the successor's state. Only those know at first
    /// that they are voters, so that nodes with empty logs vote but cannot elect each other.
    pub fn gives_state_to(&self, name: &str) -> bool {
        self.is_founded_by(name) || (self.upload.is_some() && !self.is_witness(name))
    }
}
