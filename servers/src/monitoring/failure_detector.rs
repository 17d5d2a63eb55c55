//! Which members are down, as one node sees them, for clients that choose a node. The detector
//! needs no leader: a node that has exited closes its connections, and one that hangs stops
//! reporting. Must never be used for a decision of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use messages::health::{DataCondition, PortSettings};
use messages::{NodeId, NodeKind};
use states::Micros;

use crate::group::api::{PeerStatus, Status};
use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::transport::Change;

/// Silence after which a node is down, unless elections take longer. Nodes report once a second.
const SILENCE: Micros = Micros(2_500_000);

/// The state of each member as one node sees it, including that node itself.
pub type Presence = BTreeMap<NodeId, MemberState>;

/// What a node sees of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    /// The member is not reached, is silent, or has wrong data.
    pub is_down: bool,
    /// The member is a follower that refuses clients. It still votes.
    pub refuses_clients: bool,
    /// The member's kind, which decides whose clients are sent to it.
    pub kind: NodeKind,
    /// The member's
    /// [`HealthReport::sentinel_address`](messages::health::HealthReport::sentinel_address), if it
    /// has reported.
    pub sentinel: Option<String>,
    /// The settings of the member's client port, as it has last reported them.
    pub port_settings: PortSettings,
}

/// Tracks which members appear to be down, from one node's point of view.
#[derive(Default)]
pub(crate) struct FailureDetector {
    connected: BTreeSet<NodeId>,
    published: Presence,
}

impl FailureDetector {
    pub fn record_change(&mut self, change: Change) {
        match change {
            Change::Found(peer) => self.connected.insert(peer),
            Change::Lost(peer) => self.connected.remove(&peer),
        };
    }

    /// Returns the members' states if they have changed. Allocates only then, since this is called
    /// in each turn.
    pub fn poll<M: StateMachine>(
        &mut self,
        server: &Server<M>,
        status: &Status,
    ) -> Option<Presence> {
        let silence = SILENCE.0.max(server.replica().config.election.0 * 3 / 2);
        let is_away = |peer: &PeerStatus, reports: bool| {
            // Below level 10, followers have nothing to say to each other.
            let is_due = reports || status.leader == Some(status.id);
            let is_silent = is_due && peer.heard_ago.is_none_or(|ago| ago > silence);
            is_silent || !self.connected.contains(&peer.id)
        };
        // The address of the sentinel stays borrowed, beside a state that lacks it.
        let see = |peer: Option<&PeerStatus>| {
            let id = peer.map_or(status.id, |peer| peer.id);
            let (condition, ports) = server.checks().report_of(server.view(), id).unzip();
            let (sentinel, port_settings) = ports.unzip();
            let state = MemberState {
                is_down: condition == Some(DataCondition::DivergedState)
                    || peer.is_some_and(|peer| is_away(peer, condition.is_some())),
                refuses_clients: server.members().refuses_clients(id) && status.leader != Some(id),
                kind: server.view().kind_of(id),
                sentinel: None,
                port_settings: port_settings.unwrap_or_default(),
            };
            (id, state, sentinel)
        };
        let all = || status.peers.iter().map(Some).chain([None]).map(see);
        let is_published = |(id, state, sentinel): (NodeId, MemberState, Option<&str>)| {
            self.published.get(&id).is_some_and(|seen| {
                MemberState { sentinel: None, ..*seen } == state
                    && seen.sentinel.as_deref() == sentinel
            })
        };
        if self.published.len() == status.peers.len() + 1 && all().all(is_published) {
            return None;
        }
        let owned = all().map(|(id, state, sentinel)| {
            (id, MemberState { sentinel: sentinel.map(str::to_owned), ..state })
        });
        self.published = owned.collect();
        Some(self.published.clone())
    }
}
