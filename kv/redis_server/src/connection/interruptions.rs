//! Handles the events that interrupt the collection of a batch: push messages for the client, a
//! request that waits for the ACL users, and the end of the connection.

use std::io;
use std::rc::Rc;

use servers::group::api::{NodeRefusal, Outcome, Status};
use states::Time;

use super::Connection;
use super::admission::Told;
use crate::backend::Backend;
use crate::background::user_sync;
use crate::replies::{Asked, Replies};
use crate::server::access::Ask;

/// How a connection continues after an interruption.
pub enum Resume {
    /// Collect more requests.
    Collect,
    /// Execute the collected batch.
    Execute,
    /// Close the connection, because the client has disconnected or the server is stopping.
    Close,
}

impl<B: Backend> Connection<B> {
    /// Returns whether there is a batch, and nothing to do before it.
    #[inline]
    pub(super) fn is_batch_next(&self) -> bool {
        self.client_session.client.inbox.bytes() == 0 && !self.requests.is_empty()
    }

    pub(super) async fn handle_interruption(&mut self) -> io::Result<Resume> {
        if self.client_session.client.inbox.bytes() > 0 {
            Box::pin(self.send_messages()).await?;
            if self.requests.is_empty() && !self.requests.is_full() && !self.input.is_closed() {
                return Ok(Resume::Collect);
            }
        }
        if let Some((ask, arrived)) = self.requests.take_parked() {
            if self.input.unparsed_bytes() > 0 {
                self.expect_change(Some(arrived)); // a subscription may follow the login
            }
            let told = match ask {
                Some(ask) => Box::pin(self.ask_for_users(ask, arrived)).await?,
                None => Told::NotAsked,
            };
            self.requests.on_request(arrived, told);
            return Ok(Resume::Collect);
        }
        let has_nothing = self.requests.is_empty() && self.requests.broken.is_none();
        Ok(if has_nothing { Resume::Close } else { Resume::Execute })
    }

    /// Fetches the ACL users as the policy requires. Fails if the connection must be closed instead
    /// of getting an error reply.
    async fn ask_for_users(&mut self, ask: Ask, arrived: Time) -> io::Result<Told> {
        let guard = Rc::clone(&self.permit.server.guard);
        if !guard.needs_answer(ask, &self.backend.status()) {
            let is_told =
                ask == Ask::IfLed && user_sync::ask_if_led(&guard, &*self.backend, arrived).await;
            return Ok(if is_told { Told::Users } else { Told::Nothing(ask) });
        }
        let Err(outcome) = guard.learn(self.submit(guard.question(arrived)).await?) else {
            return Ok(Told::Users);
        };
        // A node that withholds its data gets no answer from any leader. It must still admit the
        // commands that compare its data, as it would without one.
        if matches!(outcome, Outcome::Refused(NodeRefusal::WrongData))
            && !guard.needs_answer(ask, &Status { leader: None, ..self.backend.status() })
        {
            return Ok(Told::Nothing(ask));
        }
        if self.requests.is_subscription_parked() && hub::is_temporary(&outcome) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut error = Vec::new();
        let mut replies = Replies::of(Some(&outcome), &self.permit.server);
        replies.next(Asked { name: "acl", writes: false }, &mut error);
        Ok(Told::Failure(error))
    }
}
