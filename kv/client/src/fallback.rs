//! Decides whether a client may fail over to another address. It must never reach a different
//! cluster just because a node is down: an address that a member once had may belong to anyone by
//! now.

use std::sync::Once;

use admin::protocol::report;
use admin::protocol::status::ClusterStatus;
use config::Member;
use config::local_node::{HostAddresses, LocalNode};
use console::{logging, text};
use servers::storage::{self, DirectoryDisk};

/// What a client knows about the identity of its cluster, and the members that it can fall back to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fallback {
    /// The addresses from the configuration of this host's node. Empty if addresses were given
    /// explicitly.
    host: HostAddresses,
    /// The listed members that were added to the addresses in use. The user did not name them, so
    /// their cluster must be verified.
    added_members: Vec<Member>,
    /// The cluster's ID, once it is known.
    cluster: Option<String>,
    /// The explicitly given address that reported the ID. It may report another later, as after a
    /// restore.
    source: Option<String>,
}

impl Fallback {
    pub fn of_host(host: HostAddresses) -> Fallback {
        Fallback { host, ..Fallback::default() }
    }

    /// Admits only this cluster and its successors.
    pub fn expect_cluster(&mut self, cluster: &str) {
        (self.cluster, self.source) = (Some(cluster.to_owned()), None);
    }

    pub fn clear_listed_members(&mut self) {
        self.host.others.clear();
    }

    /// Returns the addresses of the listed members that are not in use yet.
    pub fn unused_addresses(&self) -> impl Iterator<Item = &String> {
        self.host.others.iter().map(|member| &member.client)
    }

    /// Appends the listed members to the addresses in use.
    pub fn add_listed_members(&mut self, addresses: &mut Vec<String>) {
        for member in std::mem::take(&mut self.host.others) {
            if !addresses.contains(&member.client) {
                addresses.push(member.client.clone());
                self.added_members.push(member);
            }
        }
    }

    pub fn has_local_node(&self) -> bool {
        !self.host.own.is_empty()
    }

    pub fn is_local(&self, address: &str) -> bool {
        self.host.own.iter().any(|own| own == address)
    }

    pub fn is_added_member(&self, address: &str) -> bool {
        self.added_members.iter().any(|member| member.client == address)
    }

    /// Checks the status of the node at an address, and records its cluster ID. The error says why
    /// that node must not be used.
    pub fn verify_cluster(&mut self, address: &str, status: &ClusterStatus) -> Result<(), String> {
        let listed = self.added_members.iter().find(|member| member.client == address);
        let is_source = self.is_local(address) || self.source.as_deref() == Some(address);
        let expected = match listed {
            Some(_) => self.cluster.clone().or_else(cluster_of_local_node),
            None => self.cluster.clone().filter(|_| !is_source),
        };
        let found = text::plain(&status.cluster);
        match (expected, listed) {
            (Some(expected), _) if !is_same_cluster_or_successor(status, &expected) => {
                return Err(format!("it belongs to cluster {found}, not to {expected}"));
            }
            (None, Some(listed)) if !has_listed_members(status, listed, &self.host.name) => {
                return Err(format!("its cluster, {found}, does not have the listed members"));
            }
            (None, None) => self.source = Some(address.to_owned()),
            _ => {}
        }
        self.cluster = Some(status.cluster.clone());
        Ok(())
    }
}

/// Returns whether a node belongs to this cluster, or to one that has taken over from it.
pub fn is_same_cluster_or_successor(status: &ClusterStatus, cluster: &str) -> bool {
    let mut superseded = report::of(status).into_iter().flat_map(|it| it.lineage.predecessors);
    status.cluster == cluster || superseded.any(|old| format!("{:016x}", old.0) == cluster)
}

/// Checks a node by member names. This replaces the check of the cluster ID if this host does not
/// know the ID, because its data directory is empty or unreadable.
fn has_listed_members(status: &ClusterStatus, listed: &Member, own_name: &str) -> bool {
    status.node == listed.name && status.members.iter().any(|member| member.name == own_name)
}

fn cluster_of_local_node() -> Option<String> {
    let node = LocalNode::directory(None, None).ok()?;
    // A lock on the directory would keep the node from starting.
    let stored = (node.data.is_dir())
        .then(|| storage::cluster_of(&DirectoryDisk::of_running_node(&node.data)));
    stored.flatten().or(node.pinned).map(|cluster| format!("{:016x}", cluster.0))
}

/// Tells the user, once, that another node is used instead of this host's node.
pub(crate) fn announce_fallback(address: &str, (own, why): &(String, String)) {
    static ANNOUNCED: Once = Once::new();
    let line = format!("raft: using {address} instead of this host's node at {own} ({why})");
    ANNOUNCED.call_once(|| logging::say(&text::plain(&line)));
}
