//! Sessions with typed commands.

use servers::group::requests::pending::Placement;

use crate::application::commands;
use crate::session::{Session, SessionOutcome};
use crate::{Application, Handle, ProposeError};

/// A client session for exactly-once commands, created by [`Handle::session`]. It numbers its
/// commands, so that the cluster can detect duplicates.
///
/// A session handles one command at a time; open several to propose concurrently. It expires after
/// an hour without use. If the cluster has more than 10,000 sessions, the least recently used one
/// is evicted.
///
/// ```no_run
/// # extern crate library as raft;
/// use raft::{Handle, ProposeError, Untyped};
///
/// async fn pay(node: &Handle<Untyped>) -> Result<(), ProposeError> {
///     let mut session = node.session().await?;
///     let reply = match session.propose("pay 5".into()).await {
///         Err(ProposeError::Unresolved { number, .. }) => session.outcome(number).await?,
///         result => Some(result?),
///     };
///     match reply {
///         Some(reply) => println!("paid: {reply:?}"),
///         None => println!("not paid, and never will be"),
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug)]
pub struct TypedSession<A> {
    handle: Handle<A>,
    session: Session,
}

impl<A: Application> Handle<A> {
    /// Opens a client session. Its commands are applied at most once, and after a timeout you can
    /// ask whether a command was applied.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn session(&self) -> Result<TypedSession<A>, ProposeError> {
        let session = Session::open(self.route(Placement::Anywhere)).await?;
        Ok(TypedSession { handle: self.clone(), session })
    }

    /// Resumes the session `id`, which may have been opened through any node. `last` must be the
    /// highest sequence number used in the session so far. A command that reuses a sequence number
    /// is treated as a duplicate, and gets the reply to the original command.
    pub fn resume_session(&self, id: u64, last: u64) -> TypedSession<A> {
        let session = Session::resume(self.route(Placement::Anywhere), id, last);
        TypedSession { handle: self.clone(), session }
    }
}

impl<A: Application> TypedSession<A> {
    /// Returns the session's id, which can be passed to [`Handle::resume_session`] on any node.
    pub fn id(&self) -> u64 {
        self.session.id()
    }

    /// Returns the sequence number of the last command proposed in this session. Numbers start at
    /// 1.
    pub fn last_number(&self) -> u64 {
        self.session.last_number()
    }

    /// Proposes a command, waits until it is applied, and returns the reply. The command is applied
    /// at most once, even if it has to be resent to a new leader.
    ///
    /// The future may be dropped. If [`last_number`](Self::last_number) has increased by then, it
    /// is the command's sequence number, and [`outcome`](Self::outcome) tells whether the command
    /// was applied. If it has not increased, the command was not applied.
    ///
    /// # Errors
    /// See [`ProposeError`]. After [`ProposeError::Unresolved`], call [`outcome`](Self::outcome) to
    /// find out whether the command was applied.
    pub async fn propose(&mut self, command: A::Command) -> Result<A::Reply, ProposeError> {
        let command = self.handle.check_and_encode(command).await?;
        // A resumed session may get a reply that an earlier version has remembered.
        Handle::<A>::decode_reply(&self.session.propose(command).await?)
    }

    /// Looks up the outcome of the command with the sequence number `number`. Returns its reply if
    /// it was applied, or `None` if it was not applied and never will be.
    ///
    /// # Errors
    /// Returns [`ProposeError::AnswerNotKept`] if the command was applied but its reply was larger
    /// than 4 KiB, and [`ProposeError::Unknown`] if the session has ended or 64 or more commands
    /// have followed. Errors from an unavailable cluster mean that this lookup failed, and say
    /// nothing about the command: retry the lookup. Returns [`ProposeError::Invalid`] if `number` is
    /// far above the sequence numbers used so far.
    pub async fn outcome(&mut self, number: u64) -> Result<Option<A::Reply>, ProposeError> {
        match self.session.outcome(number).await? {
            SessionOutcome::Applied(Some(reply)) if commands::refusal::<A>(&reply).is_some() => {
                Ok(None)
            }
            SessionOutcome::Applied(Some(reply)) => Handle::<A>::decode_reply(&reply).map(Some),
            SessionOutcome::Applied(None) => Err(ProposeError::AnswerNotKept),
            SessionOutcome::NotApplied => Ok(None),
            SessionOutcome::Unknown => Err(ProposeError::Unknown(None)),
        }
    }

    /// Closes the session, so that the cluster can free its state. The outcomes of its commands can
    /// no longer be looked up afterwards. A session that is only dropped expires after an hour.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn close(&mut self) -> Result<(), ProposeError> {
        self.session.close().await
    }
}
