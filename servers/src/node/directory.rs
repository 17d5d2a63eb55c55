//! What this process knows of other nodes: name, address and newest boot. The gate checks frames
//! against it, the transport is told its addresses, and log lines take its names. Must never decide
//! who is a member.

use std::collections::BTreeMap;

use messages::{Boot, Contact, Membership, NodeId};

/// Maximum number of nodes that frames can add. A cluster has a handful of nodes in its life; the
/// limit prevents invented ones from filling the memory.
const MAX_NODES: usize = 4096;

/// The nodes that the data folder or the log has named, or that have sent a frame.
#[derive(Debug, Default)]
pub struct Directory(BTreeMap<NodeId, Known>);

#[derive(Debug, Default)]
struct Known {
    name: Option<String>,
    /// The address for peers, once the log has stated one. Until then the configured one holds.
    address: Option<String>,
    boot: Boot,
}

impl Directory {
    /// Creates a directory of nodes with these names.
    pub fn of(names: BTreeMap<NodeId, String>) -> Directory {
        let known = |(id, name)| (id, Known { name: Some(name), ..Known::default() });
        Directory(names.into_iter().map(known).collect())
    }

    /// Learns what the log states of a node. Returns whether the address is new.
    pub fn learn(&mut self, contact: &Contact) -> bool {
        let known = self.0.entry(contact.node).or_default();
        known.name = Some(contact.name.clone());
        known.address.replace(contact.peer.clone()) != known.address
    }

    /// Notes a boot of a node, and returns its newest one; `None` if there is no room for another
    /// node.
    pub fn note_boot(&mut self, id: NodeId, boot: Boot) -> Option<Boot> {
        if self.0.len() >= MAX_NODES && !self.0.contains_key(&id) {
            return None;
        }
        let known = self.0.entry(id).or_default();
        known.boot = known.boot.max(boot);
        Some(known.boot)
    }

    /// Returns what people call a node, such as `node 2`.
    pub fn node(&self, id: NodeId) -> String {
        format!("node {}", self.name(id))
    }

    /// Describes the members of the cluster.
    pub fn members(&self, members: &Membership) -> String {
        members.describe(|id| self.name(id))
    }

    fn name(&self, id: NodeId) -> String {
        let name = self.0.get(&id).and_then(|known| known.name.clone());
        name.unwrap_or_else(|| format!("{:016x}", id.0))
    }
}
