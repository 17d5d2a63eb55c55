//! Passes a batch's administrative commands to their dispatcher in `host/admin`, and tells it what
//! only this server knows. Must never interpret a command.

use std::future::poll_fn;
use std::iter;
use std::pin::pin;

use admin::server::audit::Actor;
use admin::server::backup::Backup;
use admin::server::commands::View;
use admin::{Caller, Forwarding, Frontend, NotCaughtUp, Present, Reply};
use config::limits::Files;
use servers::group::api::{NodeRefusal, Outcome};
use states::Micros;
use store::arguments::{self, Arguments};
use store::reply;

use super::Connection;
use crate::backend::Backend;
use crate::background::user_sync;
use crate::commands::{Command, Kind};
use crate::execute;
use crate::fetch::catch_up::{CatchUpError, catch_up};
use crate::fetch::{AdminReply, Fetched};
use crate::replies::{OperationInfo, Replies};
use crate::route_target::{RouteTarget, classify};

impl<B: Backend> Connection<B> {
    /// Executes the batch's administrative commands, those in transactions too. Equal requests share
    /// one reply, so that a pipeline of them takes one snapshot, not one for each.
    pub(super) async fn execute_admin_commands(&self, fetched: &mut Fetched) {
        fetched.backup.clone_from(&self.client_session.backup);
        let mut transactions = self.requests.transactions_in_batch();
        let requests = self.requests.iter_batch().flat_map(|request| {
            let executed = matches!(request.0, RouteTarget::Exec).then(|| transactions.next());
            let queued = executed.flatten().into_iter().flat_map(|it| it.queued());
            iter::once((request, false)).chain(queued.map(|request| (request, true)))
        });
        let (mut bytes, most) = (0, execute::max_reply_bytes(&self.permit.server));
        for ((target, request), is_queued) in requests {
            let RouteTarget::Server(command @ Command { kind: Kind::Admin(..), .. }) = target
            else {
                continue;
            };
            let words = Arguments::decode_unchecked(request);
            let key =
                (command.name, Vec::from_iter(command.arguments(words.clone()).map(Vec::from)));
            if fetched.admin_replies.contains_key(&key)
                || (bytes > most && command.may_be_skipped())
            {
                continue;
            }
            let mut answer = AdminReply::default();
            if is_queued && command.is_refused_inside_multi(&key.1) {
                reply::error(&mut answer.encoded, "ERR not allowed inside MULTI");
            } else {
                let (reply, busy) = self.administer(words, &mut fetched.backup).await;
                reply.encode(&mut answer.encoded);
                answer.busy = busy;
            }
            bytes += answer.encoded.len();
            fetched.admin_replies.insert(key, answer);
        }
    }

    /// Returns the reply to a command, and the time that it took without its waits.
    async fn administer(
        &self,
        words: Arguments<'_>,
        backup: &mut Option<Backup>,
    ) -> (Reply, Micros) {
        let (words, clock, mut busy) =
            (Vec::from_iter(words), self.permit.server.settings.clock, Micros(0));
        let mut reply = pin!(self.backend.administer(self, &words, backup));
        let timed = poll_fn(|context| {
            let (begun, polled) = (clock(), reply.as_mut().poll(context));
            busy.0 += (clock() - begun).0;
            polled
        });
        (timed.await, busy)
    }
}

impl<B: Backend> Frontend for Connection<B> {
    fn view(&self) -> View {
        self.permit.server.view(self.backend.status())
    }

    fn present(&self, files: Option<Files>, segment: u64) -> Present {
        self.permit.server.present(self.backend.status(), files, segment)
    }

    async fn catch_up(&self) -> Result<(), NotCaughtUp> {
        let server = &self.permit.server;
        match catch_up(&*self.backend, server).await {
            Ok(()) => Ok(()),
            Err(CatchUpError::Behind) => {
                let text = "TRYAGAIN no backup: this node is behind the leader; ask another";
                Err(NotCaughtUp { error: Reply::Error(text.into()), is_witness: false })
            }
            Err(CatchUpError::IndexUnknown(outcome)) => {
                let (info, mut error) =
                    (OperationInfo { name: "raft.backup", writes: false }, Vec::new());
                Replies::of(Some(&outcome), server).next(info, &mut error);
                let is_witness = outcome == Outcome::Refused(NodeRefusal::Witness);
                Err(NotCaughtUp { error: decode_error(&error), is_witness })
            }
        }
    }

    fn export_users(&self) -> Option<Vec<u8>> {
        Some(self.permit.server.access_control.mirror.export().unwrap_or_default())
    }

    fn actor(&self) -> Actor {
        self.client_session.login.actor()
    }

    fn caller(&self) -> Caller {
        self.client_session.login.caller()
    }

    /// Checks the client's permissions again, against the leader's current users.
    async fn check_forwarding(&self, words: &[Vec<u8>]) -> Forwarding {
        let (server, login) = (&self.permit.server, &self.client_session.login);
        let (access_control, now) = (&server.access_control, (server.settings.clock)());
        if login.caller() == Caller::KnowsSecret {
            return Forwarding::Allowed;
        }
        if !user_sync::fetch_if_leader_known(access_control, &*self.backend, now).await {
            return Forwarding::NoLeader;
        }
        let request = arguments::encode(words.iter().map(Vec::as_slice));
        let Err(refusal) = login.check(|| classify(&request).required_claims(&request)) else {
            return Forwarding::Allowed;
        };
        let mut error = Vec::new();
        login.record_denial(refusal, false, now);
        access_control.put_refusal(refusal, &mut error);
        Forwarding::Denied(decode_error(&error))
    }
}

/// Turns an error that this server has encoded into a reply.
fn decode_error(encoded: &[u8]) -> Reply {
    let line = String::from_utf8_lossy(encoded);
    Reply::Error(line.trim_start_matches('-').trim_end_matches("\r\n").to_owned())
}
