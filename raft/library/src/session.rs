//! Client sessions, which deduplicate commands so that each is applied at most once, and let a
//! client look up a command's outcome later.
//!
//! Open a [`TypedSession`] with [`Handle::session`](crate::Handle::session).

// Two commands must never have the same number if the first one may be in a log.

use bytes::Bytes;
use messages::{CommandNumber, Level, LogPosition, Operation, SessionId};
use servers::group::apply::sessions::{SessionAnswer, WINDOW};
use servers::node::mailbox::Mailbox;

pub use crate::handle::TypedSession;
use crate::node::{Applied, ProposeError};
use crate::route::Route;

/// Maximum distance by which a resumed session may be ahead of the log.
const MAX_GAP: u64 = 1024 * WINDOW;

/// A client session for exactly-once commands, created by [`Node::session`](crate::Node::session).
/// It numbers its commands, so that the cluster can detect duplicates.
///
/// A session handles one command at a time; open several to propose concurrently. It expires after
/// an hour without use. If the cluster has more than 10,000 sessions, the least recently used one
/// is evicted.
///
/// ```no_run
/// # extern crate library as raft;
/// use raft::{Applied, Node, Outcome, ProposeError};
///
/// async fn pay(node: &Node) -> Result<(), ProposeError> {
///     let mut session = node.session().await?;
///     match session.propose("pay 5").await {
///         Ok(Applied { reply, .. }) => println!("{reply:?}"),
///         Err(ProposeError::Unresolved { number, .. }) => match session.outcome(number).await? {
///             Outcome::Applied(reply) => println!("{reply:?}"),
///             Outcome::NotApplied => println!("not paid, and never will be"),
///             Outcome::Unknown => println!("perhaps paid, perhaps not"),
///         },
///         Err(error) => return Err(error),
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct Session {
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
pub enum Outcome {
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

    /// Returns the session's id, which can be passed to
    /// [`Node::resume_session`](crate::Node::resume_session) on any node.
    pub fn id(&self) -> u64 {
        self.id.0
    }

    /// Returns the sequence number of the last command proposed in this session. Numbers start at
    /// 1.
    pub fn last_number(&self) -> u64 {
        self.last
    }

    /// Proposes a command and waits until it is applied. Until it gets a reply or the request times
    /// out, the node resends the command to each new leader. The command is still applied at most
    /// once.
    ///
    /// The future may be dropped. If [`last_number`](Session::last_number) has increased by then,
    /// it is the command's sequence number, and [`outcome`](Session::outcome) tells whether the
    /// command was applied. If it has not increased, the command was not applied.
    ///
    /// # Errors
    /// See [`ProposeError`]. After [`ProposeError::Unresolved`], call [`outcome`](Session::outcome)
    /// to find out whether the command was applied.
    pub async fn propose(&mut self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let (number, command) = (self.last.saturating_add(1), command.into());
        let operation =
            Operation::Session { session: self.id, number: CommandNumber(number), command };
        let (answer, position) = loop {
            self.approach(number).await?;
            self.last = number;
            let submitted = self.submit(operation.clone(), number).await;
            let is_in_no_log = match &submitted {
                Ok((answer, _)) => is_too_high(answer),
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
            Some(SessionAnswer::Reply(reply)) => {
                Ok(Applied { reply: answer.slice_ref(reply), position })
            }
            Some(SessionAnswer::NotKept) => Err(ProposeError::AnswerNotKept),
            Some(SessionAnswer::Closed) => {
                Err(ProposeError::NotApplied("its outcome was queried before it arrived".into()))
            }
            Some(SessionAnswer::NoSession) if self.is_first_copy().await => {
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
    async fn is_first_copy(&mut self) -> bool {
        let has_ended = std::mem::replace(&mut self.has_ended, true);
        // Below that level, two leaders may each log a copy.
        let logs_once = |node: Mailbox| node.published().status().level >= Level::NINTH;
        has_ended || (!self.is_resumed && self.route.node().await.is_some_and(logs_once))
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
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to retry after any error. Returns [`ProposeError::Invalid`]
    /// if `number` is far above the sequence numbers used so far.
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

    /// Closes the session, so that the cluster can free its state. The outcomes of its commands can
    /// no longer be looked up afterwards. A session that is only dropped expires after an hour.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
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
        let (answer, _) = self.submit(asked, number).await?;
        self.last = self.last.max(self.seen);
        Ok(answer)
    }

    async fn submit(
        &mut self,
        operation: Operation,
        number: u64,
    ) -> Result<(Bytes, Option<LogPosition>), ProposeError> {
        let (answer, position) = match self.route.submit(operation, false).await {
            Err(ProposeError::Unknown(_)) => return Err(self.unresolved(number)),
            submitted => submitted?,
        };
        self.seen = match SessionAnswer::read(&answer) {
            Some(SessionAnswer::TooHigh { highest }) => highest.0,
            _ => self.seen.max(number),
        };
        Ok((answer, position))
    }

    fn unresolved(&self, number: u64) -> ProposeError {
        ProposeError::Unresolved { session: self.id.0, number }
    }
}

fn is_too_high(answer: &[u8]) -> bool {
    matches!(SessionAnswer::read(answer), Some(SessionAnswer::TooHigh { .. }))
}
