//! The size limit, consistency levels and errors of commands and queries.

use std::fmt;

use messages::LogPosition;

/// Maximum size of an encoded command or query, in bytes. It is well below the maximum size of a
/// network frame between nodes.
pub const MAX_COMMAND: usize = 4 << 20;

/// The consistency level of a query: linearizable, or local and possibly stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consistency {
    /// The reply reflects every command that any node had acknowledged before the query was sent.
    Linearizable,
    /// The node replies immediately from its local state, which may be arbitrarily out of date.
    Stale,
}

/// The error returned when a command or query fails or gets no reply.
///
/// | error | was the command applied? | what to do |
/// |---|---|---|
/// | [`NotApplied`](Self::NotApplied) | no | try again after a pause |
/// | [`Unknown`](Self::Unknown) | perhaps | query before you repeat it, or use a [session](crate::Handle::session) |
/// | [`Unresolved`](Self::Unresolved) | perhaps | ask the session for the outcome |
/// | [`UnreadableReply`](Self::UnreadableReply), [`AnswerNotKept`](Self::AnswerNotKept) | yes | do not repeat it |
/// | any other | no | repeating the same call does not help |
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposeError {
    /// The command was not applied and never will be, so it is safe to repeat. Contains the reason,
    /// such as no leader in time or too many waiting commands.
    NotApplied(String),
    /// The outcome is unknown: the command may have been applied, or may still be applied later.
    /// Contains the command's log position, if known. Never returned for a query.
    Unknown(Option<LogPosition>),
    /// The outcome of a command proposed in a session is not known yet: it may have been applied,
    /// or may still be applied later. Call [`outcome`](crate::TypedSession::outcome) to find out.
    Unresolved {
        /// The session's id.
        session: u64,
        /// The command's sequence number in the session.
        number: u64,
    },
    /// A command proposed in a session was applied exactly once, but its reply is unavailable: the
    /// original was lost, and it was too large (over 4 KiB) for the session to cache.
    AnswerNotKept,
    /// The command or query was rejected because it is larger than [`MAX_COMMAND`]. Contains its
    /// size in bytes.
    Refused(usize),
    /// The node has stopped; the command was not applied.
    Stopped,
    /// The request is invalid; contains the reason. Either the command, query or answer does not
    /// survive a serialization round trip unchanged or is nested too deeply, or an application
    /// version or a session's sequence number is out of range. Nothing was applied, and retrying
    /// does not help.
    Invalid(String),
    /// The command was applied, but its reply could not be serialized or deserialized. Contains the
    /// reason.
    UnreadableReply(String),
    /// The session has expired or was closed, and this call applied nothing. Open a new session.
    SessionEnded,
    /// The node has stopped because it was [removed](crate::ErrorKind::Removed) from the cluster.
    /// The command was not applied.
    Removed,
    /// The node has stopped because its program version is [too old](crate::ErrorKind::Outdated)
    /// for the cluster. The command was not applied.
    Outdated,
    /// The node is a [witness](crate::Builder::witness): it votes but has no state machine, so it
    /// rejects all commands and queries. Send them to one of the data nodes named in the message.
    Witness(String),
    /// The command was proposed through a [`Leader`](crate::Leader), but the node is no longer the
    /// leader of that term. The command was not applied, and all further commands through the same
    /// `Leader` fail too.
    Deposed,
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProposeError::NotApplied(why) => write!(f, "not applied, safe to repeat: {why}"),
            ProposeError::Unknown(Some(position)) => {
                write!(f, "may or may not be applied, at {position}; query before repeating")
            }
            ProposeError::Unknown(None) => {
                write!(f, "may or may not be applied; query before repeating")
            }
            ProposeError::Unresolved { session, number } => write!(
                f,
                "number {number} of session {session} may or may not be applied; ask for its outcome"
            ),
            ProposeError::AnswerNotKept => write!(f, "applied once, but its reply was not kept"),
            ProposeError::Refused(size) => {
                write!(f, "not applied: {size} bytes exceed the maximum of {MAX_COMMAND}")
            }
            ProposeError::Stopped => write!(f, "not applied: the node has stopped"),
            ProposeError::Invalid(why) | ProposeError::Witness(why) => {
                write!(f, "not applied: {why}")
            }
            ProposeError::UnreadableReply(why) => write!(f, "applied, but without a reply: {why}"),
            ProposeError::SessionEnded => {
                write!(f, "not applied: the session has ended; open another")
            }
            ProposeError::Removed => {
                write!(f, "not applied: this node was removed from the cluster")
            }
            ProposeError::Outdated => {
                write!(f, "not applied: this program is too old for the cluster")
            }
            ProposeError::Deposed => write!(f, "not applied: this node no longer leads that term"),
        }
    }
}

impl std::error::Error for ProposeError {}
