//! The status of a node and its peers in JSON, which is the reply to `RAFT.STATUS`. Values that the
//! node does not know are `null`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use config::limits::Limit;
use messages::{ClusterId, Contact, Level, NodeId};
use serde::{Deserialize, Serialize};
use servers::group::api::{Status, Trouble, WrongClock};
use states::Role;

use crate::protocol::archives::ArchiveStatus;
use crate::protocol::disk::DiskStatus;
use crate::protocol::health::Health;
use crate::protocol::protection::Locks;
use crate::protocol::report::{self, Kinds, Lifecycle};
use crate::protocol::standby::Lags;
use crate::protocol::upgrade::UpgradeStatus;

/// The request for the leader's status, which any node answers by asking the leader.
pub const LEADER_STATUS: [&str; 2] = ["RAFT.STATUS", "LEADER"];

/// Names and addresses that complete a node's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The members as configured. The log may state others.
    pub members: Vec<Name>,
    /// Time without a message after which the leader counts a member as failed.
    pub silent_after: Duration,
    /// The protocol between the nodes, as the configuration names it.
    pub transport: String,
}

/// A member's name and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// The node's id.
    pub id: NodeId,
    /// The node's name.
    pub name: String,
    /// The node's address for clients, `HOST:PORT`.
    pub client: String,
    /// The node's address for other nodes, `HOST:PORT`.
    pub peer: String,
}

impl Name {
    /// Returns a member whose addresses are unknown.
    pub(crate) fn unlisted(id: NodeId, name: String) -> Name {
        Name { id, name, client: String::new(), peer: String::new() }
    }

    pub(crate) fn has_address(&self) -> bool {
        !self.client.is_empty()
    }
}

/// Returns a node's name and addresses: as the log states them, or as configured. A member that
/// neither names is called by its id.
pub(crate) fn find(configured: &[Name], status: &Status, id: NodeId) -> Option<Name> {
    match status.membership.contact(id) {
        Some(Contact { name, client, peer, .. }) => {
            let (name, client, peer) = (name.clone(), client.clone(), peer.clone());
            Some(Name { id, name, client, peer })
        }
        None => configured.iter().find(|member| member.id == id).cloned().or_else(|| {
            status.membership.is_member(id).then(|| Name::unlisted(id, format!("{:016x}", id.0)))
        }),
    }
}

impl Names {
    pub(crate) fn find(&self, status: &Status, id: NodeId) -> Option<Name> {
        find(&self.members, status, id)
    }

    /// Returns the present members: those that are configured in the same order, then the others. A
    /// node that does not know its log yet only knows its configuration.
    fn present(&self, status: &Status) -> Vec<Name> {
        let members: BTreeSet<NodeId> = status.membership.all().collect();
        if members.is_empty() {
            return self.members.iter().filter(|member| member.has_address()).cloned().collect();
        }
        let configured: Vec<NodeId> = self.members.iter().map(|member| member.id).collect();
        let others = members.iter().filter(|member| !configured.contains(member));
        let mut others: Vec<Name> = others.filter_map(|id| self.find(status, *id)).collect();
        others.sort_by(|a, b| (a.name.len(), &a.name).cmp(&(b.name.len(), &b.name)));
        let stay = configured.iter().filter(|id| members.contains(id));
        stay.filter_map(|id| self.find(status, *id)).chain(others).collect()
    }
}

/// A cluster as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster: String,
    /// The name of the node that reports this status.
    pub node: String,
    /// The node's role.
    pub role: String,
    /// The name of the leader, if known.
    pub leader: Option<String>,
    /// The leader's address for clients.
    pub leader_address: Option<String>,
    /// The node's term.
    pub term: u64,
    /// Number of further nodes that may fail before writes stop; negative if they have stopped.
    /// Only a leader knows it.
    pub survives: Option<i64>,
    /// The level by whose rules the node applies the log.
    #[serde(default)]
    pub level: Option<u64>,
    /// Number of changes of the members since the cluster was created. An admin request to change
    /// them names it.
    #[serde(default)]
    pub members_version: Option<u64>,
    /// The voters are being changed.
    #[serde(default)]
    pub changing: bool,
    /// For how long after a majority has answered the leader answers reads by itself, in
    /// milliseconds.
    #[serde(default)]
    pub lease_ms: u64,
    /// The protocol between the nodes, as the configuration names it.
    #[serde(default)]
    pub transport: Option<String>,
    /// Number of frames that the node refused.
    pub refused_frames: u64,
    /// All members.
    pub members: Vec<MemberStatus>,
    /// The node's limited resources, and their present use.
    #[serde(default)]
    pub limits: Vec<Limit>,
    /// Lasting problems that the node has noticed.
    #[serde(default)]
    #[doc(alias = "warnings")]
    pub troubles: Vec<TroubleStatus>,
    /// What remains to happen before the cluster raises its level by itself. Only a leader that
    /// supports a higher level reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<UpgradeStatus>,
    /// What other nodes need to know to bootstrap, heal and take over; see [`report::of`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lifecycle: Option<Lifecycle>,
    /// The verdict on the cluster. Only a leader gives one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<Health>,
    /// The node's free disk space and retained history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskStatus>,
    /// What archivers have reported to the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub archives: Vec<ArchiveStatus>,
    /// The standbys.
    #[serde(default, skip_serializing_if = "Lags::is_empty")]
    pub standby_lag_ms: Lags,
    /// The kinds of protection that the node requires.
    #[serde(default, skip_serializing_if = "Locks::is_empty")]
    pub protection: Locks,
    /// The node's values of the settings that should be the same on all nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The application of an embedded node; `None` for the store.
    #[serde(flatten)]
    pub embedded: Option<Embedded>,
}

impl ClusterStatus {
    /// Returns the kind of each member, by the member's name. Unlike the role in a member's row, it
    /// is also known while the member is silent.
    pub fn kinds(&self) -> Kinds {
        let Some(report) = report::of(self) else { return Kinds::new() };
        report.members.iter().map(|it| (it.name.clone(), report.kind_of(it.node))).collect()
    }
}

/// What an embedded node adds to its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Embedded {
    /// The application's name.
    pub application: String,
    /// The application's version in this node's program.
    pub application_version: u32,
    /// The application's version in the log, as far as this node has applied it.
    pub cluster_version: u32,
    /// The library's version.
    pub raft_version: String,
}

/// A lasting problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[doc(alias = "warning")]
pub struct TroubleStatus {
    /// The name of the node that reports the problem.
    pub node: String,
    /// The kind of problem, such as `no-leader` or `silent`; `docs/warnings.md` lists them.
    pub kind: String,
    /// The name of the other node concerned, if any; its id if it has no name.
    pub about: Option<String>,
    /// Duration of the problem until now, in milliseconds.
    pub lasts_ms: u64,
    /// Description, as in the node's log.
    pub text: String,
}

/// A member as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// The member's address for clients; empty if neither the log nor the node's list has it.
    pub address: String,
    /// The member's address for other nodes.
    #[serde(default)]
    pub peer: Option<String>,
    /// `leader`, `follower`, `candidate`, `pre-candidate`, or `silent` if the leader has not
    /// received a message from the member lately.
    pub role: Option<String>,
    /// The member votes.
    pub voter: bool,
    /// `joins` if the member is to become a voter, `leaves` if it is to be one no longer.
    #[serde(default)]
    pub change: Option<String>,
    /// Index up to which the member's log is known to be durable and equal to the leader's.
    #[serde(rename = "match")]
    pub matched: Option<u64>,
    /// The member's commit index.
    pub commit: Option<u64>,
    /// Index of the last entry that the member has applied.
    pub applied: Option<u64>,
    /// Index of the last entry in the member's log.
    pub last: Option<u64>,
    /// Milliseconds since the leader last received a message from the member.
    pub lag_ms: Option<u64>,
    /// The highest level that the member's program supports, as last reported to the leader.
    #[serde(default)]
    pub level: Option<u64>,
    /// The member's newest start of which the node has heard: 16 hexadecimal digits that rise.
    #[serde(default)]
    #[doc(alias = "incarnation")]
    pub boot: Option<String>,
    /// Number of frames that the leader has received from the member.
    #[serde(default)]
    pub frames: Option<u64>,
    /// The member has all but the newest entries on its disk. Only a leader knows it.
    #[serde(default)]
    pub replicates: Option<bool>,
    /// Milliseconds by which the member's wall clock is ahead of the median. A leader knows it for
    /// all members, other nodes only for clocks that are off by more than a second.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
    /// The snapshot that the leader is sending to the member.
    #[serde(default)]
    pub snapshot: Option<Transfer>,
}

/// How far a snapshot has got that is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// Number of bytes that have arrived.
    pub bytes: u64,
    /// Number of bytes of the whole snapshot.
    pub of: u64,
}

/// Returns the status with names and addresses. The caller adds the fields that `status` cannot
/// supply, such as the limits.
pub fn cluster_status(status: &Status, names: &Names) -> ClusterStatus {
    let own = names.find(status, status.id);
    let leader = status.leader.and_then(|leader| names.find(status, leader));
    let members = names.present(status);
    ClusterStatus {
        upgrade: status.upgrade.as_ref().map(|pending| UpgradeStatus::of(pending, status, names)),
        cluster: format!("{:016x}", names.cluster.0),
        node: own.map(|member| member.name).unwrap_or_default(),
        role: status.role.name().into(),
        leader: leader.as_ref().map(|member| member.name.clone()),
        leader_address: leader.filter(Name::has_address).map(|member| member.client),
        term: status.term.0,
        survives: status.survives,
        level: Some(status.level.0),
        members_version: Some(status.membership.version),
        changing: status.membership.is_joint(),
        lease_ms: status.membership.lease / 1_000,
        transport: Some(names.transport.clone()),
        refused_frames: status.refused_frames,
        members: members.iter().map(|member| row(member, status, names)).collect(),
        limits: Vec::new(),
        troubles: status.troubles.iter().map(|each| warning(each, status, names)).collect(),
        lifecycle: None,
        health: None,
        disk: None,
        archives: Vec::new(),
        standby_lag_ms: Lags::new(),
        protection: Locks::new(),
        settings: BTreeMap::new(),
        embedded: None,
    }
}

fn warning(warning: &Trouble, status: &Status, names: &Names) -> TroubleStatus {
    let name = |id: NodeId| match names.find(status, id) {
        Some(member) => member.name,
        None => format!("{:016x}", id.0),
    };
    TroubleStatus {
        node: name(status.id),
        kind: warning.kind.to_owned(),
        about: warning.about.map(name),
        lasts_ms: warning.lasts / 1_000,
        text: warning.text.clone(),
    }
}

fn row(member: &Name, status: &Status, names: &Names) -> MemberStatus {
    let members = &status.membership;
    let voter = members.voters.contains(&member.id);
    let joins = members.next_voters.contains(&member.id)
        || members.learners.iter().any(|learner| learner.node == member.id && learner.joins);
    let change = match (voter, joins) {
        (false, true) => Some("joins".to_owned()),
        (true, false) if members.is_joint() => Some("leaves".to_owned()),
        _ => None,
    };
    let mut row = MemberStatus {
        name: member.name.clone(),
        id: format!("{:016x}", member.id.0),
        address: member.client.clone(),
        peer: member.has_address().then(|| member.peer.clone()),
        role: (Some(member.id) == status.leader).then(|| Role::Leader.name().into()),
        voter,
        change,
        matched: None,
        commit: None,
        applied: None,
        last: None,
        lag_ms: None,
        level: None,
        boot: None,
        frames: None,
        replicates: None,
        clock_ahead_ms: clock_ahead(member.id, status).map(|ahead| ahead / 1_000),
        snapshot: None,
    };
    let leads = status.role == Role::Leader;
    if member.id == status.id {
        row.role = Some(status.role.name().into());
        row.matched = leads.then_some(status.durable.0);
        row.commit = Some(status.commit_index.0);
        row.applied = Some(status.applied_index.0);
        row.last = Some(status.last.index.0);
        row.lag_ms = leads.then_some(0);
        row.level = Some(Level::NEWEST.0);
        row.replicates = status.replicates;
    }
    let Some(peer) = status.peers.iter().find(|peer| peer.id == member.id) else { return row };
    row.boot = peer.boot.map(|incarnation| format!("{:016x}", incarnation.0));
    if leads {
        row.role = Some(if is_heard(peer.heard_ago, names) { "follower" } else { "silent" }.into());
        row.matched = peer.matched.map(|index| index.0);
        row.lag_ms = peer.heard_ago.map(|micros| micros / 1_000);
        row.level = peer.level.map(|level| level.0);
        row.frames = Some(peer.frames);
        row.replicates = peer.replicates;
        row.snapshot = peer.snapshot.map(|part| Transfer { bytes: part.used, of: part.limit });
    }
    row
}

fn clock_ahead(member: NodeId, status: &Status) -> Option<i64> {
    let wrong = status.wrong_clocks.iter().find(|wrong| wrong.node == member);
    let peer = || status.peers.iter().find(|peer| peer.id == member)?.clock_ahead;
    wrong.map(WrongClock::signed).or_else(peer)
}

fn is_heard(heard_ago: Option<u64>, names: &Names) -> bool {
    heard_ago.is_some_and(|micros| u128::from(micros) < names.silent_after.as_micros())
}
