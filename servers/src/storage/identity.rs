//! The node that a data folder belongs to.

use std::collections::BTreeMap;

use messages::{ClusterId, NodeId};

/// The node that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// Identity of a node; written once, when its cluster is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's id; one of the members.
    pub node: NodeId,
    /// The members with their names, when the folder was created.
    pub members: BTreeMap<NodeId, String>,
    /// The node has joined a cluster that was there before. It votes only when its log says so.
    pub joined: bool,
}

/// The owner that a configuration expects a folder to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's name.
    pub name: String,
}
