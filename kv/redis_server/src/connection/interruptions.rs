//! Handles the events that interrupt the collection of a batch: push messages for the client, a
//! request that waits for the ACL users, the needs of a proxy, and the end of the connection.

use std::io;
use std::rc::Rc;

use servers::group::api::{NodeRefusal, Outcome, Status};
use states::{Micros, Time};

use super::Connection;
use super::admission::UsersFetch;
use crate::backend::Backend;
use crate::background::{access_reports, user_sync};
use crate::replies::{OperationInfo, Replies};
use crate::server::access::{FetchPolicy, USERS_ARE_UNKNOWN_ERROR};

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
        if self.has_work_for_proxy() && self.requests.is_empty() && !self.requests.is_full() {
            Box::pin(self.attend_to_proxy()).await?;
            return Ok(Resume::Collect);
        }
        if let Some((policy, arrived)) = self.requests.take_parked() {
            if self.input.unparsed_bytes() > 0 {
                self.expect_change(Some(arrived)); // a subscription may follow the login
            }
            let users = match policy {
                Some(policy) => Box::pin(self.fetch_users(policy, arrived)).await?,
                None => UsersFetch::NotAttempted,
            };
            self.requests.on_request(arrived, users);
            return Ok(Resume::Collect);
        }
        let has_nothing = self.requests.is_empty() && self.requests.protocol_error.is_none();
        Ok(if has_nothing { Resume::Close } else { Resume::Execute })
    }

    /// Fetches the ACL users as the policy requires. Fails if the connection must be closed instead
    /// of getting an error reply.
    async fn fetch_users(&mut self, policy: FetchPolicy, arrived: Time) -> io::Result<UsersFetch> {
        let access_control = Rc::clone(&self.permit.server.access_control);
        let knows_secret = self.client_session.login.knows_secret();
        if !access_control.requires_fetch(policy, &self.backend.status(), knows_secret) {
            let is_fetched = policy == FetchPolicy::IfLeaderKnown
                && user_sync::fetch_if_leader_known(&access_control, &*self.backend, arrived).await
                && self.wait_for_access_policy(arrived).await.is_ok();
            return Ok(if is_fetched {
                UsersFetch::Succeeded
            } else {
                UsersFetch::Skipped(policy)
            });
        }
        if policy == FetchPolicy::ForRecovery && self.backend.status().leader.is_none() {
            return Ok(UsersFetch::Failed(USERS_ARE_UNKNOWN_ERROR.to_vec()));
        }
        let Err(outcome) =
            access_control.update_users(self.submit(access_control.users_query(arrived)).await?)
        else {
            let Err(why) = self.wait_for_access_policy(arrived).await else {
                return Ok(UsersFetch::Succeeded);
            };
            if self.requests.is_subscription_parked() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            let (word, mut error) = (self.permit.server.settings.unavailable.word(), Vec::new());
            store::reply::error(&mut error, &format!("{word} {why}; not applied, safe to repeat"));
            return Ok(UsersFetch::Failed(error));
        };
        // A node that withholds its data gets no answer from any leader. It must still admit the
        // commands that compare its data, as it would without one. But a witness has no users in its
        // log, so one that has not fetched them may be open only because it knows none.
        let is_uninformed = !self.permit.server.kind().holds_data()
            && access_control.has_never_fetched_users()
            && !access_control.mirror.has_users()
            && !access_control.is_locked();
        let is_withheld = matches!(outcome, Outcome::Refused(NodeRefusal::WrongData));
        if is_withheld && is_uninformed && policy == FetchPolicy::ForRecovery {
            return Ok(UsersFetch::Failed(USERS_ARE_UNKNOWN_ERROR.to_vec()));
        }
        if is_withheld
            && !is_uninformed
            && !access_control.requires_fetch(
                policy,
                &Status { leader: None, ..self.backend.status() },
                knows_secret,
            )
        {
            return Ok(UsersFetch::Skipped(policy));
        }
        if self.requests.is_subscription_parked() && hub::is_temporary_failure(&outcome) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut error = Vec::new();
        let mut replies = Replies::of(Some(&outcome), &self.permit.server);
        replies.next(OperationInfo { name: "acl", writes: false }, &mut error);
        Ok(UsersFetch::Failed(error))
    }

    /// Waits until this node knows whom its cluster admits. The error says why it does not.
    async fn wait_for_access_policy(&self, arrived: Time) -> Result<(), String> {
        let server = &self.permit.server;
        let deadline = arrived + Micros::from(server.settings.client_timeout);
        while !self.client_session.login.knows_secret() {
            let status = self.backend.status();
            if access_reports::settle(server, &status) {
                break;
            }
            server.access_conflict(&status).map_or(Ok(()), Err)?;
            if (server.settings.clock)() >= deadline || server.stopping.get() {
                return Err(
                    "the log lacks the access settings of this node or another voter".to_owned()
                );
            }
            tokio::time::sleep(access_reports::UNSETTLED_INTERVAL).await;
        }
        Ok(())
    }
}
