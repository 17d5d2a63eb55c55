//! The MessagePack wire format of commands, queries and replies on replicated objects. Commands are
//! persisted in logs and replies in sessions, so the size limits and each variant's name, fields
//! and meaning must never change.

pub mod commit;

use std::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::commit::{Commit, Condition, Range};
use crate::Level;

/// Maximum size of an object's name, in bytes.
pub const MAX_NAME: usize = 1 << 10;
/// Maximum size of an encoded key or value, in bytes.
pub const MAX_VALUE: usize = 1 << 20;
/// Maximum size of a value in the reply to a command. Sessions remember only short replies, and a
/// value that was removed must not get lost with its reply.
pub const MAX_TAKEN_BYTES: usize = 1 << 10;

/// The type of a replicated object: counter, map, set, list, queue or lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Kind {
    /// A [`Counter`](super::Counter).
    Counter,
    /// A [`Map`](super::Map).
    Map,
    /// A [`Set`](super::Set).
    Set,
    /// A [`List`](super::List).
    List,
    /// A [`Queue`](super::Queue).
    Queue,
    /// A [`Lock`](super::Lock).
    Lock,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// The kind and name of an object, and a [`Write`] or a [`Read`].
pub type Request<Action> = (Kind, Bytes, Action);

/// A key and its value. In a set the value is empty.
pub type Pair = (Bytes, Bytes);

/// A place in a list or queue.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum ItemPosition {
    Index(u64),
    Last,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Write {
    Clear,
    Add(i64),
    Set(i64),
    /// A key and its new value, or none to remove it.
    Put(Bytes, Option<Bytes>),
    /// A key, the value that it must have, and its new value.
    PutIf(Bytes, Option<Bytes>, Option<Bytes>),
    /// Appends an item, unless the length has reached the given capacity.
    Push(Bytes, Option<u64>),
    Insert(u64, Bytes),
    Replace(u64, Bytes),
    /// Removes and returns a value of at most [`MAX_TAKEN_BYTES`] bytes.
    Take(ItemPosition),
    /// Removes the item at this position if it equals the given value.
    TakeIf(ItemPosition, Bytes),
    /// Acquires a lock, with a lease of this many microseconds.
    Acquire(u64),
    /// Renews a lease. Contains the token, and the new lease in microseconds.
    Renew(u64, u64),
    Release(u64),
    /// Leases the first item of a queue for this many microseconds.
    Lend(u64),
    /// Permanently removes a leased item.
    Acknowledge(Receipt),
    /// Commits a transaction, which contains the names of its objects.
    Commit(Box<Commit>),
    /// Makes the lease on an item end this many microseconds from now.
    Extend(Receipt, u64),
    /// Ends the lease on an item now.
    Requeue(Receipt),
    /// Undoes a [`Lend`](Write::Lend) whose caller has not received the item.
    GiveBack(Receipt),
}

impl Write {
    /// Returns the level from which on nodes understand this.
    pub fn level(&self) -> Level {
        let is_new = |(_, read, _): &Condition| read.needs_level_15();
        match self {
            Write::Extend(..) | Write::Requeue(_) | Write::GiveBack(_) => Level::FIFTEENTH,
            Write::Acknowledge(receipt) if receipt.attempts > 0 => Level::FIFTEENTH,
            Write::Commit(it) if !it.steps.is_empty() || it.conditions.iter().any(is_new) => {
                Level::FIFTEENTH
            }
            Write::Commit(_) => Level::FOURTEENTH,
            Write::Lend(_) | Write::Acknowledge(_) => Level::TENTH,
            _ => Level::FIRST,
        }
    }

    /// Returns whether this keeps a lease alive or frees a lock, and so must not wait for other
    /// writes.
    pub fn is_urgent(&self) -> bool {
        matches!(self, Write::Renew(..) | Write::Extend(..) | Write::Release(_))
    }

    /// Returns the size of the largest key or value that this may store.
    pub fn largest_stored(&self) -> usize {
        match self {
            Write::Put(key, Some(value)) | Write::PutIf(key, _, Some(value)) => {
                key.len().max(value.len())
            }
            Write::Push(value, _) | Write::Insert(_, value) | Write::Replace(_, value) => {
                value.len()
            }
            _ => 0,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Read {
    Number,
    Length,
    Get(Bytes),
    Contains(Bytes),
    PairsAfter(Option<Bytes>),
    Item(ItemPosition),
    ItemsFrom(u64),
    Holder,
    Lent(Receipt),
    /// Whether the reads of a transaction would still get the same replies. Nodes of 0.6.0 ask this.
    Holds(Vec<Condition>),
    /// Only valid as a condition of a commit.
    Range(Range),
    /// Fills the view with this id, which a transaction in the node's own process has requested.
    View(u64),
}

impl Read {
    fn needs_level_15(&self) -> bool {
        match self {
            Read::Range(_) | Read::View(_) => true,
            Read::Lent(receipt) => receipt.attempts > 0,
            Read::Holds(conditions) => conditions.iter().any(|(_, read, _)| read.needs_level_15()),
            _ => false,
        }
    }
}

/// Identifies one lease of a queue item. Returned by [`Queue::take`](super::Queue::take), and
/// passed to [`Queue::acknowledge`](super::Queue::acknowledge). If the same item is leased again,
/// it gets a new receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Receipt {
    /// The log time at which the item returns to the queue, unless the lease is extended.
    pub(super) end: u64,
    pub(super) revision: u64,
    /// Zero below level 15, where attempts are not counted.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) attempts: u32,
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

impl Receipt {
    /// Returns how often the item has been taken, including this time.
    pub fn attempts(self) -> u32 {
        self.attempts.max(1)
    }

    /// Returns the key under which a queue stores the leased item.
    pub(super) fn key(self) -> Bytes {
        [self.end, self.revision].map(u64::to_be_bytes).concat().into()
    }
}

/// The reply to [`Write::Take`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Taken {
    Nothing,
    Value(Bytes),
    /// The item is larger than [`MAX_TAKEN_BYTES`], and was not removed.
    TooLong,
}

/// Reason why a request had no effect. A reply is a `Result` with this as its error.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    NotUnderstood,
    /// The object exists with another kind, which this contains.
    WrongKind(Kind),
    Overflow,
    /// An index is out of range. Contains the index and the list's length.
    OutOfRange(u64, u64),
}

pub fn encode(message: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(message).expect("plain data, written to memory")
}

/// Accepts only what [`encode`] writes. Otherwise nodes that were built with decoders of different
/// tolerance could disagree about a command.
pub fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    rmp_serde::from_slice(bytes).ok().filter(|message| encode(message) == bytes)
}

/// Encodes the reply to a request that was not refused.
pub fn answer(result: impl Serialize) -> Vec<u8> {
    encode(&Ok::<_, Refusal>(result))
}

pub fn refuse(refusal: Refusal) -> Vec<u8> {
    encode(&Err::<(), _>(refusal))
}
