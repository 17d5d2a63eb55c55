//! The digest that is stored beside a backup or in an archive, so that a restore can be verified.

use serde::{Deserialize, Serialize};

/// The deep digest that a cluster had after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedDigest {
    /// The entry's index.
    pub index: u64,
    /// The value that `raft verify` prints.
    pub digest: u64,
    /// The number of nodes that have reported it.
    pub nodes: usize,
}
