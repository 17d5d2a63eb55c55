//! Decides whether a client may continue at another address. It must never end up at another cluster
//! only because a node is down: an address that a member once had may belong to anyone by now.

use std::sync::Once;

use admin::protocol::report;
use admin::protocol::status::ClusterStatus;
use config::Member;
use config::local_node::{HostAddresses, LocalNode};
use console::{logging, text};
use servers::storage::{self, DirectoryDisk};

/// What a client knows about the cluster that it means.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fallback {
    /// The node of this host, unless addresses were given.
    host: HostAddresses,
    /// The listed members that have been taken into use, and that nobody has vouched for.
    adopted: Vec<Member>,
    /// The cluster's ID, once it is known.
    cluster: Option<String>,
    /// The given address that has told the ID. It may tell another later, as after a restore.
    source: Option<String>,
}

impl Fallback {
    pub fn of_host(host: HostAddresses) -> Fallback {
        Fallback { host, ..Fallback::default() }
    }

    /// Admits only this cluster and its successors.
    pub fn expect(&mut self, cluster: &str) {
        (self.cluster, self.source) = (Some(cluster.to_owned()), None);
    }

    pub fn forget_listed(&mut self) {
        self.host.others.clear();
    }

    /// Returns the addresses of the listed members that are not in use yet.
    pub fn unused(&self) -> impl Iterator<Item = &String> {
        self.host.others.iter().map(|member| &member.client)
    }

    /// Appends the listed members to the addresses in use.
    pub fn adopt_listed(&mut self, addresses: &mut Vec<String>) {
        for member in std::mem::take(&mut self.host.others) {
            if !addresses.contains(&member.client) {
                addresses.push(member.client.clone());
                self.adopted.push(member);
            }
        }
    }

    pub fn has_local_node(&self) -> bool {
        !self.host.own.is_empty()
    }

    pub fn is_local(&self, address: &str) -> bool {
        self.host.own.iter().any(|own| own == address)
    }

    pub fn is_adopted(&self, address: &str) -> bool {
        self.adopted.iter().any(|member| member.client == address)
    }

    /// Notes the status of the node at an address. The error says why that node must not be used.
    pub fn admit(&mut self, address: &str, status: &ClusterStatus) -> Result<(), String> {
        let listed = self.adopted.iter().find(|member| member.client == address);
        let is_source = self.is_local(address) || self.source.as_deref() == Some(address);
        let expected = match listed {
            Some(_) => self.cluster.clone().or_else(cluster_of_local_node),
            None => self.cluster.clone().filter(|_| !is_source),
        };
        let found = text::plain(&status.cluster);
        match (expected, listed) {
            (Some(expected), _) if !continues(status, &expected) => {
                return Err(format!("it belongs to cluster {found}, not to {expected}"));
            }
            (None, Some(listed)) if !is_as_listed(status, listed, &self.host.name) => {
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
pub fn continues(status: &ClusterStatus, cluster: &str) -> bool {
    let mut superseded = report::of(status).into_iter().flat_map(|report| report.superseded);
    status.cluster == cluster || superseded.any(|old| format!("{:016x}", old.0) == cluster)
}

/// Stands in for the ID if this host cannot tell it, because its directory is empty or unreadable.
fn is_as_listed(status: &ClusterStatus, listed: &Member, own_name: &str) -> bool {
    status.node == listed.name && status.members.iter().any(|member| member.name == own_name)
}

fn cluster_of_local_node() -> Option<String> {
    let node = LocalNode::directory(None, None).ok()?;
    // A lock on the directory would keep the node from starting.
    let stored = (node.data.is_dir())
        .then(|| storage::cluster_of(&DirectoryDisk::of_running_node(&node.data)));
    stored.flatten().or(node.pinned).map(|cluster| format!("{:016x}", cluster.0))
}

/// Tells the user, once, that another node answers for that of this host.
pub(crate) fn announce(address: &str, (own, why): &(String, String)) {
    static ANNOUNCED: Once = Once::new();
    let line = format!("raft: using {address} instead of this host's node at {own} ({why})");
    ANNOUNCED.call_once(|| logging::say(&text::plain(&line)));
}
