//! The wire format of transactions, from level 14 on. Logs store it, so nothing here may change.

use std::hash::Hasher as _;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::{sip, sip128};

use super::{Kind, Read, Receipt};

/// Maximum number of reads in a commit. A range or a page counts as one read.
pub const MAX_READS: usize = 10_000;
/// Maximum total size of the replies to a transaction's reads, in bytes. Every node repeats the
/// reads when it applies the commit.
pub const MAX_BYTES_READ: usize = 16 << 20;
/// Maximum number of writes and steps in a commit.
pub const MAX_WRITES: usize = 10_000;
/// Maximum number of reservations of one transaction.
pub const MAX_RESERVATIONS: usize = 64;
/// Maximum lease of a reservation, in microseconds.
pub const MAX_RESERVATION_LEASE: u64 = 5_000_000;

/// The name of a map, a read of it, and the [`fingerprint`] of its reply.
pub type Condition = (Bytes, Read, (u64, u64));

/// The text keys of a map that begin with `prefix`, from after `after` up to and including `last`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Range {
    pub prefix: String,
    pub after: Option<String>,
    pub last: Option<String>,
}

/// Writes that take effect together, and only if all conditions hold.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Commit {
    pub conditions: Vec<Condition>,
    /// The name of a map, a key, and its new value or none to remove it.
    pub writes: Vec<(Bytes, Bytes, Option<Bytes>)>,
    /// Present if an earlier attempt has failed.
    pub priority: Option<Priority>,
    /// Requires level 15.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
}

/// A part of a commit that concerns the queue or the lock with a name.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Step {
    Push(Bytes, Bytes),
    /// Removes a leased item. The commit fails if the lease has ended.
    Acknowledge(Bytes, Receipt),
    /// The commit fails unless this token holds the lock.
    RequireHolder(Bytes, u64),
}

impl Step {
    pub fn object(&self) -> (Kind, &Bytes) {
        match self {
            Step::Push(name, _) | Step::Acknowledge(name, _) => (Kind::Queue, name),
            Step::RequireHolder(name, _) => (Kind::Lock, name),
        }
    }
}

/// The reservations by which a transaction avoids starvation after a conflict.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Priority {
    /// The revision of the transaction's first failed commit with a priority, if any. Lower means
    /// older.
    pub age: Option<u64>,
    /// The reservations to release, which the previous attempt requested.
    pub release: Vec<Bytes>,
    /// The reservations to take if this attempt fails too.
    pub reserve: Vec<Bytes>,
    /// The lease of the new reservations, in microseconds.
    pub lease: u64,
}

/// The reply to a [`Commit`].
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommitOutcome {
    Committed,
    /// Nothing was written. A `blocker` is the age of an older transaction, and its reservation.
    Conflict {
        age: u64,
        blocker: Option<(u64, Bytes)>,
    },
    /// Nothing was written, because the object with this name has this other kind.
    WrongKind(Bytes, Kind),
    /// Nothing was written, because a lease on the lock or the queue with this name has ended.
    LeaseEnded(Bytes),
}

pub fn fingerprint(reply: &[u8]) -> (u64, u64) {
    sip128::SipHasher13::new().hash(reply).as_u64()
}

/// Returns the name of the lock that reserves a key, or a whole map. The name is not valid UTF-8,
/// so it cannot clash with a user's. If the hashes of two keys collide, a transaction merely waits
/// for another.
pub fn reservation(map: &[u8], key: Option<&Bytes>) -> Bytes {
    let mut hasher = sip::SipHasher13::new_with_keys(map.len() as u64, key.is_some().into());
    hasher.write(map);
    hasher.write(key.map_or(&[], |key| key));
    [&[0xff], &hasher.finish().to_be_bytes()[..]].concat().into()
}
