//! Errors from operations on replicated objects.

use std::fmt;

use admin::protocol::witness::HAS_NO_DATA;

use super::{Kind, MAX_ATTEMPTS, MAX_NAME, MAX_SNAPSHOT_LAG, MAX_VALUE};
use crate::ProposeError;

/// An error from an operation on a replicated object. The operation had no effect, unless the
/// variant's documentation says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// The name is already used by an object of another type, for example a map where a counter was
    /// expected.
    WrongKind {
        /// The object's name.
        name: String,
        /// The type of the existing object.
        found: Kind,
        /// The type that the caller asked for.
        expected: Kind,
    },
    /// The counter would leave the range of `i64`.
    Overflow,
    /// The list has no such index.
    OutOfRange {
        /// The index that was given.
        index: u64,
        /// The list's length.
        length: u64,
    },
    /// The object's name is longer than [`MAX_NAME`]. Contains its length in bytes.
    NameTooLong(usize),
    /// An encoded key or value is larger than [`MAX_VALUE`]. Contains its size in bytes.
    TooLarge(usize),
    /// A transaction has exceeded a limit. Contains a description of the limit.
    TransactionTooLarge(String),
    /// A transaction has run [`MAX_ATTEMPTS`] times, and each time another write changed the data
    /// that it had read.
    Conflict,
    /// More than [`MAX_SNAPSHOT_LAG`] bytes were written while a transaction ran, so its snapshot
    /// was dropped.
    SnapshotExpired,
    /// A transaction required a hold or acknowledged an item, but that lease has ended. Contains the
    /// name of the lock or the queue.
    LeaseEnded(String),
    /// A key or value could not be serialized, or would deserialize to a different value. Contains
    /// the reason.
    Unencodable(String),
    /// A stored key or value cannot be deserialized as the requested type. If the call removes and
    /// returns a value, as `pop` does, the value **has still been removed**, so that it does not
    /// block the items behind it.
    Undecodable {
        /// The expected type, and what is wrong.
        reason: String,
        /// The value, in MessagePack.
        bytes: Vec<u8>,
    },
    /// The state machine did not understand the request: it is not [`Objects`](super::Objects) of
    /// this version. The effect of the request is unknown.
    NotUnderstood,
    /// The cluster did not accept the request before the timeout, or the node has stopped. Contains
    /// the reason. A stopped node fails all further calls, so use another node.
    Unavailable(String),
    /// The node is a [witness](crate::Builder::witness): it votes but has no state machine, so all
    /// calls fail. Use a node that stores data.
    Witness,
    /// The write **may have taken effect**, or may still take effect later, but at most once. To
    /// find out, call [`Handle::resume_session`](crate::Handle::resume_session) on any node, and
    /// then [`TypedSession::outcome`](crate::TypedSession::outcome). If the write takes an item
    /// or a lock, that is given back as soon as the node learns the outcome.
    Unresolved {
        /// The session's id.
        session: u64,
        /// The write's sequence number in the session.
        number: u64,
    },
}

impl Error {
    pub(super) fn wrong_kind(name: &[u8], found: Kind, expected: Kind) -> Error {
        Error::WrongKind { name: String::from_utf8_lossy(name).into_owned(), found, expected }
    }

    /// Describes a failure that cannot have changed an object.
    pub(super) fn unavailable(cause: ProposeError) -> Error {
        Error::Unavailable(match cause {
            ProposeError::Witness(_) => return Error::Witness,
            ProposeError::NotApplied(why) => why,
            ProposeError::Stopped => "the node has stopped".to_owned(),
            ProposeError::Removed => "the node was removed from the cluster".to_owned(),
            ProposeError::Outdated => "the program is too old for the cluster".to_owned(),
            _ => "no answer in time".to_owned(),
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::WrongKind { name, found, expected } => {
                write!(f, "{name:?} is a {found}, not a {expected}")
            }
            Error::Overflow => write!(f, "the counter would leave the range of i64"),
            Error::OutOfRange { index, length } => {
                write!(f, "index {index} is outside a list of length {length}")
            }
            Error::NameTooLong(size) => {
                write!(f, "a name of {size} bytes exceeds the maximum of {MAX_NAME}")
            }
            Error::TooLarge(size) => {
                write!(f, "a key or value of {size} bytes exceeds the maximum of {MAX_VALUE}")
            }
            Error::TransactionTooLarge(why) => write!(f, "the transaction is too large: {why}"),
            Error::Conflict => write!(
                f,
                "no effect: other writes have changed what the transaction read, {MAX_ATTEMPTS} times"
            ),
            Error::SnapshotExpired => write!(
                f,
                "no effect: over {} MiB were written while the transaction ran",
                MAX_SNAPSHOT_LAG >> 20
            ),
            Error::LeaseEnded(name) => write!(f, "no effect: the lease on {name:?} has ended"),
            Error::Unencodable(reason) => write!(f, "cannot encode a key or value: {reason}"),
            Error::Undecodable { reason, .. } => {
                write!(f, "cannot decode what is stored: {reason}")
            }
            Error::NotUnderstood => {
                write!(f, "the node's state machine is not batteries::Objects of this version")
            }
            Error::Unavailable(why) => write!(f, "no effect: {why}"),
            Error::Witness => write!(f, "no effect: {HAS_NO_DATA}"),
            &Error::Unresolved { session, number } => {
                ProposeError::Unresolved { session, number }.fmt(f)
            }
        }
    }
}

impl std::error::Error for Error {}
