//! The forms of `RAFT.TAKEOVER` that move data to and from a node, for `raft restore --cluster` and
//! `raft recover`. None changes what the node serves.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::protocol::report;

/// A request that moves data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are described with their variants")]
pub enum Transfer {
    /// Store a part of the backup that holds this state. The part at offset 0 begins it anew.
    Upload { state: u64, offset: u64, bytes: Vec<u8> },
    /// Check every byte of that backup, and keep it if it holds this state.
    Verify { state: u64 },
    /// Delete the uploads that no plan needs.
    Discard,
    /// List the names and sizes of the files that hold the node's state and log, in JSON.
    Files,
    /// Return a part of one of those files. After its end, the part is empty.
    Read { name: String, offset: u64 },
    /// Return the ACL users as the node knows them, or nothing if they were never changed.
    Users,
}

/// What a node tells of its uploads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Uploads {
    /// The states that it has verified.
    pub states: BTreeSet<u64>,
    /// The size of the largest request that it takes, in bytes.
    pub max_request: u64,
    /// The amount of data that fits into its memory, in bytes.
    pub capacity: u64,
}

impl Transfer {
    /// Returns the arguments for this request.
    pub fn arguments(self) -> Vec<Vec<u8>> {
        let (hex, decimal) =
            (|id: u64| format!("{id:016x}").into(), |it: u64| it.to_string().into());
        match self {
            Transfer::Upload { state, offset, bytes } => {
                vec!["UPLOAD".into(), hex(state), decimal(offset), bytes]
            }
            Transfer::Verify { state } => vec!["VERIFY".into(), hex(state)],
            Transfer::Discard => vec!["DISCARD".into()],
            Transfer::Files => vec!["FILES".into()],
            Transfer::Users => vec!["USERS".into()],
            Transfer::Read { name, offset } => vec!["READ".into(), name.into(), decimal(offset)],
        }
    }

    /// Returns the request in these arguments, if they are well formed.
    pub fn read(arguments: &[&[u8]]) -> Option<Transfer> {
        let (step, arguments) = arguments.split_first()?;
        let hex = |word: &[u8]| report::id(str::from_utf8(word).ok()?);
        let decimal = |word: &[u8]| str::from_utf8(word).ok()?.parse().ok();
        Some(match (&step.to_ascii_lowercase()[..], arguments) {
            (b"upload", [state, offset, bytes]) => Transfer::Upload {
                state: hex(state)?,
                offset: decimal(offset)?,
                bytes: bytes.to_vec(),
            },
            (b"verify", [state]) => Transfer::Verify { state: hex(state)? },
            (b"discard", []) => Transfer::Discard,
            (b"files", []) => Transfer::Files,
            (b"users", []) => Transfer::Users,
            (b"read", [name, offset]) => Transfer::Read {
                name: str::from_utf8(name).ok()?.to_owned(),
                offset: decimal(offset)?,
            },
            _ => return None,
        })
    }
}
