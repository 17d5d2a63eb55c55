//! The cluster's members as they are presented to Redis clients by `ROLE`, `INFO`, `CLUSTER` and
//! Sentinel.

use std::net::IpAddr;
use std::time::Duration;

use config::ClientMode;
use config::create::SENTINEL_PORT_OFFSET;
use messages::{LogIndex, MembersByKind, NodeId, NodeKind};
use servers::group::api::Status;
use servers::monitoring::failure_detector::Presence;
use states::quorum;

use super::RedisServer;
use super::settings::Member;

/// A host and a port. An IPv6 address has no brackets.
pub type Endpoint = (String, u16);

/// One member of the cluster, as clients see it.
#[derive(Clone, Debug)]
pub struct TopologyMember {
    pub id: NodeId,
    /// The member's address for clients.
    pub address: Endpoint,
    /// The member's port for other nodes.
    pub peer_port: u16,
    /// The member's Sentinel endpoint, if it has one and that is known.
    pub sentinel: Option<Endpoint>,
    /// Whether the member has yet to report its Sentinel endpoint.
    pub is_sentinel_port_unknown: bool,
    pub votes: bool,
    pub kind: NodeKind,
    pub is_down: bool,
    /// Whether the member takes part in elections, even if it refuses clients.
    pub is_running: bool,
    /// Time since the member was last heard from; zero if it never was.
    pub silence: Duration,
    /// The last index of the member's log. Only a leader knows it for other members; any other node
    /// reports its own commit index for them.
    pub offset: LogIndex,
}

/// A snapshot of all members whose addresses are known. Standbys are included only on a standby.
#[derive(Clone, Debug)]
pub struct Topology {
    pub hosts: Vec<TopologyMember>,
    /// This node, which may not be a member.
    pub own: NodeId,
    own_kind: NodeKind,
    leader: Option<NodeId>,
    mode: ClientMode,
    /// Whether the members that are running can elect a leader.
    pub has_majority: bool,
}

fn parse_endpoint(address: &str) -> Option<Endpoint> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// Returns a node's id in the form of Redis's ids.
pub fn redis_id(node: NodeId) -> String {
    format!("{:040x}", node.0)
}

impl RedisServer {
    /// Returns the kind of a member, as far as this node knows it.
    pub(crate) fn kind_of(&self, node: NodeId) -> NodeKind {
        self.presence.borrow().get(&node).map_or(NodeKind::Data, |seen| seen.kind)
    }

    /// Returns the kind of this node.
    pub(crate) fn kind(&self) -> NodeKind {
        self.kind_of(self.settings.node)
    }

    /// Returns the members in a status, with their kinds.
    pub(crate) fn members<'a>(
        &'a self,
        status: &'a Status,
    ) -> MembersByKind<'a, impl Fn(NodeId) -> NodeKind + Copy> {
        MembersByKind::new(&status.membership, |node| self.kind_of(node))
    }
}

impl RedisServer {
    /// Tells the server whether it is a standalone node that listens at all addresses. Its member's
    /// address is then a loopback address, which only clients on this host can use.
    #[must_use]
    pub fn with_wildcard_address(self, lacks_address: bool) -> RedisServer {
        RedisServer { lacks_address, ..self }
    }

    /// Returns the address of this host at which a client has connected, if the client could not use
    /// the member's address instead.
    pub(crate) fn own_ip_for(&self, local: Option<IpAddr>) -> Option<IpAddr> {
        let ip = local?.to_canonical();
        (self.lacks_address && !ip.is_loopback()).then_some(ip)
    }
}

impl Topology {
    /// Builds the topology. `is_silent` decides whether a member is down if `presence` has no entry
    /// for it.
    pub fn new(
        status: &Status,
        mode: ClientMode,
        presence: &Presence,
        member: impl Fn(NodeId) -> Option<Member>,
        is_silent: impl Fn(NodeId) -> bool,
    ) -> Topology {
        let is_down = |id| presence.get(&id).map_or_else(|| is_silent(id), |seen| seen.is_down);
        let reported_sentinel = |id| presence.get(&id).and_then(|seen| seen.sentinel.as_deref());
        // For a node that has not reported its Sentinel port, assume the default only if this node
        // uses the default too.
        let assumed = reported_sentinel(status.id).is_none_or(str::is_empty).then_some("");
        let kind_of = |id| presence.get(&id).map_or(NodeKind::Data, |seen| seen.kind);
        let own_kind = kind_of(status.id);
        let host = |id| {
            let Member { client, peer, .. } = member(id)?;
            let address = parse_endpoint(&client)?;
            let default_port = address.1.checked_add(SENTINEL_PORT_OFFSET);
            let sentinel = match reported_sentinel(id).or(assumed) {
                Some("") => default_port.map(|port| (address.0.clone(), port)),
                reported_sentinel => reported_sentinel.and_then(parse_endpoint),
            };
            let other = status.peers.iter().find(|peer| peer.id == id);
            let offset = other.map(|other| other.matched.unwrap_or(status.commit_index));
            Some(TopologyMember {
                id,
                address,
                peer_port: parse_endpoint(&peer).map_or(0, |(_, port)| port),
                sentinel,
                is_sentinel_port_unknown: reported_sentinel(id).or(assumed).is_none(),
                votes: status.membership.is_voter(id),
                kind: kind_of(id),
                is_down: is_down(id) || presence.get(&id).is_some_and(|seen| seen.refuses_clients),
                is_running: !is_down(id),
                silence: Duration::from_micros(other.and_then(|it| it.heard_ago).unwrap_or(0)),
                offset: offset.unwrap_or(status.last.index),
            })
        };
        // A leader that has removed itself leads until that is committed.
        let leaving = status.leader.filter(|leader| !status.membership.is_member(*leader));
        let known = status
            .membership
            .all()
            .filter(|id| kind_of(*id) != NodeKind::Standby || own_kind == NodeKind::Standby);
        Topology {
            hosts: known.chain(leaving).filter_map(host).collect(),
            own: status.id,
            own_kind,
            leader: status.leader,
            mode,
            has_majority: quorum::is_quorum(&status.membership, |id| !is_down(id)),
        }
    }

    /// Replaces this node's host in the topology, if `host` is given.
    pub fn with_own_host(mut self, host: Option<String>) -> Topology {
        if let Some((own, host)) = self.hosts.iter_mut().find(|it| it.id == self.own).zip(host) {
            own.address.0 = host;
        }
        self
    }

    pub fn host(&self, id: NodeId) -> Option<&TopologyMember> {
        self.hosts.iter().find(|host| host.id == id)
    }

    /// Returns the leader that this node follows, or is.
    pub fn leader(&self) -> Option<&TopologyMember> {
        self.host(self.leader?)
    }

    /// Returns the leader to which clients are sent, unless it is down. A node notices that its
    /// leader has failed some milliseconds before it stops following it.
    pub fn master(&self) -> Option<&TopologyMember> {
        self.leader().filter(|leader| !leader.is_down)
    }

    /// Returns the members that report the role of replica, which clients verify.
    pub fn replicas(&self) -> impl Iterator<Item = &TopologyMember> + Clone {
        self.data_nodes(self.master().map(|master| master.id))
            .filter(|_| self.mode != ClientMode::Master)
    }

    /// Returns the members to which clients may be sent, except `but`.
    pub fn data_nodes(&self, but: Option<NodeId>) -> impl Iterator<Item = &TopologyMember> + Clone {
        self.others(but).filter(|host| host.kind.accepts_redirects_from(self.own_kind))
    }

    /// Returns all members except `but`.
    pub fn others(&self, but: Option<NodeId>) -> impl Iterator<Item = &TopologyMember> + Clone {
        self.hosts.iter().filter(move |host| Some(host.id) != but)
    }
}
