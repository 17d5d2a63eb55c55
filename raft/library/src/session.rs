//! Client sessions, which deduplicate commands so that each is applied at most once, and let a
//! client look up a command's outcome later.
//!
//! Open a [`TypedSession`] with [`Handle::session`](crate::Handle::session).

// Invariant: a sequence number is never reused if its command may be in any node's log.

use bytes::Bytes;
use messages::{CommandNumber, Operation, SessionId};
use servers::group::apply::sessions::{SessionAnswer, WINDOW};

use crate::ProposeError;
pub use crate::handle::TypedSession;
use crate::route::Route;

/// Maximum amount by which a resumed session's sequence number may exceed the highest one in the
/// log.
const MAX_GAP: u64 = 1024 * WINDOW;

/// A session on raw bytes, which [`TypedSession`] and the batteries build on.
#[derive(Debug)]
pub(crate) struct Session {
    route: Route,
    id: SessionId,
    last: u64,
    /// The highest sequence number that the log has seen, or is assumed to have seen. The cluster
    /// refuses numbers more than [`WINDOW`] above it.
    highest_seen: u64,
    /// Whether the session was resumed. Its numbers may then have been used before, as when a
    /// command is retried at another node.
    is_resumed: bool,
    has_ended: bool,
}

/// Whether a command proposed in a session was applied. Returned by [`Session::outcome`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SessionOutcome {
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
            Some(SessionAnswer::Opened(id)) => Ok(Session {
                route,
                id,
                last: 0,
                highest_seen: 0,
                is_resumed: false,
                has_ended: false,
            }),
            _ => Err(ProposeError::Unknown(None)), // no correct node sends this reply
        }
    }

    /// Resumes a session that was opened before.
    pub(crate) fn resume(route: Route, id: u64, last: u64) -> Session {
        Session {
            route,
            id: SessionId(id),
            last,
            highest_seen: last,
            is_resumed: true,
            has_ended: false,
        }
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
            self.advance_window_to(number).await?;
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
            Some(SessionAnswer::NoSession) if self.mark_ended_and_check_unapplied() => {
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

    /// Records that the session has ended. Returns whether the command that discovered this cannot
    /// have been applied earlier.
    fn mark_ended_and_check_unapplied(&mut self) -> bool {
        std::mem::replace(&mut self.has_ended, true) || !self.is_resumed
    }

    /// Closes the sequence numbers of dropped or lost commands, until `number` is within the window
    /// that the cluster accepts. Those numbers cannot be reused, since their commands may still be
    /// in flight.
    async fn advance_window_to(&mut self, number: u64) -> Result<(), ProposeError> {
        if number.saturating_sub(self.highest_seen) > MAX_GAP {
            let why =
                format!("the session was resumed far above its last number, {}", self.highest_seen);
            return Err(ProposeError::Invalid(why));
        }
        while number > self.highest_seen.saturating_add(WINDOW) {
            match self.request_outcome(self.highest_seen + WINDOW).await {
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
    pub async fn outcome(&mut self, number: u64) -> Result<SessionOutcome, ProposeError> {
        let mut answer = self.request_outcome(number).await?;
        if number <= self.last && is_too_high(&answer) {
            self.advance_window_to(number).await?;
            answer = self.request_outcome(number).await?;
        }
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Reply(reply)) => {
                Ok(SessionOutcome::Applied(Some(answer.slice_ref(reply))))
            }
            Some(SessionAnswer::NotKept) => Ok(SessionOutcome::Applied(None)),
            Some(SessionAnswer::Closed) => Ok(SessionOutcome::NotApplied),
            Some(SessionAnswer::TooHigh { .. }) => {
                Err(ProposeError::Invalid("this number was never used".into()))
            }
            Some(
                SessionAnswer::Forgotten
                | SessionAnswer::NoSession
                | SessionAnswer::Opened(_)
                | SessionAnswer::Ended,
            ) => Ok(SessionOutcome::Unknown),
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
            _ => Err(ProposeError::Unknown(None)), // no correct node sends this reply
        }
    }

    /// Asks for the outcome of `number`, after which no command with that number can be applied. A
    /// number beyond the window may be refused, so it is not marked as used in advance.
    async fn request_outcome(&mut self, number: u64) -> Result<Bytes, ProposeError> {
        if number <= self.highest_seen.saturating_add(WINDOW) {
            self.last = self.last.max(number);
        }
        let asked = Operation::Outcome { session: self.id, number: CommandNumber(number) };
        let answer = self.submit(asked, number).await?;
        self.last = self.last.max(self.highest_seen);
        Ok(answer)
    }

    async fn submit(&mut self, operation: Operation, number: u64) -> Result<Bytes, ProposeError> {
        let (answer, _) = match self.route.submit(operation, false).await {
            Err(ProposeError::Unknown(_)) => return Err(self.unresolved(number)),
            submitted => submitted?,
        };
        self.highest_seen = match SessionAnswer::read(&answer) {
            Some(SessionAnswer::TooHigh { highest }) => highest.0,
            _ => self.highest_seen.max(number),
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
