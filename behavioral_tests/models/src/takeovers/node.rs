//! One host: its directory, and what its node reports.

use std::collections::BTreeSet;
use std::mem;

use messages::{
    ClusterId, Contact, Learner, LogPosition, Mandate, MemberRoles, Membership, NodeId, NodeKind,
    Sites,
};
use succession::command::{HeldState, Host, Role};
use succession::{Lineage, Move, Plan, Receiver, TakeoverState};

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
    pub mandate: Mandate,
    pub sites: Sites,
}

impl Files {
    pub fn with_role(&self, role: Role) -> Bits {
        bits(HOSTS.filter(|host| self.members[*host] == Some(role)))
    }

    pub fn is_majority(&self, hosts: Bits) -> bool {
        let voters = self.with_role(Role::Voter);
        2 * (voters & hosts).count_ones() > voters.count_ones()
    }

    /// Returns the members and their roles, as a snapshot would state them.
    fn meta(&self) -> (Membership, MemberRoles) {
        let nodes = |role| {
            let hosts = HOSTS.filter(move |host| self.members[*host] == Some(role));
            hosts.map(|host| NodeId(host as u64))
        };
        let learner = |node| Learner { node, joins: false, replaces: BTreeSet::new() };
        let members = Membership {
            learners: nodes(Role::Standby).map(learner).collect(),
            contacts: HOSTS
                .map(|it| Contact { node: NodeId(it as u64), ..contact(NAMES[it]) })
                .collect(),
            ..Membership::of(nodes(Role::Voter))
        };
        let (standbys, superseded) = (nodes(Role::Standby).collect(), self.superseded.clone());
        let (sites, mandate) = (self.sites.clone(), self.mandate);
        (members, MemberRoles { standbys, superseded, sites, mandate, ..MemberRoles::default() })
    }

    /// Returns the lineage of a node with these files. A backup has no takeover state.
    pub fn lineage(&self, takeover_state: &TakeoverState) -> Lineage {
        let (superseded, mandate) = (self.superseded.clone(), self.mandate);
        takeover_state
            .lineage(self.cluster, &MemberRoles { superseded, mandate, ..MemberRoles::default() })
    }

    /// Returns these files as the state that a command sends. Its hash ends with the writes.
    pub fn as_source(&self) -> HeldState {
        let (members, roles) = self.meta();
        let position = self.last.index.0.wrapping_mul(31).wrapping_add(self.last.term.0);
        HeldState {
            state: position << Bits::BITS | u64::from(self.writes),
            cluster: self.cluster,
            last: self.last,
            sites: roles.hosts_by_site(&members),
            ..HeldState::default()
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub is_up: bool,
    pub takeover_state: TakeoverState,
    pub files: Option<Files>,
    /// The quarantined files that are not empty, at most one for each cluster.
    pub aside: Vec<Files>,
    /// The states that it has been sent.
    pub uploads: BTreeSet<u64>,
    /// The number of disks that it has lost, from which the ticket of an empty directory follows.
    pub lost_disks: u64,
    /// The hosts that its settings do not list.
    pub unlisted: Bits,
    pub leads: bool,
    /// It has ended a round of questions since it started.
    pub has_asked: bool,
    /// Microseconds by which its clock is ahead.
    pub clock_ahead: i64,
    /// For the checks: the acknowledged writes that it has stored, unless an operator has given
    /// them up.
    pub promised: Bits,
    /// For the checks: the clusters in which it may have voted with a disk that is lost.
    pub forgotten: BTreeSet<ClusterId>,
}

impl Node {
    /// Returns whether its files are to move before it runs again.
    pub fn is_moving(&self) -> bool {
        match &self.files {
            Some(files) => self.takeover_state.is_moving(files.cluster),
            None => self.takeover_state.succession.as_ref().is_some_and(|it| it.is_under_way()),
        }
    }

    /// Returns its files if it runs, and so answers.
    pub fn running(&self) -> Option<&Files> {
        self.files.as_ref().filter(|_| self.is_up && !self.is_moving())
    }

    /// Returns whether it answers a command, even if it is empty.
    pub fn answers(&self) -> bool {
        self.is_up && !self.is_moving()
    }

    /// Returns the cluster that a request to it must name.
    fn cluster(&self, name: &str) -> ClusterId {
        let ticket = ClusterId(100 + 10 * self.lost_disks + place(name) as u64);
        self.files.as_ref().map_or(ticket, |files| files.cluster)
    }

    pub fn lineage(&self, name: &str) -> Lineage {
        let of_files = self.files.as_ref().map(|files| files.lineage(&self.takeover_state));
        of_files.unwrap_or_else(|| Lineage::first(self.cluster(name)))
    }

    /// Returns the lineage that it tells other nodes.
    pub fn announced(&self) -> Option<Lineage> {
        let state = &self.takeover_state;
        let files = self.running().filter(|it| state.has_entries(it.cluster, it.last.index))?;
        Some(files.lineage(state))
    }

    /// Returns whether it exchanges messages in this cluster.
    pub fn takes_part_in(&self, cluster: ClusterId) -> bool {
        self.running().is_some_and(|it| it.cluster == cluster)
            && !self.takeover_state.detaches(cluster)
    }

    pub fn stop(&mut self) {
        (self.leads, self.has_asked) = (false, false);
    }

    /// Gives it an empty disk.
    pub fn replace_disk(&mut self) {
        let Node { clock_ahead, unlisted, lost_disks, mut forgotten, files, .. } = mem::take(self);
        forgotten.extend(files.map(|files| files.cluster));
        *self = Node {
            clock_ahead,
            unlisted,
            lost_disks: lost_disks + 1,
            forgotten,
            ..Node::default()
        };
    }

    /// Moves its files as the driver would, and returns the takeover state that it is to store
    /// then.
    pub fn move_files(&mut self, name: &str) -> TakeoverState {
        let last = self.files.as_ref().map(|files| files.last.index).unwrap_or_default();
        let (work, takeover_state) = self.takeover_state.next_move(name, last);
        let Some(work) = work else { return takeover_state };
        if let Some(files) = self.files.take().filter(|it| it.last != LogPosition::ZERO) {
            self.aside.retain(|earlier| earlier.cluster != files.cluster);
            self.aside.push(files);
        }
        let kept = |cluster| self.aside.iter().position(|files| files.cluster == cluster);
        self.files = match work {
            Move::Quarantine => None,
            Move::Enter => {
                let cluster = takeover_state.succession.as_ref().expect("a move").to;
                Some(Files { cluster, ..Files::default() })
            }
            Move::Return(cluster) => kept(cluster).map(|place| self.aside.remove(place)),
            Move::Found(from) => {
                let plan = self.takeover_state.plan.as_ref().expect("a plan");
                Some(match &plan.upload {
                    Some(upload) => {
                        assert!(self.uploads.contains(&upload.state), "it was sent the state");
                        inherit(&Files { writes: upload.state as Bits, ..Files::default() }, plan)
                    }
                    None => {
                        inherit(&self.aside[kept(from).expect("a founder has its files")], plan)
                    }
                })
            }
        };
        takeover_state
    }

    /// Moves its files, stores its takeover state, and deletes the uploads that it has used.
    pub fn finish_move(&mut self, name: &str) {
        self.takeover_state = self.move_files(name);
        self.uploads.clear();
    }

    pub fn receiver<'a>(&self, name: &'a str, has_leader: bool) -> Option<Receiver<'a>> {
        self.answers().then(|| Receiver {
            name,
            lineage: self.lineage(name),
            last: self.files.as_ref().map(|files| files.last),
            has_leader,
            is_witness: false,
            hosts: Vec::new(),
            uploads: self.uploads.clone(),
        })
    }

    /// Returns what it answers the command.
    pub fn report(&self, name: &str, leader: Option<usize>, serves: bool) -> Option<Host> {
        let host = self.answers().then(|| Host {
            contact: contact(name),
            // The settings are those of the first day, when only the first host voted.
            kind: if name == NAMES[0] { NodeKind::Data } else { NodeKind::Standby },
            is_empty: self.files.is_none(),
            cluster: self.cluster(name),
            lineage: self.lineage(name),
            uploads: Some(self.uploads.clone()),
            takeover_state: self.takeover_state.clone(),
            listed: HOSTS
                .filter(|it| !has(self.unlisted, *it))
                .map(|it| NAMES[it].to_owned())
                .collect(),
            is_intact: true,
            is_settled: true,
            clock_ahead: self.clock_ahead,
            ..Host::default()
        })?;
        let Some(files) = &self.files else { return Some(host) };
        let members = HOSTS.filter_map(|host| Some((NAMES[host].to_owned(), files.members[host]?)));
        let standbys = members.clone().filter(|(_, role)| *role == Role::Standby);
        let standbys = BTreeSet::from_iter(standbys.map(|(name, _)| name));
        Some(Host {
            sites: files.sites.clone(),
            last: files.last,
            members: members.collect(),
            groups: Vec::from_iter(Some(standbys).filter(|it| !it.is_empty())),
            leader: leader.map(|leader| NAMES[leader].to_owned()),
            serves,
            is_settled: self.takeover_state.detaches(files.cluster),
            ..host
        })
    }
}

fn contact(name: &str) -> Contact {
    Contact { name: name.to_owned(), ..Contact::default() }
}

/// Returns the files with which a node enters a successor that begins with this state.
fn inherit(old: &Files, plan: &Plan) -> Files {
    let (members, roles) = old.meta();
    let (members, roles) = plan.first_members((&members, &roles));
    let role = |name: &str| {
        let node = plan.members().find(|member| member.name == name)?.node;
        Some(if members.is_voter(node) { Role::Voter } else { Role::Standby })
    };
    Files {
        cluster: plan.to,
        term: plan.last.term.0,
        last: LogPosition { index: plan.first_index(), ..plan.last },
        writes: old.writes,
        members: NAMES.map(role),
        superseded: roles.superseded,
        mandate: roles.mandate,
        sites: roles.sites,
    }
}
