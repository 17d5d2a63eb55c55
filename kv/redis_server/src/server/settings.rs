//! The settings of a server.

use std::collections::BTreeMap;
use std::time::Duration;

use config::Unavailable;
use messages::{ClusterId, NodeId};
use states::{Time, WallTime};

use super::access::Access;

/// Name and address of a node, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// The node's address for clients, `host:port`.
    pub client: String,
    /// The node's address for other nodes, `host:port`.
    pub peer: String,
}

/// Settings of the server.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// This node's id.
    pub node: NodeId,
    /// The nodes of the cluster, as configured. The log may state others.
    pub members: BTreeMap<NodeId, Member>,
    /// Port at which the server listens, for `INFO` and `CONFIG GET`.
    pub port: u16,
    /// Maximum size of a request, in bytes.
    pub max_request: usize,
    /// The configured maximum number of connections, which `CONFIG SET` can override.
    pub max_clients: usize,
    /// Time within which a request should be answered.
    pub client_timeout: Duration,
    /// Time after which a client is disconnected if it reads none of its replies while the kernel's
    /// buffers are full.
    pub write_stall_timeout: Duration,
    /// Time for which the node may be busy with one request before it counts as hung.
    pub max_busy: Duration,
    /// The rules for letting clients in.
    pub access: Access,
    /// First word of an error while no node leads.
    pub unavailable: Unavailable,
    /// Time after which a node that was not heard counts as unreachable.
    pub silent_after: Duration,
    /// The node's monotonic clock, for the time at which requests arrive.
    pub clock: fn() -> Time,
    /// The wall clock, for `TIME`.
    pub wall: fn() -> WallTime,
}
