//! Why a call on an object fails.

use std::fmt;

use admin::protocol::witness::HAS_NO_DATA;

use super::{Kind, MAX_NAME, MAX_VALUE};
use crate::ProposeError;

/// Reason why a call failed. It had no effect, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// The name belongs to an object of another kind.
    WrongKind {
        /// The object's name.
        name: String,
        /// The object's kind.
        found: Kind,
        /// The handle's kind.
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
    /// The name has this size, which exceeds [`MAX_NAME`].
    NameTooLong(usize),
    /// An encoded key or value has this size, which exceeds [`MAX_VALUE`].
    TooLarge(usize),
    /// A key or value could not be serialized, or would be read back as another, for this reason.
    Unencodable(String),
    /// A stored key or value is not of the handle's type. A call that removes and returns a value
    /// **has removed it**, so that it does not block those behind it.
    Undecodable {
        /// The expected type, and what is wrong.
        reason: String,
        /// The value, in MessagePack.
        bytes: Vec<u8>,
    },
    /// The node's state machine is not [`Objects`](super::Objects), or too old for the call. What
    /// another machine made of the call is not known.
    NotUnderstood,
    /// The cluster did not take the call in time, or the node has stopped. A node that has stopped
    /// fails all further calls, so use another one.
    Unavailable(String),
    /// The node is a [witness](crate::Builder::witness), and fails all calls. Use a data node.
    Witness,
    /// The write **may have taken effect**, or may still, at most once. To find out, use
    /// [`Node::resume_session`](crate::Node::resume_session) on any node, and then
    /// [`Session::outcome`](crate::Session::outcome).
    Unresolved {
        /// The session's id.
        session: u64,
        /// The write's number in the session.
        number: u64,
    },
}

impl Error {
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
