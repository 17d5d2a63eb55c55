//! The node that a data directory belongs to.

use std::collections::{BTreeMap, BTreeSet};

use messages::{ClusterId, NodeId, hash_words};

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
    /// The members with their names, when the directory was created.
    pub members: BTreeMap<NodeId, String>,
    /// The node has joined a cluster that was there before. It votes only when its log says so.
    pub joined: bool,
}

/// The owner that a configuration expects a directory to have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedOwner {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's name.
    pub name: String,
}

/// Returns the identity that follows from the members' names alone. Nodes that are started with the
/// same names find each other by themselves, but an emptied directory cannot be told from a new
/// one.
///
/// # Panics
/// If `own` is not among `names`.
pub fn by_names(names: &[String], own: &str) -> Identity {
    assert!(names.iter().any(|name| name == own), "a node is a member of its cluster");
    let sorted: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    let node = |name: &str| NodeId(hash_words(sorted.iter().copied().chain([name])));
    Identity {
        cluster: ClusterId(hash_words(sorted.iter().copied())),
        node: node(own),
        members: sorted.iter().map(|name| (node(name), (*name).to_owned())).collect(),
        joined: false,
    }
}

/// Returns whether the ids of this identity follow from its names.
pub(crate) fn has_hashed_ids(identity: &Identity) -> bool {
    let names: Vec<String> = identity.members.values().cloned().collect();
    identity.members.get(&identity.node).is_some_and(|own| by_names(&names, own) == *identity)
}
