//! Fetches from the node the information that a batch's replies need in addition to its outcome.

use std::io;

use messages::Operation;
use servers::group::api::{Batch, NodeRefusal, Outcome};
use store::arguments::Arguments;

use super::Connection;
use super::audit::Audit;
use crate::backend::Backend;
use crate::background::{memory_limit, user_sync};
use crate::commands::Kind;
use crate::fetch::{Fetch, Fetched, LocalOnlyReason};
use crate::handlers::parameters::ClusterChanges;

impl<B: Backend> Connection<B> {
    /// Composes the replies to a batch that has more than requests for the store.
    pub(super) async fn fetch_and_compose(&mut self, outcome: Option<&Outcome>) -> io::Result<()> {
        let fetched = self.fetch().await?;
        self.compose_replies(outcome, &fetched);
        self.refresh_memory_and_login();
        Ok(())
    }

    /// Fetches what the batch's commands need. Fails if the client disconnects during a `WAIT`.
    async fn fetch(&mut self) -> io::Result<Fetched> {
        let needs = self.requests.required_fetches();
        let durable_copy_count = match needs.contains(&Fetch::ReplicationCount) {
            true => Some(self.wait_for_replication().await?),
            false => None,
        };
        let (server, backend) = (&self.permit.server, &*self.backend);
        if self.requests.changes_users() {
            // The leader may have replied before this node has applied the change.
            user_sync::fetch_if_leader_known(
                &server.access_control,
                backend,
                (server.settings.clock)(),
            )
            .await;
        }
        let mut fetched =
            Fetched { durable_copy_count, ..Fetched::new(&needs, backend, server).await };
        if needs.contains(&Fetch::AdminReplies) {
            self.execute_admin_commands(&mut fetched).await;
        }
        if let Some((command, request)) = self.requests.last_server_command()
            && let Kind::Fetch(Fetch::ClusterConfigChange) = command.kind
            && let arguments = command.arguments(Arguments::decode_unchecked(request))
            && let Some(changes) = ClusterChanges::of(server, arguments)
        {
            (fetched.config_outcome, fetched.local_only_reason) =
                self.set_for_cluster(changes).await;
        }
        Ok(fetched)
    }

    /// Submits the cluster-wide part of a `CONFIG SET`. Returns the outcome, if anything was
    /// submitted, and the reason why the shared parameters were left out, if they were.
    async fn set_for_cluster(
        &self,
        mut changes: ClusterChanges,
    ) -> (Option<Outcome>, Option<LocalOnlyReason>) {
        let (server, backend) = (&*self.permit.server, &*self.backend);
        let local_only_reason = if changes.shared.is_empty() {
            None
        } else {
            match memory_limit::read_gauge(server, backend).await {
                Ok(_) => None,
                Err(refusal @ Outcome::Refused(NodeRefusal::Witness)) => {
                    return (Some(refusal), None);
                }
                Err(Outcome::NoLeader { .. } | Outcome::Refused(_)) if !changes.changes_store() => {
                    Some(LocalOnlyReason::NoLeader)
                }
                Err(_) if !changes.changes_store() && !server.is_leader_known() => {
                    Some(LocalOnlyReason::NoLeader)
                }
                Err(refusal) => return (Some(refusal), None),
            }
        };
        if local_only_reason.is_some() {
            changes.shared.clear();
        }
        let Some((commands, change)) = changes.into_commands(&self.client_session.login) else {
            return (None, local_only_reason);
        };
        let operations = commands.into_iter().map(|it| Operation::Command(it.into())).collect();
        let mut batch = Batch { arrived: (server.settings.clock)(), operations, stale: None };
        let audit = Audit::of_last_command(change, &mut batch);
        let mut outcome = backend.submit(batch).await;
        audit.finish(&mut outcome, server);
        if let Outcome::Done { .. } = outcome {
            // Read the change back, so that it is in effect on this node before the reply.
            memory_limit::read_gauge_if_leader_known(server, backend).await;
        }
        (Some(outcome), local_only_reason)
    }
}
