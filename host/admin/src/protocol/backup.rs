//! The replies to `RAFT.BACKUP DIGESTS`, and the errors of `RAFT.BACKUP LOG`.

use serde::{Deserialize, Serialize};

/// The reply, which is sent as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckReport {
    /// The name of the node that replies.
    pub node: String,
    /// The entry after which the digests were taken. `None` if this node knows of no such check.
    pub index: Option<u64>,
    /// Some of the missing digests may still come.
    pub is_pending: bool,
    /// All members that have data.
    pub members: Vec<MemberDigest>,
}

/// A data node's part in a [`CheckReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDigest {
    /// Its name.
    pub name: String,
    /// Its address for clients, if that is known.
    pub address: Option<String>,
    /// Its deep digest, if it has reported one.
    pub digest: Option<u64>,
}

/// The error for entries that the node has discarded.
pub const TRIMMED: &str = "TRIMMED this node no longer has the entry after that index";

/// The error for entries that the node does not know to be committed.
pub const SHORT: &str = "TRYAGAIN this node's committed log ends before that index";
