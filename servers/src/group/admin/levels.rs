//! The error that users of the library get when the level was not raised.

use std::fmt;

use messages::{Level, NodeId};

use crate::group::admin::requests::NotDone;

/// Reason why the level was not raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRaised {
    /// This node does not lead.
    NotLeader,
    /// The leader has not heard from this member recently.
    Unheard(NodeId),
    /// This member's version supports only levels up to the given one.
    Outdated(NodeId, Level),
    /// Too many writes are pending.
    Busy,
    /// The disk is full.
    Full,
    /// The entry is in the log, but no majority has it yet, so the level may still be raised.
    Uncertain,
    /// The node is stopping.
    Stopped,
}

impl fmt::Display for NotRaised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotRaised::NotLeader => f.write_str("this node is not the leader"),
            NotRaised::Unheard(_) => f.write_str("a member is not responding"),
            NotRaised::Outdated(_, known) => {
                write!(f, "a member runs an older program, which knows level {known} at most")
            }
            NotRaised::Busy => f.write_str("too many writes wait"),
            NotRaised::Full => f.write_str("no space left on the disk"),
            NotRaised::Uncertain => {
                f.write_str("it is not committed yet, but may still take effect")
            }
            NotRaised::Stopped => f.write_str("the node is stopping"),
        }
    }
}

impl std::error::Error for NotRaised {}

impl NotRaised {
    /// Returns the reason why an admin request to raise the level was not carried out.
    pub(crate) fn of(reason: NotDone) -> NotRaised {
        match reason {
            NotDone::Unheard(peer) => NotRaised::Unheard(peer),
            NotDone::Outdated(peer, known) => NotRaised::Outdated(peer, known),
            NotDone::Busy => NotRaised::Busy,
            NotDone::Full => NotRaised::Full,
            NotDone::Uncertain => NotRaised::Uncertain,
            NotDone::Stopped => NotRaised::Stopped,
            // Except for `NotLeader`, only other kinds of admin request fail for these reasons.
            NotDone::NotLeader
            | NotDone::NoSuccessor
            | NotDone::LeadsOn(_)
            | NotDone::Changing
            | NotDone::OtherVersion(_)
            | NotDone::Lags(_)
            | NotDone::InvalidMembers => NotRaised::NotLeader,
        }
    }
}
