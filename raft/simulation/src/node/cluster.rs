//! The ids and names of a simulated cluster. A host keeps its name and its position in the world
//! when it joins under a new id.

use std::collections::BTreeMap;

use messages::{ClusterId, NodeId};
use rand::RngExt;
use servers::storage::identity::by_names;
use states::random::SplitMix64;

/// A cluster's id and members.
pub struct Cluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// The members with which the cluster was created, and their addresses.
    pub initial_members: BTreeMap<NodeId, String>,
    /// The present id of each host.
    ids: Vec<NodeId>,
    /// The host of every id so far.
    hosts: BTreeMap<NodeId, usize>,
}

impl Cluster {
    fn new(id: ClusterId, initial_members: BTreeMap<NodeId, String>) -> Cluster {
        let ids = Vec::from_iter(initial_members.keys().copied());
        Cluster { id, initial_members, hosts: ids.iter().copied().zip(0..).collect(), ids }
    }

    /// Generates the ids of the cluster and of its nodes.
    pub fn generate(random: &mut SplitMix64, nodes: usize) -> Cluster {
        let mut names = BTreeMap::new();
        while names.len() < nodes {
            let id = NodeId(random.random_range(1..1_000));
            names.insert(id, id.to_string());
        }
        Cluster::new(ClusterId(random.random()), names)
    }

    /// The cluster whose ids are hashes of these names.
    pub fn hashed(self) -> Cluster {
        let names = Vec::from_iter(self.initial_members.into_values());
        let identity = by_names(&names, &names[0]);
        Cluster::new(identity.cluster, identity.members)
    }

    /// The name of a node, which is also its address.
    pub fn name(&self, id: NodeId) -> String {
        self.address(self.hosts[&id])
    }

    /// The address of a listed host. Those of another cluster follow this one's.
    pub fn address(&self, host: usize) -> String {
        self.initial_members
            .values()
            .nth(host)
            .cloned()
            .unwrap_or_else(|| format!("foreign-{host}"))
    }

    /// The host of this cluster at an address.
    pub fn host_at(&self, address: &str) -> Option<usize> {
        self.initial_members.values().position(|name| name == address)
    }

    /// Returns the current node id of each host.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.ids.iter().copied()
    }

    /// The host that has this id now.
    pub fn current_host_of(&self, id: NodeId) -> Option<usize> {
        self.ids().position(|other| other == id)
    }

    /// The host that has this id, or had it.
    pub fn host(&self, id: NodeId) -> Option<usize> {
        self.hosts.get(&id).copied()
    }

    /// Records that the node on `host` now has the id `id`.
    pub fn assign(&mut self, id: NodeId, host: usize) {
        self.ids[host] = id;
        self.hosts.insert(id, host);
    }
}
