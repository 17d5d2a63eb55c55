//! Sessions: commands that take effect once, and whose outcome can be queried later. Two commands
//! must never have the same number if the first one may be in a log.

use bytes::Bytes;
use messages::{CommandNumber, LogPosition, Operation, SessionId};
use servers::group::apply::sessions::SessionAnswer;

use crate::node::{Applied, ProposeError};
use crate::route::Route;

/// An open session, created by [`Node::session`](crate::Node::session). It takes one command at a
/// time; open several sessions to propose concurrently. A session ends after an hour without use.
/// If the cluster has more than 10,000 sessions, the one that was unused for the longest time ends.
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
}

/// Outcome of a session's command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command was applied once, with this reply; `None` if the reply was longer than 4 KiB.
    Applied(Option<Bytes>),
    /// The command was not applied and never will be.
    NotApplied,
    /// The command may have been applied, but will not be from now on: the session has ended, or 64
    /// or more commands followed.
    Unknown,
}

impl Session {
    /// Opens a session.
    pub(crate) async fn open(route: Route) -> Result<Session, ProposeError> {
        let (answer, _) = route.submit(Operation::OpenSession, false).await?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Opened(id)) => Ok(Session { route, id, last: 0 }),
            _ => Err(ProposeError::Unknown(None)), // no correct node replies so
        }
    }

    /// Resumes a session that was opened before.
    pub(crate) fn resume(route: Route, id: u64, last: u64) -> Session {
        Session { route, id: SessionId(id), last }
    }

    /// The session's id, for [`Node::resume_session`](crate::Node::resume_session) on any node.
    pub fn id(&self) -> u64 {
        self.id.0
    }

    /// The number of the last command proposed in this session; the first one has number one.
    pub fn last_number(&self) -> u64 {
        self.last
    }

    /// Proposes a command and waits until it is applied, once. While there is no answer, the node
    /// hands the command to one leader after the other, until its timeout.
    ///
    /// # Errors
    /// See [`ProposeError`], above all [`ProposeError::Unresolved`]: then ask for the
    /// [`outcome`](Session::outcome).
    pub async fn propose(&mut self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let number = self.last.saturating_add(1);
        let operation = Operation::Session {
            session: self.id,
            number: CommandNumber(number),
            command: command.into(),
        };
        self.last = number;
        let submitted = self.submit(operation, number).await;
        if let Err(ProposeError::NotApplied(_) | ProposeError::Refused(_)) = submitted {
            // The command is in no log. Its number is used again, since numbers far above those
            // that the log has seen are refused.
            self.last = number - 1;
        }
        let (answer, position) = submitted?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Reply(reply)) => {
                Ok(Applied { reply: answer.slice_ref(reply), position })
            }
            Some(SessionAnswer::NotKept) => Err(ProposeError::AnswerNotKept),
            Some(SessionAnswer::Closed) => {
                Err(ProposeError::NotApplied("its outcome was queried before it arrived".into()))
            }
            Some(SessionAnswer::TooHigh { .. }) => {
                Err(ProposeError::NotApplied("its number is too far above the last one".into()))
            }
            Some(
                SessionAnswer::Forgotten
                | SessionAnswer::NoSession
                | SessionAnswer::Opened(_)
                | SessionAnswer::Ended,
            )
            | None => Err(self.unresolved(number)),
        }
    }

    /// Returns the outcome of the command with this number. If the command was not applied yet, it
    /// never will be.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to ask again after any of them.
    pub async fn outcome(&mut self, number: u64) -> Result<Outcome, ProposeError> {
        self.last = self.last.max(number);
        let asked = Operation::Outcome { session: self.id, number: CommandNumber(number) };
        let (answer, _) = self.submit(asked, number).await?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Reply(reply)) => {
                Ok(Outcome::Applied(Some(answer.slice_ref(reply))))
            }
            Some(SessionAnswer::NotKept) => Ok(Outcome::Applied(None)),
            Some(SessionAnswer::Closed) => Ok(Outcome::NotApplied),
            Some(SessionAnswer::TooHigh { .. }) => {
                Err(ProposeError::NotApplied("this number was never used".into()))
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

    /// Ends the session, so that the cluster can forget it; a session that is merely dropped ends
    /// after an hour. Afterwards, the outcomes of its commands are unknown.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn close(&mut self) -> Result<(), ProposeError> {
        let (answer, _) = self.route.submit(Operation::CloseSession(self.id), false).await?;
        match SessionAnswer::read(&answer) {
            Some(SessionAnswer::Ended) => Ok(()),
            _ => Err(ProposeError::Unknown(None)), // no correct node replies so
        }
    }

    async fn submit(
        &self,
        operation: Operation,
        number: u64,
    ) -> Result<(Bytes, Option<LogPosition>), ProposeError> {
        self.route.submit(operation, false).await.map_err(|error| match error {
            ProposeError::Unknown(_) => self.unresolved(number),
            other => other,
        })
    }

    fn unresolved(&self, number: u64) -> ProposeError {
        ProposeError::Unresolved { session: self.id.0, number }
    }
}
