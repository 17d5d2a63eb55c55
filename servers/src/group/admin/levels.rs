//! The error that users of the library get when the level was not raised.

use std::fmt;

use messages::{Level, NodeId};

use crate::group::admin::requests::AdminError;

/// Reason why the level was not raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaiseLevelError {
    /// This node does not lead.
    NotLeader,
    /// The leader has not heard from this member recently.
    Unheard(NodeId),
    /// This member's version supports only levels up to the given one.
    Outdated(NodeId, Level),
    /// This member knows of an archiver that could not read the entries of the newest level.
    OlderArchiver(NodeId),
    /// Too many writes are pending.
    Busy,
    /// The disk is full.
    Full,
    /// The entry is in the log, but no majority has it yet, so the level may still be raised.
    Uncertain,
    /// The node is stopping.
    Stopped,
}

impl fmt::Display for RaiseLevelError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RaiseLevelError::NotLeader => f.write_str("this node is not the leader"),
            RaiseLevelError::Unheard(_) => f.write_str("a member is not responding"),
            RaiseLevelError::Outdated(_, known) => {
                write!(f, "a member runs an older program, which knows level {known} at most")
            }
            RaiseLevelError::OlderArchiver(_) => f.write_str("an archiver runs an older version"),
            RaiseLevelError::Busy => f.write_str("too many writes wait"),
            RaiseLevelError::Full => f.write_str("no space left on the disk"),
            RaiseLevelError::Uncertain => {
                f.write_str("it is not committed yet, but may still take effect")
            }
            RaiseLevelError::Stopped => f.write_str("the node is stopping"),
        }
    }
}

impl std::error::Error for RaiseLevelError {}

impl RaiseLevelError {
    /// Returns the reason why an admin request to raise the level was not carried out.
    pub(crate) fn of(reason: AdminError) -> RaiseLevelError {
        match reason {
            AdminError::Unheard(peer) => RaiseLevelError::Unheard(peer),
            AdminError::Outdated(peer, known) => RaiseLevelError::Outdated(peer, known),
            AdminError::OlderArchiver(peer) => RaiseLevelError::OlderArchiver(peer),
            AdminError::Busy => RaiseLevelError::Busy,
            AdminError::Full => RaiseLevelError::Full,
            AdminError::Uncertain => RaiseLevelError::Uncertain,
            AdminError::Stopped => RaiseLevelError::Stopped,
            // Except for `NotLeader`, only other kinds of admin request fail for these reasons.
            AdminError::NotLeader
            | AdminError::NoSuccessor
            | AdminError::LeadsOn(_)
            | AdminError::Changing
            | AdminError::OtherVersion(_)
            | AdminError::Lags(_)
            | AdminError::InvalidMembers => RaiseLevelError::NotLeader,
        }
    }
}
