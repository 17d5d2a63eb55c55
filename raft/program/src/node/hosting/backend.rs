//! Implements the Redis server's [`Backend`] trait on top of a running node.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::protocol::takeover::transfer::Transfer;
use admin::server::commands::{AdministeredNode, MembershipRestrictions};
use admin::{Admin, Caller, Present, Reply};
use config::limits::{self, Files};
use messages::{Level, LogIndex, LogPosition};
use redis_server::{Backend, Batching, RedisServer};
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::admin::levels::RaiseLevelError;
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::{Batch, Filled, Outcome, Snapshot, SnapshotError, Status, Trouble};
use servers::group::health::digests::{VerifyError, VerifyOutcome};
use servers::group::requests::pending::Placement;
use servers::monitoring::observer::StageDurations;
use servers::node::request_batching::HangUp;
use servers::os::{clock, lazy_timer};
use servers::storage::retention::DiskUsage;
use states::Time;

use super::stored_users::StoredUsers;

/// The Redis server's interface to its node.
pub struct NodeBackend {
    pub admin: Arc<Admin>,
    pub server: Rc<RedisServer>,
    /// The persisted ACL users, if this node is a witness.
    pub stored_users: Option<Arc<StoredUsers>>,
    /// A warning about the node's settings, and the time since which it holds.
    pub warning: Option<(Trouble, Time)>,
}

impl NodeBackend {
    fn current_state(&self, files: Option<Files>) -> Present {
        let (server, status) = (&self.server, self.status());
        let settings = server.settings();
        let clients = limits::Clients {
            connected: Filled {
                used: server.connected_clients() as u64,
                limit: server.max_clients() as u64,
            },
            unsent: server.unsent_bytes() as u64,
            stall: settings.write_stall_timeout,
        };
        let mut limits = limits::limits(&status, files, self.admin.settings.segment, clients);
        limits.extend(server.memory_limits());
        Present { status, limits, obstacle: server.obstacle() }
    }

    /// Keeps the node informed of the size of its next snapshot, and of whom it admits.
    pub async fn report_to_node(self: Rc<Self>) {
        let mut reported = None;
        loop {
            self.admin.mailbox.note_data_size(self.server.used_memory());
            let current = self.server.client_access(self.admin.settings.names.cluster);
            if reported.as_ref() != Some(&current) {
                let (access, user) = reported.insert(current).clone();
                self.admin.mailbox.set_client_access(access, user);
            }
            lazy_timer::sleep(Duration::from_secs(1)).await;
        }
    }

    pub async fn record_frames(self: Rc<Self>) {
        let (now, server) = (|| self.current_state(None), &self.server);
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

    fn why_not_ready(&self) -> Option<String> {
        // Settings that merely differ from those of other nodes leave a node ready, because a
        // rolling restart that changes them would wait for it forever.
        let is_missing = self.admin.settings.kind.holds_data() && self.server.is_password_missing();
        let missing = || is_missing.then(|| "the cluster requires client.password".to_owned());
        self.admin.why_not_ready().or_else(missing)
    }

    fn status(&self) -> Status {
        let lasting = |(warning, since)| Trouble { lasts: (clock::now() - since).0, ..warning };
        let of_settings = self.warning.clone().map(lasting);
        self.admin.status(self.server.warnings().into_iter().chain([of_settings]))
    }

    fn describe(&self, server: &RedisServer, files: Option<Files>) -> Option<String> {
        let now = self.current_state(files);
        let is_locked_by_log = server.is_locked_by_users() || server.is_password_missing();
        Some(self.admin.describe(now, server.needed_capacity(), is_locked_by_log))
    }

    fn certificate_ends(&self) -> Vec<(&'static str, u64)> {
        (self.admin.settings.certificates)().ends
    }

    fn stages(&self) -> StageDurations {
        self.admin.stages()
    }

    fn history(&self) -> Option<String> {
        Some(self.admin.history())
    }

    fn record(&self, from: u64) -> Option<String> {
        Some(self.admin.record(self.current_state(None), from))
    }

    async fn files(&self) -> Option<Files> {
        self.admin.files().await
    }

    async fn log_tail(&self, count: usize) -> Vec<LogPosition> {
        self.admin.mailbox.log_tail(count).await
    }

    async fn durable_copy_count(&self, index: LogIndex) -> usize {
        self.admin.mailbox.durable_copy_count(index).await
    }

    async fn snapshot(&self) -> Result<Snapshot, SnapshotError> {
        self.admin.mailbox.snapshot().await
    }

    async fn backup(&self) -> Result<PinnedSnapshot, SnapshotError> {
        self.admin.mailbox.backup(self.admin.settings.names.cluster).await
    }

    async fn checked_backup(&self) -> Result<PinnedSnapshot, SnapshotError> {
        let cluster = self.admin.settings.names.cluster;
        self.admin.mailbox.checked_backup(cluster).await
    }

    fn refusal_of_stale_backup(&self) -> Option<String> {
        self.admin.refusal_of_stale_backup()
    }

    async fn read_digests(&self, index: Option<LogIndex>) -> Reply {
        self.admin.read_digests(index).await
    }

    async fn act_locally(&self, request: Vec<u8>) -> bool {
        self.admin.mailbox.act_locally(request).await
    }

    fn disk_usage(&self) -> DiskUsage {
        self.admin.mailbox.published().disk_usage()
    }

    async fn read_snapshot(&self, held: &PinnedSnapshot, offset: u64) -> Option<Vec<u8>> {
        self.admin.read_snapshot(held, offset).await
    }

    async fn read_log(&self, after: Option<LogIndex>, asked: Time) -> Reply {
        self.admin.read_log(after, asked).await
    }

    async fn note_archive(&self, report: Option<&[u8]>) -> Reply {
        self.admin.note_archive(report).await
    }

    fn cluster_metrics(&self) -> String {
        self.admin.health_metrics(self.server.obstacle())
            + &self.admin.archive_metrics()
            + &self.admin.witness_metrics()
            + &self.admin.standby_metrics()
    }

    async fn take_over(&self, arguments: &[&[u8]]) -> Reply {
        match Transfer::read(arguments) {
            Some(Transfer::Users) => Reply::Bulk(self.server.export_users().unwrap_or_default()),
            _ => self.admin.take_over(arguments).await,
        }
    }

    async fn verify(&self) -> Result<VerifyOutcome, VerifyError> {
        self.admin.mailbox.verify().await
    }

    fn ask_for_transfer(&self) {
        self.admin.mailbox.ask_for_transfer();
    }

    async fn raise_level(&self) -> Result<Level, RaiseLevelError> {
        self.admin.mailbox.raise_level().await
    }

    fn membership_restrictions(&self) -> MembershipRestrictions {
        self.admin.membership_restrictions()
    }

    async fn leader_status(&self, caller: Caller) -> Reply {
        self.admin.leader_status(caller).await
    }

    async fn forward(&self, words: Vec<Vec<u8>>, caller: Caller) -> Option<Reply> {
        self.admin.forward(words, caller).await
    }

    async fn administer(&self, order: Order) -> Result<AdminSuccess, AdminError> {
        self.admin.mailbox.administer(order).await
    }
}
