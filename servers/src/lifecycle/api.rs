//! What a driver tells the lifecycle, and what it is told to do.

use std::collections::BTreeSet;

use messages::{Boot, ClusterId, Contact, Level, LogIndex, NodeId, NodeKind};
use states::{Micros, Time};

use crate::group::health::member_health::SelfCheck;
pub use crate::group::health::report::{PeerReport, Report};
use crate::lifecycle::bootstrap::{Bootstrapper, Offer};
use crate::lifecycle::takeover::Marks;
use crate::os::log;
use crate::storage::{Identity, OpenError};
use crate::transport::StrayCall;

/// A disk that is lost twice within an hour needs a person.
pub const REPLACEMENT_INTERVAL: Micros = Micros(3_600_000_000);

/// The configuration of a node, as far as its lifecycle depends on it.
#[derive(Clone, Debug)]
pub struct LifecycleSettings {
    /// The node's name.
    pub name: String,
    /// The path of its data directory, for messages.
    pub directory: String,
    /// The other hosts in its list of members.
    pub others: Vec<ListedHost>,
    /// The operator wants a node that runs alone.
    pub is_standalone: bool,
    /// The kind of node that the operator wants.
    pub kind: NodeKind,
    /// Only hosts that prove the cluster's secret can answer it.
    pub has_secret: bool,
    /// It has a certificate for its peers, and checks theirs.
    pub has_peer_tls: bool,
    /// What its directory records of takeovers.
    pub marks: Marks,
    /// Where its identity comes from.
    pub origin: Origin,
    /// A member may replace a lost or damaged directory by itself.
    pub readmits: bool,
    /// It does so at most once in this time; usually [`REPLACEMENT_INTERVAL`].
    pub replacement_interval: Micros,
    /// The operator has told the node to ask for membership.
    pub joins: bool,
    /// The amount of data that fits into its memory, in bytes.
    pub capacity: u64,
    /// The heartbeat interval.
    pub heartbeat: Micros,
    /// The election timeout.
    pub election: Micros,
}

impl LifecycleSettings {
    /// Returns whether another node can prove anything to this one.
    pub(super) fn has_credentials(&self) -> bool {
        self.has_secret || self.has_peer_tls
    }

    /// Returns the names of all listed hosts.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.others.iter().map(|host| &*host.name).chain([&*self.name]).collect()
    }
}

/// An entry in the list of members.
#[derive(Clone, Debug)]
pub struct ListedHost {
    /// The name of its node.
    pub name: String,
    /// Where it answers [`Action::Ask`]; in a [`Contact`], that is `client`.
    pub address: String,
}

impl ListedHost {
    /// Returns the member in a report that has this host's name or address.
    pub(super) fn member_in(&self, report: &Report) -> Option<NodeId> {
        let is_it = |member: &&Contact| member.name == self.name || member.client == self.address;
        report.members.iter().find(is_it).map(|member| member.node)
    }
}

/// Where the identity of a node comes from.
#[derive(Clone, Debug)]
pub enum Origin {
    /// Empty nodes bootstrap a cluster, or join one. With a pinned id they only join that one.
    Bootstrap(Option<ClusterId>),
    /// `raft init` has created the directories of this cluster.
    Created(ClusterId),
    /// The ids are hashes of the members' names, so nobody is asked.
    Hashed(Identity),
}

impl Origin {
    /// Returns the cluster that the configuration names.
    pub fn pinned(&self) -> Option<ClusterId> {
        match self {
            Origin::Bootstrap(pinned) => *pinned,
            Origin::Created(cluster) => Some(*cluster),
            Origin::Hashed(identity) => Some(identity.cluster),
        }
    }
}

/// An input to the lifecycle.
#[derive(Debug)]
pub enum Fact {
    /// What [`Action::Inspect`] has found, or the damage by which [`Action::Start`] has failed.
    Directory(Directory),
    /// The result of [`Action::Ask`]. It may come late, or never.
    Answer {
        /// The round of the question.
        round: u64,
        /// The address that was asked.
        address: String,
        /// What the host answered, or why it did not.
        answer: HostAnswer,
    },
    /// The result of [`Action::Join`].
    Joined(Result<(), String>),
    /// Another node has called the running one by mistake.
    StrayCall(StrayCall),
    /// The deadline has passed. If the node runs, this has the report that others would get now.
    Tick(Option<Report>),
}

/// The state of a data directory.
#[derive(Debug)]
pub enum Directory {
    /// It holds nothing of a node. With [`Origin::Bootstrap`], it has a ticket.
    Empty(Option<Bootstrapper>),
    /// It belongs to this node. Damage to the log shows only when the node starts.
    Intact(Found),
    /// The node cannot start on it.
    Damaged {
        /// The cluster that its files still name.
        cluster: Option<ClusterId>,
        /// The damage.
        error: OpenError,
    },
    /// The node cannot start on it, and it may have the only true copy: its log says that it has
    /// diverged, or its data is disputed.
    Diverged(OpenError),
    /// Its files have yet to move as its marks say. If that depends on the end of its log, this is
    /// the last index.
    Succeeded(LogIndex),
    /// A crash has interrupted [`Action::Quarantine`].
    HalfQuarantined,
}

/// What an intact directory says of its node.
#[derive(Clone, Debug)]
pub struct Found {
    /// The node.
    pub identity: Identity,
    /// The level that the cluster has at least.
    pub level: Level,
    /// The last incarnation.
    pub incarnation: Boot,
    /// The kind of the directory; `None` until a node has run on it.
    pub kind: Option<NodeKind>,
    /// The directory has replaced a lost one.
    pub is_replacement: bool,
    /// It holds the state of another cluster, and no node has run on it yet.
    pub is_newly_restored: bool,
    /// It disagrees with other nodes, and may have the only right data.
    pub is_suspect: bool,
    /// The configuration lists other members than the first ones, and the log has no change. Or it
    /// is that of a standalone node, and the cluster has other voters.
    pub contradicts_list: bool,
}

/// What has come of asking a host.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most answers are reports")]
pub enum HostAnswer {
    /// A node runs there, of any cluster.
    Report(Report),
    /// A node with an empty directory waits there.
    Empty(Offer),
    /// Its port has no connection left.
    Busy,
    /// It has refused this node's credentials, for this reason.
    Denied(String),
    /// It has given no report that this node can trust, but has proved that it runs this successor of
    /// the node's cluster.
    Successor(ClusterId),
    /// A node runs there that is too old to be understood. The text says what to do.
    Outdated(String),
    /// The host has refused the connection, so no node runs there.
    Down,
    /// Nothing is known, for this reason.
    Silent(String),
}

impl HostAnswer {
    /// Returns whether the host may run a successor of the cluster `own`, without having proved it.
    pub fn may_hide_successor(&self, own: ClusterId, has_secret: bool) -> bool {
        match self {
            HostAnswer::Report(its) => !has_secret && its.superseded.contains(&own),
            answer => matches!(answer, HostAnswer::Denied(_)),
        }
    }
}

/// Something that a driver has to do.
#[derive(Debug)]
pub enum Action {
    /// Report the state of the directory, by [`inspect`](super::directory::inspect).
    Inspect,
    /// Ask a host for its [`HostAnswer`], without waiting for it.
    Ask {
        /// The round, for [`Fact::Answer`].
        round: u64,
        /// The host's address.
        address: String,
        /// The time for which the round waits. A later answer only makes later rounds wait longer.
        timeout: Micros,
    },
    /// Until the directory is created, answer nodes with this offer and clients with this text.
    Offer(Offer, String),
    /// Fill the empty directory, by [`create`](super::directory::create).
    Create(Creation),
    /// Start the node.
    Start(Start),
    /// Ask the leader once to add this node, without waiting for the result.
    Join,
    /// Show this to clients and operators from now on.
    Publish(Standing),
    /// Stop the node, and wait until it has released its directory.
    Stop,
    /// Let the node count as intact again, since compaction has removed its damaged segments.
    ClearRemovedDamage,
    /// Move the node's files into a subdirectory.
    Quarantine,
    /// Record these marks durably, and detach a running node if they stop it.
    Mark(Marks),
    /// Quarantine the node's files, and create this identity with the plan's upload, or else with the
    /// state that the node had in that cluster. After a crash, that may be in quarantine already.
    Found(ClusterId, Identity),
    /// Quarantine the node's files, and bring back those that it had in this cluster.
    Return(ClusterId),
    /// Tell a node of another cluster to stop, without waiting for the result.
    Supersede {
        /// The node's address.
        address: String,
        /// Its cluster.
        cluster: ClusterId,
        /// This node's cluster.
        successor: ClusterId,
    },
    /// Log a line.
    Log(log::Level, String),
    /// End the process.
    Exit(Exit),
}

/// A directory that is to be created.
#[derive(Clone, Debug)]
pub struct Creation {
    /// The node.
    pub identity: Identity,
    /// The level that the cluster has at least.
    pub level: Level,
    /// If the node may have been a member before, a lower bound for its incarnations. It then starts
    /// as a recovering node.
    pub replaces: Option<Boot>,
}

impl Creation {
    /// Returns whether the node votes at once, with the state with which its cluster begins.
    pub fn is_initial_member(&self) -> bool {
        self.replaces.is_none() && !self.identity.joined
    }
}

/// How a node is to start.
#[derive(Clone, Debug)]
pub struct Start {
    /// The node.
    pub identity: Identity,
    /// Its incarnation must be above this one, and above those that its directory knows.
    pub above: Boot,
    /// The directory is an older copy, so the node starts as a recovering one.
    pub is_rolled_back: bool,
    /// The node is to ignore the others, because of a forced takeover.
    pub is_detached: bool,
    /// The present members, if a leader has answered.
    pub members: Vec<Contact>,
}

/// What a running node has learnt of its place among the listed hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Whether it serves clients.
    pub service: Service,
    /// Its gravest problem.
    pub warning: Option<Warning>,
    /// The first members of a cluster of `Node::start` that are not known to use the builder.
    pub unmigrated: Vec<String>,
    /// What its directory records of takeovers.
    pub marks: Marks,
    /// Its place in a line of successors, if its cluster has taken over, or may be taken over.
    pub lineage: Option<Lineage>,
}

/// What a node must be able to prove to superseded clusters, now or after a takeover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The clusters that must stop for this one.
    pub superseded: BTreeSet<ClusterId>,
}

impl Standing {
    /// Returns why the members must not change yet. If a node of `Node::start` loses its directory,
    /// it assumes the first members, whoever has replaced them.
    pub fn why_members_are_fixed(&self) -> Option<String> {
        let names = self.unmigrated.join(", ");
        (!names.is_empty()).then(|| {
            format!("members change only once all use Node::builder, and these have not reported so: {names}")
        })
    }

    /// Returns why the cluster cannot rely on the node while another one restarts, if that is so.
    pub fn why_not_ready(&self, check: &SelfCheck) -> Option<String> {
        match (self.service, &self.warning, check.readiness) {
            (Service::Removed | Service::OtherCluster, Some(warning), _) => {
                Some(warning.text.clone())
            }
            (_, _, Err(why)) => Some(why.to_string()),
            (Service::Open, _, Ok(())) => None,
            (_, _, Ok(())) => Some("the node is still looking for another cluster".to_owned()),
        }
    }
}

/// Whether a running node serves clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Service {
    /// It does.
    #[default]
    Open,
    /// Requests wait briefly, while the node looks for another cluster.
    Pending,
    /// It was removed while it was down or cut off, so its log does not say so.
    Removed,
    /// Another cluster claims this node or a listed host, or may, and so could serve the same clients.
    OtherCluster,
}

/// A lasting problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Its kind, as `docs/warnings.md` lists them.
    pub kind: &'static str,
    /// When it was first published.
    pub since: Time,
    /// The description.
    pub text: String,
}

/// Reason why a process ends.
#[derive(Debug)]
pub enum Exit {
    /// The directory cannot be opened, and is not replaced.
    Storage(OpenError),
    /// The directory does not fit the cluster.
    Refused(String),
}
