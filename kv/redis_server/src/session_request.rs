//! `RAFT.SESSION`, `RAFT.DO` and `RAFT.OUTCOME`: commands that take effect exactly once, and their
//! outcomes (docs/guarantees.md). Checks only the form of a request. Must never decide whether a
//! session is open or a number is taken: only the log can.

use bytes::Bytes;
use messages::{CommandNumber, Level, LogPosition, Operation, SessionId};
use servers::group::apply::sessions::{SessionAnswer, WINDOW};
use store::arguments::Arguments;
use store::reply::{self, NOT_AN_INTEGER};
use store::rows::Row;
use store::users::{UserId, owner};

use crate::commands::{self, Kind, SessionCommand};
use crate::protocol::Protocol;
use crate::replies::{self, OperationResult, Replies};

/// A parsed `RAFT.SESSION`, `RAFT.DO` or `RAFT.OUTCOME` request.
#[derive(Clone, Copy, Debug)]
pub enum SessionRequest {
    /// `RAFT.SESSION OPEN`.
    Open,
    /// `RAFT.SESSION CLOSE session`.
    Close(SessionId),
    /// `RAFT.DO session number command...`.
    Do {
        /// The session.
        session: SessionId,
        /// The client's number for the command.
        number: CommandNumber,
        /// The command for the store. Even reads are executed at their position in the log.
        command: &'static Row,
        /// Size of the command's name and arguments, which end the request, in bytes.
        length: usize,
    },
    /// `RAFT.OUTCOME session number`.
    Outcome {
        /// The session.
        session: SessionId,
        /// The number whose outcome is requested.
        number: CommandNumber,
    },
}

/// Number of words before the command in a `RAFT.DO`.
const WORDS_BEFORE_COMMAND: usize = 3;

impl SessionRequest {
    /// Parses a request that `command` accepts. Returns `None` if that is not a session command.
    /// The error is the reply to a request with an invalid argument.
    pub fn read(
        command: &commands::Command,
        request: &Arguments,
    ) -> Option<Result<SessionRequest, Vec<u8>>> {
        let Kind::Session(asked) = command.kind else { return None };
        Some(SessionRequest::parse(asked, command.arguments(request.clone())))
    }

    fn parse(asked: SessionCommand, mut arguments: Arguments) -> Result<SessionRequest, Vec<u8>> {
        if let SessionCommand::Open = asked {
            return Ok(SessionRequest::Open);
        }
        let session = SessionId(parse_positive(arguments.shift(), "a session's id is 1 or more")?);
        if let SessionCommand::Close = asked {
            return Ok(SessionRequest::Close(session));
        }
        let number = CommandNumber(parse_positive(arguments.shift(), "numbers start at 1")?);
        if let SessionCommand::Outcome = asked {
            return Ok(SessionRequest::Outcome { session, number });
        }
        let length = arguments.byte_len();
        inner_command(arguments).map(|command| SessionRequest::Do {
            session,
            number,
            command,
            length,
        })
    }

    /// Returns the command for the store, or `None` if there is none. `request` must be the one
    /// that was parsed.
    pub fn command(self, request: &[u8]) -> Option<Arguments<'_>> {
        let SessionRequest::Do { length, .. } = self else { return None };
        Some(Arguments::decode_unchecked(request).skip_known(WORDS_BEFORE_COMMAND, length))
    }

    /// Returns the operation for the node. `command` returns the command for the store.
    pub fn operation(self, command: impl FnOnce() -> Bytes) -> Operation {
        match self {
            SessionRequest::Open => Operation::OpenSession,
            SessionRequest::Close(session) => Operation::CloseSession(session),
            SessionRequest::Outcome { session, number } => Operation::Outcome { session, number },
            SessionRequest::Do { session, number, .. } => {
                Operation::Session { session, number, command: command() }
            }
        }
    }

    /// Appends the reply to the request, which must be the next of the batch's operations.
    pub fn answer(
        self,
        replies: &mut Replies,
        user: UserId,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) {
        match replies.take(out) {
            // This node has refused a large request, which the session has never applied.
            OperationResult::Reply(error) if error.starts_with(b"-") => {
                out.extend_from_slice(error)
            }
            OperationResult::Reply(answer) => self.put(answer, user, protocol, out),
            OperationResult::Unknown(position) => self.put_uncertain(position, out),
            OperationResult::Refused => {}
        }
    }

    fn put(self, answer: &[u8], user: UserId, protocol: Protocol, out: &mut Vec<u8>) {
        let mut answer = SessionAnswer::read(answer);
        if let Some(SessionAnswer::Reply(kept)) = &mut answer {
            let Some(own) = owner::reply_for(user, kept) else {
                return reply::error(
                    out,
                    "NOPERM another user has used this number of the session",
                );
            };
            *kept = own;
        }
        match (self, answer) {
            (SessionRequest::Open, Some(SessionAnswer::Opened(SessionId(id)))) => {
                reply::integer(out, id as i64)
            }
            (SessionRequest::Do { session, number, .. }, Some(answer)) => {
                put_do_reply(session, number, answer, protocol, out);
            }
            (SessionRequest::Outcome { session, number }, Some(answer)) => {
                put_outcome(session, number, answer, protocol, out);
            }
            (SessionRequest::Close(_), Some(SessionAnswer::Ended)) => reply::ok(out),
            (SessionRequest::Open | SessionRequest::Close(_), _) | (_, None) => {
                self.put_uncertain(None, out)
            }
        }
    }

    /// Appends the error for a request whose result is unknown.
    fn put_uncertain(self, position: Option<LogPosition>, out: &mut Vec<u8>) {
        let at = position.map(|position| format!(" at {position}")).unwrap_or_default();
        let text = match self {
            SessionRequest::Open => format!(
                "UNCERTAIN RAFT.SESSION OPEN{at} may have opened a session that nobody uses; \
                 safe to repeat"
            ),
            SessionRequest::Close(session) => format!(
                "UNCERTAIN RAFT.SESSION CLOSE{at} may or may not have ended session {session}; safe \
                 to repeat"
            ),
            SessionRequest::Do { session, number, command, .. } => {
                let name = command.name.to_uppercase();
                format!(
                    "UNCERTAIN {name}{at} may or may not be applied, as number {number} of session \
                     {session}; repeat it so, or ask RAFT.OUTCOME {session} {number}"
                )
            }
            SessionRequest::Outcome { session, number } => format!(
                "UNCERTAIN RAFT.OUTCOME{at} of number {number} of session {session} may have \
                 closed it; safe to repeat"
            ),
        };
        reply::error(out, &text);
    }
}

fn encode_error(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut reply = Vec::new();
    put(&mut reply);
    reply
}

fn parse_positive(argument: &[u8], otherwise: &str) -> Result<u64, Vec<u8>> {
    let Some(number) = reply::parse_decimal(argument) else {
        return Err(encode_error(|out| reply::error(out, NOT_AN_INTEGER)));
    };
    let positive = u64::try_from(number).ok().filter(|number| *number > 0);
    positive.ok_or_else(|| encode_error(|out| reply::error(out, &format!("ERR {otherwise}"))))
}

/// Returns the command inside a `RAFT.DO`, which must be a store command. The error is the reply
/// for any other command.
fn inner_command(request: Arguments) -> Result<&'static Row, Vec<u8>> {
    let name = request.clone().shift();
    match store::rows::resolve(request.clone(), Level::NEWEST) {
        Ok((command, _)) => Ok(command),
        Err(_) if commands::find(name).is_some() => {
            let name = name.to_ascii_uppercase();
            let text = [b"ERR RAFT.DO takes a command of the store, not ", &name[..]].concat();
            Err(encode_error(|out| reply::error_bytes(out, &text)))
        }
        Err(invalid) => Err(encode_error(|out| invalid.put(request, out))),
    }
}

fn put_do_reply(
    session: SessionId,
    number: CommandNumber,
    answer: SessionAnswer,
    protocol: Protocol,
    out: &mut Vec<u8>,
) {
    let text = match answer {
        SessionAnswer::Reply(reply) => return replies::put(reply, protocol, out),
        SessionAnswer::NotKept => format!(
            "APPLIED number {number} of session {session} was applied, once; its answer was too \
             long to be kept"
        ),
        SessionAnswer::Closed => format!(
            "ERR number {number} of session {session} is closed: RAFT.OUTCOME said that it is not \
             applied, and it never will be"
        ),
        SessionAnswer::TooHigh { highest } => number_too_high_error(session, number, highest),
        SessionAnswer::Forgotten => format!(
            "UNCERTAIN number {number} of session {session} may have been applied before: it is \
             {WINDOW} or more below the highest; it was not applied now"
        ),
        SessionAnswer::NoSession | SessionAnswer::Opened(_) | SessionAnswer::Ended => format!(
            "UNCERTAIN number {number} of session {session} may have been applied before: the \
             session has ended or never was; it was not applied now"
        ),
    };
    reply::error(out, &text);
}

fn put_outcome(
    session: SessionId,
    number: CommandNumber,
    answer: SessionAnswer,
    protocol: Protocol,
    out: &mut Vec<u8>,
) {
    let (word, reply) = match answer {
        SessionAnswer::Reply(reply) => ("applied", Some(reply)),
        SessionAnswer::NotKept => ("applied", None),
        SessionAnswer::Closed => ("not-applied", None),
        SessionAnswer::Forgotten
        | SessionAnswer::NoSession
        | SessionAnswer::Opened(_)
        | SessionAnswer::Ended => ("unknown", None),
        SessionAnswer::TooHigh { highest } => {
            return reply::error(out, &number_too_high_error(session, number, highest));
        }
    };
    reply::array(out, 1 + usize::from(reply.is_some()));
    reply::status(out, word);
    if let Some(reply) = reply {
        replies::put(reply, protocol, out);
    }
}

fn number_too_high_error(
    session: SessionId,
    number: CommandNumber,
    highest: CommandNumber,
) -> String {
    format!(
        "ERR number {number} is more than {WINDOW} above {highest}, the highest of session \
         {session}; not applied"
    )
}
