//! One host: its directory, and what its node reports.

use std::collections::BTreeSet;

use messages::{ClusterId, Contact, LogPosition, NodeId};
use servers::lifecycle::takeover::command::{Host, Role};
use servers::lifecycle::takeover::{Marks, Move, Plan, Receiver};
use servers::storage::Identity;

pub(super) const NAMES: [&str; 4] = ["a", "d", "e", "f"];
pub(super) const HOSTS: std::ops::Range<usize> = 0..NAMES.len();

/// Returns the host with this name.
pub(super) fn place(name: &str) -> usize {
    NAMES.iter().position(|known| *known == name).expect("a host's name")
}

/// A set of hosts or of writes, one bit for each.
pub(super) type Bits = u8;

pub(super) fn bits(places: impl IntoIterator<Item = usize>) -> Bits {
    places.into_iter().fold(0, |bits, place| bits | 1 << place)
}

pub(super) fn has(bits: Bits, place: usize) -> bool {
    bits & 1 << place != 0
}

/// The log and the state of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Files {
    pub cluster: ClusterId,
    pub term: u64,
    pub last: LogPosition,
    pub writes: Bits,
    pub members: [Option<Role>; 4],
    pub superseded: BTreeSet<ClusterId>,
}

impl Files {
    pub fn with_role(&self, role: Role) -> Bits {
        bits(HOSTS.filter(|host| self.members[*host] == Some(role)))
    }

    pub fn is_majority(&self, hosts: Bits) -> bool {
        let voters = self.with_role(Role::Voter);
        2 * (voters & hosts).count_ones() > voters.count_ones()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub is_up: bool,
    pub marks: Marks,
    pub files: Option<Files>,
    /// The quarantined files that are not empty, at most one for each cluster.
    pub aside: Vec<Files>,
    pub leads: bool,
    /// It has ended a round of questions since it started.
    pub has_asked: bool,
    /// Microseconds by which its clock is ahead.
    pub clock_ahead: i64,
    /// For the checks: the acknowledged writes that it has stored, unless an operator has given
    /// them up.
    pub promised: Bits,
}

impl Node {
    /// Returns whether its files are to move before it runs again.
    pub fn is_moving(&self) -> bool {
        match &self.files {
            Some(files) => self.marks.is_moving(files.cluster),
            None => self.marks.succession.as_ref().is_some_and(|it| it.is_under_way()),
        }
    }

    /// Returns its files if it runs, and so answers.
    pub fn running(&self) -> Option<&Files> {
        self.files.as_ref().filter(|_| self.is_up && !self.is_moving())
    }

    /// Returns whether it exchanges messages in this cluster.
    pub fn takes_part_in(&self, cluster: ClusterId) -> bool {
        self.running().is_some_and(|it| it.cluster == cluster) && !self.marks.detaches(cluster)
    }

    pub fn stop(&mut self) {
        (self.leads, self.has_asked) = (false, false);
    }

    /// Moves its files as the driver would, and returns the marks that it is to store then.
    pub fn move_files(&mut self, name: &str) -> Marks {
        let last = self.files.as_ref().map(|files| files.last.index).unwrap_or_default();
        let (work, marks) = self.marks.next_move(name, last);
        let Some(work) = work else { return marks };
        if let Some(files) = self.files.take().filter(|it| it.last != LogPosition::ZERO) {
            self.aside.retain(|earlier| earlier.cluster != files.cluster);
            self.aside.push(files);
        }
        let kept = |cluster| self.aside.iter().position(|files| files.cluster == cluster);
        self.files = match work {
            Move::Quarantine => None,
            Move::Enter(identity) => Some(Files { cluster: identity.cluster, ..Files::default() }),
            Move::Return(cluster) => kept(cluster).map(|place| self.aside.remove(place)),
            Move::Found(from, identity) => {
                let old = &self.aside[kept(from).expect("a founder has its files")];
                Some(inherit(old, &identity, self.marks.plan.as_ref().expect("a plan")))
            }
        };
        marks
    }

    pub fn receiver<'a>(&self, name: &'a str, has_leader: bool) -> Option<Receiver<'a>> {
        let files = self.running()?;
        Some(Receiver {
            name,
            cluster: files.cluster,
            last: files.last,
            has_leader,
            is_witness: false,
            hosts: Vec::new(),
        })
    }

    /// Returns what it answers the command.
    pub fn report(&self, name: &str, leader: Option<usize>, serves: bool) -> Option<Host> {
        let files = self.running()?;
        let members = HOSTS.filter_map(|host| Some((NAMES[host].to_owned(), files.members[host]?)));
        let standbys = members.clone().filter(|(_, role)| *role == Role::Standby);
        let standbys = BTreeSet::from_iter(standbys.map(|(name, _)| name));
        let (peer, client) = Default::default();
        Some(Host {
            contact: Contact { node: NodeId::default(), name: name.to_owned(), peer, client },
            cluster: files.cluster,
            superseded: files.superseded.clone(),
            last: files.last,
            marks: self.marks.clone(),
            members: members.collect(),
            addresses: Vec::new(),
            groups: Vec::from_iter(Some(standbys).filter(|it| !it.is_empty())),
            listed: NAMES.map(str::to_owned).into(),
            leader: leader.map(|leader| NAMES[leader].to_owned()),
            serves,
            is_intact: true,
            is_settled: self.marks.detaches(files.cluster),
            is_outdated: false,
            clock_ahead: self.clock_ahead,
            free: None,
            size: 0,
        })
    }
}

/// Returns the files with which a founder begins.
fn inherit(old: &Files, identity: &Identity, plan: &Plan) -> Files {
    let is_voter = |name| identity.members.values().any(|member| member == name);
    let replaced = old.superseded.iter().chain([&old.cluster]).chain(&plan.replaces);
    Files {
        cluster: identity.cluster,
        term: old.last.term.0,
        last: LogPosition { index: plan.first_index(), ..old.last },
        writes: old.writes,
        members: NAMES.map(|name| is_voter(name).then_some(Role::Voter)),
        superseded: replaced.copied().collect(),
    }
}
