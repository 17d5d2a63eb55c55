//! Recognizes nodes that are too old to talk to. Their status still parses in part, so without this
//! check such a node could pass for one that is absent, or that lacks a member.

use std::fmt;

use console::exit::{self, Failure};
use serde_json::Value;

/// A node that runs a version before 0.6.0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outdated {
    address: String,
}

/// Checks the reply of the node at `address` to `RAFT.STATUS`. Anything that is not the status of
/// a cluster passes, such as the offer of a node with an empty directory.
pub fn check(address: &str, json: &[u8]) -> Result<(), Outdated> {
    let reply: Value = serde_json::from_slice(json).unwrap_or_default();
    // Not every status names its program, but all since 0.6.0 have this key.
    if reply["cluster"].is_string() && reply["settings"].is_null() {
        return Err(Outdated { address: address.to_owned() });
    }
    Ok(())
}

impl fmt::Display for Outdated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the node at {} runs a version before 0.6.0, which this version cannot work with. Stop \
             all nodes of its cluster, then start them with this version; their data is kept",
            self.address
        )
    }
}

impl From<Outdated> for Failure {
    fn from(outdated: Outdated) -> Failure {
        Failure::new(exit::FAILED, outdated.to_string())
    }
}
