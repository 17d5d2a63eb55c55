//! The status report that a running node gives to its own lifecycle, and to those of other nodes.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Boot, ClusterId, Contact, Level, LogIndex, NodeId, NodeKind, Sites, Term};
use states::Micros;
use succession::{Lineage, TakeoverState};

use crate::group::api::{PeerStatus, Status};
use crate::group::health::member_health::SelfCheck;
use crate::group::integrity::local_state::Integrity;

/// A node's view of itself and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The node's cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
    /// The node's term.
    pub term: Term,
    /// The leader of the node's term, if known.
    pub leader: Option<NodeId>,
    /// The level of the log that the node has applied.
    pub level: Level,
    /// The highest level that the node's program supports.
    pub supported: Level,
    /// What the node has found out about its data and files.
    pub integrity: Integrity,
    /// See [`SelfCheck::is_disputed`]. Only a node's own lifecycle is told that.
    pub is_disputed: bool,
    /// The node counts for no quorum until it has caught up.
    pub is_recovering: bool,
    /// The index of the node's last log entry.
    pub last: LogIndex,
    /// The node's commit index.
    pub commit: LogIndex,
    /// Voters and learners. A name or an address that the node does not know is empty.
    pub members: Vec<Contact>,
    /// The voters; none at a new node that has no log yet.
    pub voters: BTreeSet<NodeId>,
    /// The members that the node's log calls witnesses.
    pub witnesses: BTreeSet<NodeId>,
    /// The members that the node's log calls standbys.
    pub standbys: BTreeSet<NodeId>,
    /// See [`MemberRoles::members_after_forced_takeover`](messages::MemberRoles::members_after_forced_takeover). Only a node's own lifecycle is told them.
    pub heirs: BTreeSet<NodeId>,
    /// Which cluster of its service the node knows to be chosen.
    pub lineage: Lineage,
    /// See [`MemberRoles::sites`](messages::MemberRoles::sites).
    pub sites: Sites,
    /// The node's takeover state.
    pub takeover: TakeoverSummary,
    /// Number of membership entries so far, committed or not.
    pub members_version: u64,
    /// The voters are being changed.
    pub is_changing: bool,
    /// From a leader, the [healthy](crate::group::health::member_health) members.
    pub healthy: BTreeSet<NodeId>,
    /// The other members.
    pub peers: BTreeMap<NodeId, PeerReport>,
    /// See [`SelfCheck::emptied_ago`].
    pub emptied_ago: BTreeMap<NodeId, Micros>,
    /// The amount of data that a new member must be able to hold, in bytes; 0 if unknown.
    pub needed_capacity: u64,
}

/// The part of a node's takeover state that it reports to others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TakeoverSummary {
    /// The node has no entry from a leader of its cluster, so that cluster may never serve.
    pub is_tentative: bool,
    /// The node does not serve clients, or not yet.
    pub is_closed: bool,
    /// The node is configured to join as a standby.
    pub is_configured_standby: bool,
    /// The node's settings put it at the standbys' site, even if a takeover has made it a voter.
    pub is_at_standby_site: bool,
    /// The addresses at which nodes of replaced clusters may return.
    pub old_hosts: BTreeSet<String>,
}

/// What a node has received from another one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerReport {
    /// The newest incarnation.
    pub incarnation: Option<Boot>,
    /// The newest incarnation that may have counted, if that is earlier than `incarnation`.
    pub counted_incarnation: Option<Boot>,
    /// The directory's generation in the newest incarnation that may have counted, if it is known.
    pub counted_generation: Option<LogIndex>,
    /// The time since the last frame.
    pub heard_ago: Option<Micros>,
    /// The number of frames.
    pub frames: u64,
    /// See [`SelfCheck::one_way`].
    pub is_one_way: bool,
}

impl Report {
    /// Creates the report of a node. `configured` names the members of which the log says nothing.
    pub fn new(
        cluster: ClusterId,
        status: &Status,
        check: SelfCheck,
        configured: &[Contact],
        takeover_state: &TakeoverState,
    ) -> Report {
        let membership = &status.membership;
        let contact = |node| {
            let known = membership.contact(node).or(configured.iter().find(|it| it.node == node));
            let (name, peer, client) = Default::default();
            known.cloned().unwrap_or(Contact { node, name, peer, client })
        };
        let peer = |&PeerStatus { id, boot: incarnation, heard_ago, frames, .. }| {
            let counted_incarnation = check.counted_incarnations.get(&id).copied();
            (
                id,
                PeerReport {
                    incarnation,
                    counted_incarnation,
                    counted_generation: check.counted_generations.get(&id).copied(),
                    heard_ago: heard_ago.map(Micros),
                    frames,
                    is_one_way: check.one_way.contains(&id),
                },
            )
        };
        Report {
            cluster,
            node: status.id,
            term: status.term,
            leader: status.leader,
            level: status.level,
            supported: Level::NEWEST,
            integrity: check.integrity,
            is_disputed: check.is_disputed,
            is_recovering: status.forgetful,
            last: status.last.index,
            commit: status.commit_index,
            members: membership.all().map(contact).collect(),
            voters: membership.voters.clone(),
            witnesses: check.roles.witnesses.clone(),
            standbys: check.roles.standbys_among(membership),
            heirs: check.roles.members_after_forced_takeover(membership, status.id),
            lineage: takeover_state.lineage(cluster, &check.roles),
            sites: check.roles.sites.clone(),
            takeover: TakeoverSummary {
                is_tentative: !takeover_state.has_entries(cluster, status.last.index),
                old_hosts: takeover_state.old_hosts.clone(),
                ..TakeoverSummary::default()
            },
            members_version: membership.version,
            is_changing: membership.is_joint(),
            healthy: membership.all().filter(|node| status.is_healthy(*node)).collect(),
            peers: status.peers.iter().map(peer).collect(),
            emptied_ago: check.emptied_ago,
            needed_capacity: 0,
        }
    }

    /// Returns the kind of a member.
    pub fn kind_of(&self, node: NodeId) -> NodeKind {
        if self.witnesses.contains(&node) {
            NodeKind::Witness
        } else if self.standbys.contains(&node) {
            NodeKind::Standby
        } else {
            NodeKind::Data
        }
    }

    /// Returns the lineage, unless the node's cluster may never serve, and so must stop nobody.
    pub fn announced(&self) -> Option<&Lineage> {
        (!self.takeover.is_tentative).then_some(&self.lineage)
    }

    pub(crate) fn leads(&self) -> bool {
        self.leader == Some(self.node)
    }

    /// Returns whether the node's data is intact, and the node is not recovering.
    pub(crate) fn is_intact(&self) -> bool {
        self.integrity == Integrity::Intact && !self.is_recovering
    }

    /// Returns whether a process that this node can reach has run as this member within the given
    /// time.
    pub(crate) fn has_heard(&self, node: NodeId, within: Micros) -> bool {
        let ago = self.peers.get(&node).filter(|it| !it.is_one_way).and_then(|it| it.heard_ago);
        node == self.node || ago.is_some_and(|ago| ago <= within)
    }

    pub(crate) fn member(&self, node: NodeId) -> Option<&Contact> {
        self.members.iter().find(|member| member.node == node)
    }

    pub(crate) fn member_named(&self, name: &str) -> Option<&Contact> {
        self.members.iter().find(|member| member.name == name)
    }

    pub(crate) fn names(&self) -> BTreeMap<NodeId, String> {
        let named = self.members.iter().filter(|member| !member.name.is_empty());
        named.map(|member| (member.node, member.name.clone())).collect()
    }
}
