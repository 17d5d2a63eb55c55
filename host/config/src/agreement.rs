//! The settings that should be the same on all nodes, although each reads its own.

use std::collections::BTreeMap;

use crate::embedded::OF_THE_PROGRAM;
use crate::{Config, KEYS};

/// The nodes on which a setting should agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Among {
    /// All nodes.
    All,
    /// All nodes but a witness.
    DataNodes,
    /// The nodes of one site, since the distances within the other may differ.
    Site,
}

/// Each key, where it should agree, and what follows if it does not.
#[rustfmt::skip]
pub const ROWS: &[(&str, Among, &str)] = &[
    ("client.max_request", Among::DataNodes, "A large request succeeds or fails depending on the node that gets it."),
    ("client.mode", Among::DataNodes, "Clients are told different topologies, and may not find a master after a failover."),
    ("client.sentinel_name", Among::All, "A node does not answer Sentinel clients that ask for another name."),
    ("client.unavailable", Among::DataNodes, "Without a leader, clients retry or give up depending on their node."),
    ("cluster.readmit", Among::All, "Only some nodes recover by themselves from a lost disk."),
    ("raft.election", Among::Site, "A node with a shorter timeout suspects a healthy leader sooner, and one with a longer timeout delays a failover."),
    ("raft.heartbeat", Among::Site, "How soon failures are noticed depends on which node leads."),
    ("raft.max_busy", Among::Site, "Whether a long request causes an election depends on which node leads."),
    ("storage.retention", Among::DataNodes, "How far back you can recover depends on the node that you ask."),
];

/// Returns a node's values of these keys, as TOML, except those that have no effect on it.
pub fn values(config: &Config, is_embedded: bool) -> BTreeMap<String, String> {
    let is_ignored =
        |name: &str| is_embedded && OF_THE_PROGRAM.iter().any(|it| name.starts_with(it));
    let keys = KEYS.iter().filter(|key| ROWS.iter().any(|(name, ..)| *name == key.name));
    let keys = keys.filter(|key| !is_ignored(key.name));
    keys.map(|key| (key.name.to_owned(), (key.show)(config))).collect()
}
