//! Client sessions, which deduplicate commands so that each is applied at most once, and let a
//! client look up a command's outcome later.
//!
//! Open a [`TypedSession`] with [`Handle::session`](crate::Handle::session).

// Two commands must never have the same number if the first one may be in a log.

use bytes::Bytes;
use messages::{CommandNumber, Operation, SessionId};
use servers::group::apply::sessions::{SessionAnswer, WINDOW};

use crate::ProposeError;
pub use crate::handle::TypedSession;
use crate::route::Route;

/// Maximum distance by which a resumed session may be ahead of the log.
const MAX_GAP: u64 = 1024 * WINDOW;

/// A session on raw bytes, which [`TypedSession`] and the batteries build on.
#[derive(Debug)]
pub(crate) struct Session {
    route: Route,
    id: SessionId,
    last: u64,
    /// A number that the log has seen, or is assumed to have. It refuses those too far above.
    seen: u64,
    /// Its numbers may have been used before, as when a command is retried at another node.
    is_resumed: bool,
    has_ended: bool,
}

/// Whether a command proposed in a session was applied. Returned by [`Session::outcome`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The command was applied exactly once. Contains its reply, or `None` if the reply was too
    /// large for the session to cache (over 4 KiB).
    Applied(Option<Bytes>),
    /// The command was not applied and never will be.
    NotApplied,
    /// The cluster no longer knows whether the command was applied, because the session has ended
    /// or 64 or more commands followed it. If it has not been applied yet, it never will be.
    Unknown,
}

impl Session {
    /// Opens a session.
    pub(crate) async fn open(route: Route) -> Result<Session, ProposeError> {
        let (answer, _) = route.submit(Operation::OpenSession, false).await?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Opened(id)) => {
                Ok(Session { route, id, last: 0, seen: 0, is_resumed: false, has_ended: false })
            }
            _ => Err(ProposeError::Unknown(None)), // no correct node replies so
        }
    }

    /// Resumes a session that was opened before.
    pub(crate) fn resume(route: Route, id: u64, last: u64) -> Session {
        Session { route, id: SessionId(id), last, seen: last, is_resumed: true, has_ended: false }
    }

    pub fn id(&self) -> u64 {
        self.id.0
    }

    pub fn last_number(&self) -> u64 {
        self.last
    }

    /// Proposes a command and waits until it is applied. Until it gets a reply or the request times
    /// out, the node resends the command to each new leader. The command is still applied at most
    /// once.
    pub async fn propose(&mut self, command: Bytes) -> Result<Bytes, ProposeError> {
        let number = self.last.saturating_add(1);
        let operation =
            Operation::Session { session: self.id, number: CommandNumber(number), command };
        let answer = loop {
            self.approach(number).await?;
            self.last = number;
            let submitted = self.submit(operation.clone(), number).await;
            let is_in_no_log = match &submitted {
                Ok(answer) => is_too_high(answer),
                Err(error) => {
                    matches!(
                        error,
                        ProposeError::NotApplied(_)
                            | ProposeError::Refused(_)
                            | ProposeError::Witness(_)
                    )
                }
            };
            if !is_in_no_log {
                break submitted?;
            }
            self.last = number - 1;
            submitted?;
        };
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Reply(reply)) => Ok(answer.slice_ref(reply)),
            Some(SessionAnswer::NotKept) => Err(ProposeError::AnswerNotKept),
            Some(SessionAnswer::Closed) => {
                Err(ProposeError::NotApplied("its outcome was queried before it arrived".into()))
            }
            Some(SessionAnswer::NoSession) if self.is_first_copy() => {
                Err(ProposeError::SessionEnded)
            }
            Some(
                SessionAnswer::Forgotten
                | SessionAnswer::NoSession
                | SessionAnswer::TooHigh { .. }
                | SessionAnswer::Opened(_)
                | SessionAnswer::Ended,
            )
            | None => Err(self.unresolved(number)),
        }
    }

    /// Returns whether a command that has found the session ended cannot have been applied before.
    fn is_first_copy(&mut self) -> bool {
        std::mem::replace(&mut self.has_ended, true) || !self.is_resumed
    }

    /// Closes numbers of dropped or lost commands, until the log accepts this one. Those numbers cannot
    /// be used again, since their commands may still be under way.
    async fn approach(&mut self, number: u64) -> Result<(), ProposeError> {
        if number.saturating_sub(self.seen) > MAX_GAP {
            let why = format!("the session was resumed far above its last number, {}", self.seen);
            return Err(ProposeError::Invalid(why));
        }
        while number > self.seen.saturating_add(WINDOW) {
            match self.ask(self.seen + WINDOW).await {
                Err(ProposeError::Unresolved { .. }) => {
                    return Err(ProposeError::NotApplied("no answer in time".into()));
                }
                asked => drop(asked?),
            }
        }
        Ok(())
    }

    /// Looks up whether the command with the sequence number `number` was applied. If it has not
    /// been applied yet, this call also guarantees that it never will be.
    pub async fn outcome(&mut self, number: u64) -> Result<Outcome, ProposeError> {
        let mut answer = self.ask(number).await?;
        if number <= self.last && is_too_high(&answer) {
            self.approach(number).await?;
            answer = self.ask(number).await?;
        }
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Reply(reply)) => {
                Ok(Outcome::Applied(Some(answer.slice_ref(reply))))
            }
            Some(SessionAnswer::NotKept) => Ok(Outcome::Applied(None)),
            Some(SessionAnswer::Closed) => Ok(Outcome::NotApplied),
            Some(SessionAnswer::TooHigh { .. }) => {
                Err(ProposeError::Invalid("this number was never used".into()))
            }
            Some(
                SessionAnswer::Forgotten
                | SessionAnswer::NoSession
                | SessionAnswer::Opened(_)
                | SessionAnswer::Ended,
            ) => Ok(Outcome::Unknown),
            None => Err(self.unresolved(number)),
        }
    }

    pub async fn close(&mut self) -> Result<(), ProposeError> {
        let (answer, _) = self.route.submit(Operation::CloseSession(self.id), false).await?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Ended) => {
                self.has_ended = true;
                Ok(())
            }
            _ => Err(ProposeError::Unknown(None)), // no correct node replies so
        }
    }

    /// Asks for an outcome, which closes the number. One that the log may refuse is not given up yet.
    async fn ask(&mut self, number: u64) -> Result<Bytes, ProposeError> {
        if number <= self.seen.saturating_add(WINDOW) {
            self.last = self.last.max(number);
        }
        let asked = Operation::Outcome { session: self.id, number: CommandNumber(number) };
        let answer = self.submit(asked, number).await?;
        self.last = self.last.max(self.seen);
        Ok(answer)
    }

    async fn submit(&mut self, operation: Operation, number: u64) -> Result<Bytes, ProposeError> {
        let (answer, _) = match self.route.submit(operation, false).await {
            Err(ProposeError::Unknown(_)) => return Err(self.unresolved(number)),
            submitted => submitted?,
        };
        self.seen = match SessionAnswer::read(&answer) {
            Some(SessionAnswer::TooHigh { highest }) => highest.0,
            _ => self.seen.max(number),
        };
        Ok(answer)
    }

    fn unresolved(&self, number: u64) -> ProposeError {
        ProposeError::Unresolved { session: self.id.0, number }
    }
}

fn is_too_high(answer: &[u8]) -> bool {
    matches!(SessionAnswer::read(answer), Some(SessionAnswer::TooHigh { .. }))
}
