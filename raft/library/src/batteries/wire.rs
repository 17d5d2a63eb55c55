//! The MessagePack wire format of commands, queries and replies on replicated objects. Commands are
//! persisted in logs and replies in sessions, so the size limits and each variant's name, fields
//! and meaning must never change.

pub mod commit;

use std::fmt;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::commit::{Commit, Condition};

/// Maximum size of an object's name, in bytes.
pub const MAX_NAME: usize = 1 << 10;
/// Maximum size of an encoded key or value, in bytes.
pub const MAX_VALUE: usize = 1 << 20;
/// Maximum size of a value in the reply to a command. Sessions remember only short replies, and a
/// value that was removed must not get lost with its reply.
pub const MAX_TAKEN: usize = 1 << 10;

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
    /// A value, and the length from which on it is refused.
    Push(Bytes, Option<u64>),
    Insert(u64, Bytes),
    Replace(u64, Bytes),
    /// Removes and returns a value of at most [`MAX_TAKEN`] bytes.
    Take(ItemPosition),
    /// Removes a value if it is this one.
    TakeIf(ItemPosition, Bytes),
    /// The lease in microseconds.
    Acquire(u64),
    /// The token, and the lease in microseconds.
    Renew(u64, u64),
    Release(u64),
    /// Lends the first item of a queue for so many microseconds. From level 10 on, as is the next.
    Lend(u64),
    /// Removes a lent item for good.
    Acknowledge(Receipt),
    /// A transaction, which names its maps itself. From level 14 on.
    Commit(Box<Commit>),
}

impl Write {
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
    /// Whether the reads of a transaction would still get the same replies.
    Holds(Vec<Condition>),
}

/// Identifies one lease of a queue item. Returned by [`Queue::take`](super::Queue::take), and
/// passed to [`Queue::acknowledge`](super::Queue::acknowledge). If the same item is leased again,
/// it gets a new receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Receipt {
    /// The log time at which the item returns to the queue.
    pub(super) end: u64,
    pub(super) revision: u64,
}

impl Receipt {
    /// Returns bytes that are in the order of the ends.
    pub(super) fn key(self) -> Bytes {
        [self.end, self.revision].map(u64::to_be_bytes).concat().into()
    }
}

/// What [`Write::Take`] found.
#[derive(Debug, Serialize, Deserialize)]
pub enum Taken {
    Nothing,
    Value(Bytes),
    /// The value stays where it is.
    TooLong,
}

/// Reason why a request had no effect. A reply is a `Result` with this as its error.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    NotUnderstood,
    /// The kind that the object has.
    WrongKind(Kind),
    Overflow,
    /// The index and the length.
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
