//! Implements the Redis server's [`Backend`] trait on top of a running node.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::server::backup::Backup;
use admin::{Admin, Frontend, Reply};
use messages::LogIndex;
use redis_server::{Backend, Batching, RedisServer};
use servers::group::api::{Batch, Outcome, Snapshot, SnapshotError, Status, Trouble};
use servers::group::requests::pending::Placement;
use servers::monitoring::observer::StageDurations;
use servers::node::request_batching::HangUp;
use servers::os::{clock, lazy_timer};
use states::Time;
use succession::Lineage;

use super::stored_users::StoredUsers;

/// Time without any reply to its forwarded requests after which a node sends its proxies away.
const MAX_UNANSWERED: Duration = Duration::from_secs(1);

/// The Redis server's interface to its node.
pub struct NodeBackend {
    pub admin: Arc<Admin>,
    pub server: Rc<RedisServer>,
    pub client_timeout: Duration,
    /// The persisted ACL users, if this node is a witness.
    pub stored_users: Option<Arc<StoredUsers>>,
    /// A warning about the node's settings, and the time since which it holds.
    pub warning: Option<(Trouble, Time)>,
}

impl NodeBackend {
    /// Keeps the node informed of the size of its next snapshot, and of who refuses clients.
    pub async fn report_to_node(self: Rc<Self>) {
        let (mut reported, mut presence) = (None, self.admin.mailbox.published().presence());
        loop {
            self.admin.mailbox.note_data_size(self.server.used_memory());
            let current = self.server.refused_clients(&self.status().membership);
            if reported.as_ref() != Some(&current) {
                self.admin.mailbox.set_refused_clients(reported.insert(current).clone());
            }
            tokio::select! {
                () = lazy_timer::sleep(Duration::from_secs(1)) => {}
                Ok(()) = presence.changed() => {}
            }
        }
    }

    pub async fn record_frames(self: Rc<Self>) {
        let server = &self.server;
        let now = || server.present(self.status(), None, self.admin.settings.segment);
        let announce = |due| server.expect_poll_by(due);
        self.admin.record_frames(now, || server.take_client_latency(), announce).await;
    }
}

impl Backend for NodeBackend {
    fn submit(&self, batch: Batch) -> impl Future<Output = Outcome> {
        self.submit_as(batch, Batching::Fixed, None)
    }

    async fn submit_as(
        &self,
        batch: Batch,
        batching: Batching,
        hang_up: Option<HangUp>,
    ) -> Outcome {
        if let Some(refusal) = self.admin.mailbox.refusal(&self.admin.lifecycle_status).await {
            return refusal;
        }
        let (mailbox, is_independent) = (&self.admin.mailbox, batching != Batching::Fixed);
        let stored = self.stored_users.as_ref().filter(|_| self.server.asks_for_users(&batch));
        let Some(stored) = stored else {
            return mailbox.submit_as(batch, Placement::Anywhere, is_independent, hang_up).await;
        };
        let outcome = mailbox.submit_as(batch, Placement::Leader, is_independent, hang_up).await;
        if let Outcome::Done { replies, .. } = &outcome
            && let Some(answer) = replies.first()
        {
            // Boxed, so that the future of every other request stays small.
            Box::pin(stored.save(answer, &self.admin.settings.pool)).await;
        }
        outcome
    }

    async fn ask_leader(&self, batch: Batch) -> Outcome {
        self.admin
            .mailbox
            .submit_if_serving(&self.admin.lifecycle_status, batch, Placement::Leader)
            .await
    }

    fn status(&self) -> Status {
        let lasting = |(warning, since)| Trouble { lasts: (clock::now() - since).0, ..warning };
        let of_settings = self.warning.clone().map(lasting);
        self.admin.status(self.server.warnings().into_iter().chain([of_settings]))
    }

    fn is_ready(&self) -> bool {
        // The proxy must have the time to resume the waiting requests at another node.
        let patience = MAX_UNANSWERED.min(self.client_timeout / 2);
        let since = self.admin.mailbox.published().checked_status().1.unanswered_since;
        let waited = since.map(|since| Duration::from_micros((clock::now() - since).0));
        self.admin.why_not_ready().is_none() && waited < Some(patience)
    }

    fn lineage(&self) -> Option<Lineage> {
        Some(self.admin.lineage())
    }

    fn stages(&self) -> StageDurations {
        self.admin.stages()
    }

    async fn durable_copy_count(&self, index: LogIndex) -> usize {
        self.admin.mailbox.durable_copy_count(index).await
    }

    async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.admin.mailbox.snapshot().await
    }

    async fn act_locally(&self, request: Vec<u8>) -> bool {
        self.admin.mailbox.act_locally(request).await
    }

    async fn administer(
        &self,
        frontend: &impl Frontend,
        words: &[&[u8]],
        backup: &mut Option<Backup>,
    ) -> Reply {
        self.admin.dispatch(frontend, words, backup).await
    }
}
