//! The reply to `RAFT.TAKEOVER` from a node whose data directory is empty.

use std::collections::BTreeMap;

use messages::{ClusterId, Contact, NodeId, NodeKind};
use serde::{Deserialize, Serialize};
use states::WallTime;
use succession::Lineage;
use succession::command::Host;

use super::Recorded;
use super::transfer::Uploads;

/// The state of a node that belongs to no cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EmptyState {
    /// Its name.
    pub name: String,
    /// The ticket of its directory, which requests name in place of a cluster.
    pub ticket: u64,
    /// The [name](NodeKind::name) of its kind.
    pub kind: String,
    /// The address at which other nodes connect to it.
    pub peer: String,
    /// The addresses of all listed hosts, by name.
    pub listed: BTreeMap<String, String>,
    /// What its directory records.
    #[serde(rename = "marks")]
    pub takeover_state: Recorded,
    /// Its uploads, unless it cannot take any.
    pub uploads: Option<Uploads>,
    /// Its clock, in microseconds since 1970.
    pub clock_us: u64,
    /// The free space on its disk.
    pub free_bytes: Option<u64>,
}

impl EmptyState {
    /// Returns the node as the command's decisions see it. It has answered at `address` and `now`.
    pub fn host(&self, address: &str, now: WallTime) -> Host {
        let client = self.listed.get(&self.name).map_or(address, String::as_str).to_owned();
        let (name, peer) = (self.name.clone(), self.peer.clone());
        Host {
            contact: Contact { node: NodeId::default(), name, peer, client },
            kind: NodeKind::of_reported_role(&self.kind),
            is_empty: true,
            cluster: ClusterId(self.ticket),
            uploads: self.uploads.as_ref().map(|uploads| uploads.states.clone()),
            lineage: Lineage::first(ClusterId(self.ticket)),
            addresses: self.listed.values().cloned().collect(),
            takeover_state: self.takeover_state.clone().into(),
            listed: self.listed.keys().cloned().collect(),
            is_settled: true,
            clock_ahead: self.clock_us.checked_signed_diff(now.0).unwrap_or_default(),
            free: self.free_bytes,
            capacity: self.uploads.as_ref().map(|uploads| uploads.capacity),
            ..Host::default()
        }
    }
}
