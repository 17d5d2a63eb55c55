//! Fetches from the node the information that a batch's replies need in addition to its outcome.

use std::io;

use admin::server::audit::admin_request;
use messages::Operation;
use servers::group::api::{Batch, Outcome};
use store::arguments::Arguments;

use super::Connection;
use super::audit::Audit;
use crate::backend::Backend;
use crate::background::{memory_limit, user_sync};
use crate::commands::Kind;
use crate::fetch::admin_adapter::StoreNode;
use crate::fetch::{Fetch, Fetched, NotShared, backup};
use crate::handlers::parameters::ForTheLog;
use crate::handlers::raft_commands;

impl<B: Backend> Connection<B> {
    /// Composes the replies to a batch that has more than requests for the store.
    pub(super) async fn fetch_and_compose(&mut self, outcome: Option<&Outcome>) -> io::Result<()> {
        let fetched = self.fetch().await?;
        self.compose(outcome, &fetched);
        self.refresh_memory_and_login();
        Ok(())
    }

    /// Fetches what the batch's commands need. Fails if the client disconnects during a `WAIT`.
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
            let arguments = Vec::from_iter(arguments);
            let step = backend.take_over(&arguments);
            fetched.order =
                Some(admin_request(login.actor(), command.name, &arguments, step).await);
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
            && let Some(changes) = ForTheLog::of(server, arguments)
        {
            (fetched.new_limit, fetched.not_shared) = self.set_for_cluster(changes).await;
        }
        Ok(fetched)
    }

    /// Submits the cluster-wide part of a `CONFIG SET`. Returns the outcome, if anything was
    /// submitted, and the reason why the shared parameters were left out, if they were.
    async fn set_for_cluster(
        &self,
        mut changes: ForTheLog,
    ) -> (Option<Outcome>, Option<NotShared>) {
        let (server, backend) = (&*self.permit.server, &*self.backend);
        let not_shared = if changes.shared.is_empty() {
            None
        } else if server.settings.access.is_witness {
            Some(NotShared::Witness)
        } else {
            match memory_limit::confirmed(server, backend).await {
                Ok(gauge) => gauge.parameters.is_none().then_some(NotShared::LevelTooLow),
                Err(Outcome::NoLeader { .. } | Outcome::Refused(_)) if !changes.changes_store() => {
                    Some(NotShared::NoLeader)
                }
                Err(_) if !changes.changes_store() && !server.is_led() => Some(NotShared::NoLeader),
                Err(refusal) => return (Some(refusal), None),
            }
        };
        if not_shared.is_some() {
            changes.shared.clear();
        }
        let Some((commands, change)) = changes.begin(&self.client_session.login) else {
            return (None, not_shared);
        };
        let operations = commands.into_iter().map(|it| Operation::Command(it.into())).collect();
        let mut batch = Batch { arrived: (server.settings.clock)(), operations, stale: None };
        let audit = Audit::of_last_command(change, &mut batch);
        let mut outcome = backend.submit(batch).await;
        audit.finish(&mut outcome, server);
        if let Outcome::Done { .. } = outcome {
            memory_limit::current(server, backend).await; // so that it is in effect at this node
        }
        (Some(outcome), not_shared)
    }
}
