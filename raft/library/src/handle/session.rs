//! Sessions with typed commands.

use servers::group::requests::pending::Placement;

use crate::{Application, Handle, Outcome, ProposeError, Session};

/// A [`Session`] with the commands and replies of an application.
#[derive(Debug)]
pub struct TypedSession<A> {
    handle: Handle<A>,
    session: Session,
}

impl<A: Application> Handle<A> {
    /// Opens a session, in which the outcome of every command can be found out.
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn session(&self) -> Result<TypedSession<A>, ProposeError> {
        let session = Session::open(self.route(Placement::Anywhere)).await?;
        Ok(TypedSession { handle: self.clone(), session })
    }

    /// See [`Node::resume_session`](crate::Node::resume_session).
    pub fn resume_session(&self, id: u64, last: u64) -> TypedSession<A> {
        let session = Session::resume(self.route(Placement::Anywhere), id, last);
        TypedSession { handle: self.clone(), session }
    }
}

impl<A: Application> TypedSession<A> {
    /// See [`Session::id`].
    pub fn id(&self) -> u64 {
        self.session.id()
    }

    /// See [`Session::last_number`].
    pub fn last_number(&self) -> u64 {
        self.session.last_number()
    }

    /// Applies a command once, and returns the reply.
    ///
    /// # Errors
    /// See [`ProposeError`]. After [`ProposeError::Unresolved`], ask for the
    /// [`outcome`](Self::outcome). See [`Session::propose`] for a future that is dropped.
    pub async fn propose(&mut self, command: A::Command) -> Result<A::Reply, ProposeError> {
        let command = self.handle.admit(command).await?;
        // A resumed session may get a reply that an earlier version has remembered.
        Handle::<A>::foreign_reply(&self.session.propose(command).await?.reply)
    }

    /// Returns the reply to the command with this number, or `None` if it was not applied and never
    /// will be.
    ///
    /// # Errors
    /// [`ProposeError::AnswerNotKept`] if the reply was longer than 4 KiB, and
    /// [`ProposeError::Unknown`] if the session has ended or 64 commands have followed. Errors of the
    /// cluster are about this question, not about the command: ask again.
    pub async fn outcome(&mut self, number: u64) -> Result<Option<A::Reply>, ProposeError> {
        match self.session.outcome(number).await? {
            Outcome::Applied(Some(reply)) => Handle::<A>::foreign_reply(&reply).map(Some),
            Outcome::Applied(None) => Err(ProposeError::AnswerNotKept),
            Outcome::NotApplied => Ok(None),
            Outcome::Unknown => Err(ProposeError::Unknown(None)),
        }
    }

    /// See [`Session::close`].
    ///
    /// # Errors
    /// See [`ProposeError`]; it is safe to try again after any of them.
    pub async fn close(&mut self) -> Result<(), ProposeError> {
        self.session.close().await
    }
}
