//! The status of a node and its cluster, with names and addresses.

use std::time::Duration;

use config::limits::Limit;
use library::Status;
use messages::{ClusterId, NodeId};

pub use crate::client::status::{ask, more_failures};

forward! {
    to client::status;
    type ClusterStatus, MemberStatus, Transfer, TroubleStatus;
}

/// Names and addresses that complete a node's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The members as configured. The log may state others.
    pub members: Vec<Name>,
    /// Time without a message after which the leader counts a member as failed.
    pub silent_after: Duration,
}

/// A member's name and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    /// The node's id.
    pub id: NodeId,
    /// The node's name.
    pub name: String,
    /// The node's address for clients, `HOST:PORT`.
    pub client: String,
}

/// Returns the reply to `RAFT.STATUS`.
pub fn status_json(status: &Status, names: &Names, limits: Vec<Limit>) -> String {
    inner::status_json(status, &complete(names), limits)
}

/// Returns the status with names and addresses, without limits.
pub fn cluster_status(status: &Status, names: &Names) -> ClusterStatus {
    inner::cluster_status(status, &complete(names))
}

/// Leaves the transport and the addresses for other nodes empty.
fn complete(names: &Names) -> inner::Names {
    let Names { cluster, members, silent_after } = names.clone();
    let name = |Name { id, name, client }| inner::Name { id, name, client, peer: String::new() };
    let members = members.into_iter().map(name).collect();
    inner::Names { cluster, members, silent_after, transport: String::new() }
}
