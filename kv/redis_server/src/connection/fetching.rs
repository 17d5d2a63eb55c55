//! Gets from the node what the replies to a batch need besides its outcome.

use std::io;

use servers::group::api::Outcome;
use store::arguments::Arguments;

use super::Connection;
use crate::backend::Backend;
use crate::background::{memory_limit, user_sync};
use crate::commands::Kind;
use crate::fetch::admin_adapter::StoreNode;
use crate::fetch::{Fetch, Fetched, backup};
use crate::handlers::{parameters, raft_commands};

impl<B: Backend> Connection<B> {
    /// Composes the replies to a batch that has more than requests for the store.
    pub(super) async fn fetch_and_compose(&mut self, outcome: Option<&Outcome>) -> io::Result<()> {
        let fetched = self.fetch().await?;
        self.compose(outcome, &fetched);
        self.refresh_memory_and_login();
        Ok(())
    }

    /// Fails if the client goes while it waits.
    async fn fetch(&mut self) -> io::Result<Fetched> {
        let needs = self.requests.needs();
        let holders = match needs.contains(&Fetch::Holders) {
            true => Some(self.await_holders().await?),
            false => None,
        };
        let (server, backend) = (&self.permit.server, &*self.backend);
        if self.requests.changes_users() {
            // The leader may have replied before this node has applied the change.
            user_sync::ask_if_led(&server.guard, backend, (server.settings.clock)()).await;
        }
        let backup = self.client_session.backup.as_ref();
        let mut fetched =
            Fetched { holders, ..Fetched::new(&needs, backend, server, backup).await };
        let (node, login) = (StoreNode { server, backend }, &self.client_session.login);
        if needs.contains(&Fetch::Level) {
            fetched.level = Some(node.execute_at_leader("raft.upgrade", [], login).await);
        }
        if needs.contains(&Fetch::Verified) {
            fetched.verified = Some(node.execute_at_leader("raft.verify", [], login).await);
        }
        let Some((command, request)) = self.requests.last_own() else { return Ok(fetched) };
        let arguments = command.arguments(Arguments::again(request));
        if command.is_admin_request() {
            fetched.order = Some(node.execute_at_leader(command.name, arguments, login).await);
        } else if command.name == "raft.status" && raft_commands::names_leader(arguments.clone()) {
            fetched.order = Some(backend.leader_status(login.caller()).await);
        } else if let Kind::Fetch(Fetch::Takeover) = command.kind {
            fetched.order = Some(backend.take_over(&Vec::from_iter(arguments)).await);
        } else if let Kind::Fetch(Fetch::Backup) = command.kind {
            fetched.backup = Some(backup::begin(arguments, backend, server).await);
        } else if let Kind::Fetch(Fetch::StaleBackup) = command.kind {
            fetched.backup = Some(backup::begin_stale(backend).await);
        } else if let Kind::Fetch(Fetch::Digests) = command.kind {
            fetched.order = Some(backup::read_digests(arguments, backend).await);
        } else if let Kind::Fetch(Fetch::Archive) = command.kind {
            fetched.order = Some(match command.name {
                "raft.backup|log" => backup::read_log(arguments, backend, server).await,
                _ => backend.note_archive(arguments.last()).await,
            });
        } else if let Kind::Fetch(Fetch::NewLimit) = command.kind
            && let Some(commands) = parameters::for_the_log(server, arguments)
        {
            fetched.new_limit = Some(memory_limit::set(commands, server, backend).await);
            if let Some(Outcome::Done { position: None, .. }) = fetched.new_limit {
                memory_limit::current(server, backend).await; // so that this node has applied it, too
            }
        }
        Ok(fetched)
    }
}
