//! What this process knows of other nodes: name, addresses and newest incarnation. The gate checks
//! frames against this registry, the transport is told the addresses, and log lines take the names.
//! Must never decide who is a member.

use std::collections::{BTreeMap, BTreeSet};

use messages::{Boot, Contact, Membership, NodeId};

use crate::group::server::Server;
use crate::machine::StateMachine;
use crate::peers::addresses::Addresses;

/// Maximum number of nodes that frames can add. A cluster has a handful of nodes in its life; the
/// limit prevents invented ones from filling the memory.
const MAX_NODES: usize = 4096;

/// What the transport knows of its connection to a node, at the present address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// No failure is known.
    Up,
    /// An attempt is in progress that must not be abandoned.
    Trying,
    /// The last attempt has failed, or the connection was lost.
    Failed,
}

/// The nodes that the data directory or the log has named, or that have sent a frame.
#[derive(Debug, Default)]
pub struct PeerRegistry {
    nodes: BTreeMap<NodeId, Known>,
    /// The addresses at which the nodes are dialled.
    pub addresses: Addresses,
}

#[derive(Debug, Default)]
struct Known {
    name: Option<String>,
    incarnation: Boot,
}

impl PeerRegistry {
    /// Creates a directory of nodes with these names.
    pub fn of(names: BTreeMap<NodeId, String>) -> PeerRegistry {
        let known = |(id, name)| (id, Known { name: Some(name), ..Known::default() });
        PeerRegistry { nodes: names.into_iter().map(known).collect(), ..PeerRegistry::default() }
    }

    /// Records a node's name and addresses from the log. Returns whether they have changed.
    pub fn learn(&mut self, contact: &Contact) -> bool {
        self.nodes.entry(contact.node).or_default().name = Some(contact.name.clone());
        self.addresses.learn(contact)
    }

    /// Returns the nodes to connect to anew, with their addresses. Must be called about twice a
    /// second.
    pub fn redial<M: StateMachine>(
        &mut self,
        server: &Server<M>,
        link: impl Fn(NodeId) -> LinkState,
    ) -> BTreeMap<NodeId, String> {
        let mut calls = BTreeMap::new();
        let mut wanted = BTreeSet::from_iter(server.replica().membership().all());
        self.addresses.forget_announced();
        for mut caller in server.members().heard_peers() {
            caller.is_deaf &= link(caller.node) != LinkState::Trying;
            wanted.insert(caller.node);
            calls.extend(
                self.addresses.on_peer_heard(caller).map(|it| (caller.node, it.to_owned())),
            );
        }
        wanted.retain(|node| !calls.contains_key(node) && link(*node) == LinkState::Failed);
        for node in wanted {
            calls.extend(self.addresses.note_failure(node).map(|it| (node, it.to_owned())));
        }
        calls
    }

    /// Notes an incarnation of a node, and returns its newest one; `None` if there is no room for
    /// another node.
    pub fn note_incarnation(&mut self, id: NodeId, incarnation: Boot) -> Option<Boot> {
        if self.nodes.len() >= MAX_NODES && !self.nodes.contains_key(&id) {
            return None;
        }
        let known = self.nodes.entry(id).or_default();
        known.incarnation = known.incarnation.max(incarnation);
        Some(known.incarnation)
    }

    /// Returns a node's name for messages, such as `node 2`.
    pub fn display_name(&self, id: NodeId) -> String {
        format!("node {}", self.name(id))
    }

    /// Describes the members of the cluster.
    pub fn members(&self, members: &Membership) -> String {
        members.describe(|id| self.name(id))
    }

    fn name(&self, id: NodeId) -> String {
        let name = self.nodes.get(&id).and_then(|known| known.name.clone());
        name.unwrap_or_else(|| format!("{:016x}", id.0))
    }
}
