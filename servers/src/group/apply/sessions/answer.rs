//! The answers of sessions and their encoding: one byte for the kind, then its content. The answers
//! may pass through other nodes. Must never change a kind's number, since nodes of other versions
//! read it (`docs/internals/wire.md`).

use messages::{CommandNumber, SessionId};

/// The answer to a session operation. A command and a query for its outcome have the same kinds of
/// answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionAnswer<'a> {
    /// The session was opened.
    Opened(SessionId),
    /// The command was applied once. This is the state machine's reply, which may have been given
    /// before.
    Reply(&'a [u8]),
    /// The command was applied once. Its reply was too long to be remembered.
    NotKept,
    /// The command was not applied and never will be: its outcome was asked for before.
    Closed,
    /// The command had no effect: its number is too far above the highest that the session has
    /// seen.
    TooHigh {
        /// The highest number seen.
        highest: CommandNumber,
    },
    /// The command will not be applied any more, but it may have been: so many higher numbers came
    /// that its number is forgotten.
    Forgotten,
    /// The command will not be applied any more, but it may have been: the session has ended or
    /// never existed.
    NoSession,
    /// The session has ended, now or before, or never existed.
    Ended,
}

impl<'a> SessionAnswer<'a> {
    /// Appends the encoded answer to `out`.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            SessionAnswer::Opened(SessionId(id)) => {
                out.push(1);
                out.extend_from_slice(&id.to_le_bytes());
            }
            SessionAnswer::Reply(reply) => {
                out.push(2);
                out.extend_from_slice(reply);
            }
            SessionAnswer::NotKept => out.push(3),
            SessionAnswer::Closed => out.push(4),
            SessionAnswer::TooHigh { highest } => {
                out.push(5);
                out.extend_from_slice(&highest.0.to_le_bytes());
            }
            SessionAnswer::Forgotten => out.push(6),
            SessionAnswer::NoSession => out.push(7),
            SessionAnswer::Ended => out.push(8),
        }
    }

    /// Decodes an answer, which may come from another node. Returns `None` for anything else.
    pub fn read(bytes: &'a [u8]) -> Option<SessionAnswer<'a>> {
        let (kind, rest) = bytes.split_first()?;
        let number = || rest.try_into().ok().map(u64::from_le_bytes);
        let alone = |answer| rest.is_empty().then_some(answer);
        match kind {
            1 => number().map(|id| SessionAnswer::Opened(SessionId(id))),
            2 => Some(SessionAnswer::Reply(rest)),
            3 => alone(SessionAnswer::NotKept),
            4 => alone(SessionAnswer::Closed),
            5 => number().map(|highest| SessionAnswer::TooHigh { highest: CommandNumber(highest) }),
            6 => alone(SessionAnswer::Forgotten),
            7 => alone(SessionAnswer::NoSession),
            8 => alone(SessionAnswer::Ended),
            _ => None,
        }
    }
}
