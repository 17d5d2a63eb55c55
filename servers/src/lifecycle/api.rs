//! The lifecycle's interface: its settings, the facts that a driver passes in, and the actions that
//! the driver must perform.

use std::collections::BTreeSet;

use messages::{Boot, ClusterId, Contact, Level, LogIndex, Mandate, NodeId, NodeKind};
use states::{Micros, Time};
use succession::{Lineage, TakeoverState};

use crate::group::health::member_health::SelfCheck;
pub use crate::group::health::report::{PeerReport, Report};
use crate::lifecycle::bootstrap::{Bootstrapper, Offer};
use crate::os::log;
use crate::storage::{Identity, OpenError};
use crate::transport::StrayCall;

/// Minimum time between two automatic replacements of a node's data directory. A disk that is lost
/// twice within an hour needs an operator's attention.
pub const REPLACEMENT_INTERVAL: Micros = Micros(3_600_000_000);

/// The configuration of a node, as far as its lifecycle depends on it.
#[derive(Clone, Debug)]
pub struct LifecycleSettings {
    /// The node's name.
    pub name: String,
    /// The path of the data directory, for messages.
    pub directory: String,
    /// The other hosts in the configured member list.
    pub others: Vec<ListedHost>,
    /// Whether the node is configured to run alone.
    pub is_standalone: bool,
    /// The configured kind of node.
    pub kind: NodeKind,
    /// Whether a cluster secret is configured, so that only hosts that prove it can answer this
    /// node.
    pub has_secret: bool,
    /// Whether the node uses mutual TLS with its peers.
    pub has_peer_tls: bool,
    /// The takeover state that is stored in the data directory.
    pub takeover_state: TakeoverState,
    /// Where the node's identity comes from.
    pub origin: Origin,
    /// Whether a member may replace a lost or damaged data directory automatically.
    pub readmits: bool,
    /// Minimum time between two such replacements; usually [`REPLACEMENT_INTERVAL`].
    pub replacement_interval: Micros,
    /// The operator has told the node to ask for membership.
    pub joins: bool,
    /// The amount of data that fits into the node's memory, in bytes.
    pub capacity: u64,
    /// The heartbeat interval.
    pub heartbeat: Micros,
    /// The election timeout.
    pub election: Micros,
}

impl LifecycleSettings {
    /// Returns whether this node can authenticate other nodes, by the cluster secret or by TLS.
    pub fn has_credentials(&self) -> bool {
        self.has_secret || self.has_peer_tls
    }

    /// Returns the names of all listed hosts.
    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.others.iter().map(|host| &*host.name).chain([&*self.name]).collect()
    }
}

/// An entry in the configured member list.
#[derive(Clone, Debug)]
pub struct ListedHost {
    /// The name of the host's node.
    pub name: String,
    /// The address to which [`Action::Ask`] is sent. It corresponds to `client` in a [`Contact`].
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
    /// The ids are hashes of the members' names, so no other node needs to be asked for them.
    Hashed(Identity),
}

impl Origin {
    /// Returns the cluster that the configuration names.
    pub fn pinned_cluster(&self) -> Option<ClusterId> {
        match self {
            Origin::Bootstrap(pinned) => *pinned,
            Origin::Created(cluster) => Some(*cluster),
            Origin::Hashed(identity) => Some(identity.cluster),
        }
    }
}

/// An input to the lifecycle.
#[derive(Debug)]
pub enum LifecycleEvent {
    /// The result of [`Action::Inspect`], or the damage that made [`Action::Start`] fail.
    Directory(Directory),
    /// The result of [`Action::Ask`]. It may come late, or never.
    Answer {
        /// The probe round in which the host was asked.
        round: u64,
        /// The address that was asked.
        address: String,
        /// What the host answered, or why it did not.
        answer: HostAnswer,
    },
    /// The result of [`Action::Join`].
    Joined(Result<(), String>),
    /// Another node has connected to the running node, mistaking it for a different one.
    StrayCall(StrayCall),
    /// The deadline has passed. If the node is running, carries its current status report.
    Tick(Option<Report>),
}

/// The state of a data directory.
#[derive(Debug)]
pub enum Directory {
    /// The directory holds no node's files. With [`Origin::Bootstrap`], it has a bootstrap ticket.
    Empty(Option<Bootstrapper>),
    /// The directory belongs to this node. Damage to the log is only detected when the node starts.
    Intact(InspectedNode),
    /// The directory is damaged, so the node cannot start.
    Damaged {
        /// The cluster id that could still be read from the files.
        cluster: Option<ClusterId>,
        /// The damage.
        error: OpenError,
    },
    /// The node cannot start, but the directory may hold the only correct copy of the data: its log
    /// records a split brain, or its data is disputed.
    Diverged(OpenError),
    /// The takeover state records a move to another cluster, and the files have not been moved yet.
    /// Carries the last log index if the move depends on it.
    Succeeded(LogIndex),
    /// A crash has interrupted [`Action::Quarantine`].
    HalfQuarantined,
}

/// What inspecting an intact data directory reveals about its node.
#[derive(Clone, Debug)]
pub struct InspectedNode {
    /// The node's identity.
    pub identity: Identity,
    /// A lower bound for the cluster's level.
    pub level: Level,
    /// The last incarnation.
    pub incarnation: Boot,
    /// The kind of node that the directory belongs to; `None` until a node has run on it.
    pub kind: Option<NodeKind>,
    /// The directory has replaced a lost one.
    pub is_replacement: bool,
    /// The directory holds state restored from another cluster, and no node has run on it yet.
    pub is_newly_restored: bool,
    /// The directory's data disagrees with other nodes, but may be the only correct copy.
    pub is_suspect: bool,
    /// The configuration lists other members than the initial ones, although the log has no
    /// membership change. Also set if the node is configured as standalone, but its cluster has
    /// other voters.
    pub contradicts_list: bool,
    /// The lineage, as far as the takeover state and the snapshots record it.
    pub lineage: Lineage,
}

/// The result of asking a host for its status.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most answers are reports")]
pub enum HostAnswer {
    /// The host runs a node, which may belong to any cluster.
    Report(Report),
    /// The host runs a node that is waiting with an empty data directory.
    Empty(Offer),
    /// The host has reached its connection limit.
    Busy,
    /// The host has rejected this node's credentials, for this reason.
    Denied(String),
    /// The host sent no report that this node can trust, but has proved this mandate of the node's
    /// service.
    Notice(Mandate),
    /// The host runs a version that is too old to be understood. The text tells the operator what
    /// to do.
    Outdated(String),
    /// The host has refused the connection, so no node runs there.
    Down,
    /// The host did not answer, for this reason.
    Silent(String),
}

impl HostAnswer {
    /// Returns whether the host may run a successor of the cluster `own`, without having proved it.
    /// Any failure may come from a difference in credentials or addresses.
    pub fn may_hide_successor(&self, own: ClusterId, has_secret: bool) -> bool {
        match self {
            HostAnswer::Report(its) => !has_secret && its.cluster != own,
            answer => !matches!(answer, HostAnswer::Empty(_)),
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
        /// The probe round, to be passed back in [`LifecycleEvent::Answer`].
        round: u64,
        /// The host's address.
        address: String,
        /// How long the round waits for the answer. A later answer only makes later rounds wait
        /// longer.
        timeout: Micros,
    },
    /// Until the directory is created, answer nodes with this offer and clients with this text.
    Offer(Offer, String),
    /// Fill the empty directory, by [`create`](super::directory::create).
    Create(CreateParameters),
    /// Start the node.
    Start(StartParameters),
    /// Ask the leader once to add this node, without waiting for the result.
    Join,
    /// Publish this state to clients and operators.
    Publish(LifecycleStatus),
    /// Stop the node, and wait until it has released its directory.
    Stop,
    /// Mark the node as intact again, since compaction has removed its damaged segments.
    ClearRemovedDamage,
    /// Move the node's files into a subdirectory.
    Quarantine,
    /// Record this takeover state durably, and detach a running node if it stops the node.
    Mark(TakeoverState),
    /// Quarantine the node's files, and create a directory with this identity. Its state is the
    /// plan's upload, or else the state that the node had in the given cluster. After a crash, the
    /// old files may already be in quarantine.
    Found(ClusterId, Identity),
    /// Quarantine the node's files, and bring back those that it had in this cluster.
    Return(ClusterId),
    /// Send a request to a node of another cluster of the service, without waiting for the result.
    Tell(String, succession::Request),
    /// Log a line.
    Log(log::Level, String),
    /// Exit the process.
    Exit(ExitReason),
}

/// The parameters for creating a data directory.
#[derive(Clone, Debug)]
pub struct CreateParameters {
    /// The node's identity.
    pub identity: Identity,
    /// A lower bound for the cluster's level.
    pub level: Level,
    /// If the node may have been a member before, a lower bound for its incarnations. It then starts
    /// as a recovering node.
    pub replaces: Option<Boot>,
}

impl CreateParameters {
    /// Returns whether the node is an initial member, which has the cluster's initial state and
    /// votes from the start.
    pub fn is_initial_member(&self) -> bool {
        self.replaces.is_none() && !self.identity.joined
    }
}

/// The parameters for starting a node.
#[derive(Clone, Debug)]
pub struct StartParameters {
    /// The node's identity.
    pub identity: Identity,
    /// The new incarnation must be higher than this one, and than all that the directory records.
    pub above: Boot,
    /// Set if a later incarnation of the node may have counted, to the generation that it had. A
    /// directory of that or a lower generation is an outdated copy, so the node starts in the
    /// recovering state. One of a higher generation has been readmitted in its place.
    pub outdated_up_to: Option<LogIndex>,
    /// The node must ignore its peers, because of a forced takeover.
    pub is_detached: bool,
    /// The present members, if a leader has answered.
    pub members: Vec<Contact>,
}

/// The lifecycle state that a running node publishes to clients and operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LifecycleStatus {
    /// Whether the node serves clients.
    pub service: ServiceState,
    /// The node's most serious problem.
    pub warning: Option<Warning>,
    /// In a cluster created by `Node::start`, the initial members that are not known to use
    /// `Node::builder` yet.
    pub unmigrated: Vec<String>,
    /// The takeover state that is stored in the data directory.
    pub takeover_state: TakeoverState,
    /// Set if the node's cluster has taken over from another, or may be taken over.
    pub notices: Option<Notices>,
}

/// What a node must be able to prove to other clusters of its service, now or after a takeover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notices {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The clusters of the service that the node knows, including its own.
    pub audience: BTreeSet<ClusterId>,
    /// The mandate that they are told, if the node announces one.
    pub mandate: Option<Mandate>,
}

impl LifecycleStatus {
    /// Returns why membership changes are not allowed yet, or `None` if they are. If a node of
    /// `Node::start` loses its directory, it assumes the initial members, even if they have been
    /// replaced.
    pub fn why_members_are_fixed(&self) -> Option<String> {
        let names = self.unmigrated.join(", ");
        (!names.is_empty()).then(|| {
            format!("members change only once all use Node::builder, and these have not reported so: {names}")
        })
    }

    /// Returns why the cluster cannot rely on this node while another one restarts, or `None` if it
    /// can.
    pub fn why_not_ready(&self, check: &SelfCheck) -> Option<String> {
        match (self.service, &self.warning, check.readiness) {
            (
                ServiceState::Removed | ServiceState::OtherCluster | ServiceState::Superseded,
                Some(warning),
                _,
            ) => Some(warning.text.clone()),
            (_, _, Err(why)) => Some(why.to_string()),
            (ServiceState::Open, _, Ok(())) => None,
            (_, _, Ok(())) => Some("the node is still looking for another cluster".to_owned()),
        }
    }
}

/// Whether a running node serves clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceState {
    /// The node serves clients.
    #[default]
    Open,
    /// Requests wait briefly, while the node looks for another cluster.
    Pending,
    /// The node was removed while it was down or partitioned, so its own log does not record the
    /// removal.
    Removed,
    /// Another cluster claims, or may claim, this node or a listed host, and so could serve the
    /// same clients.
    OtherCluster,
    /// The latest mandate that the node knows names another cluster.
    Superseded,
}

/// A lasting problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// The kind of warning, as listed in `docs/warnings.md`.
    pub kind: &'static str,
    /// When the warning was first published.
    pub since: Time,
    /// The description.
    pub text: String,
}

/// The reason why the process exits.
#[derive(Debug)]
pub enum ExitReason {
    /// The directory cannot be opened, and is not replaced.
    Storage(OpenError),
    /// The directory does not fit the cluster.
    Refused(String),
}
