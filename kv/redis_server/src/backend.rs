//! The interface through which the Redis server uses its Raft node.

use admin::server::commands::MembershipRestrictions;
use admin::{Caller, Reply};
use config::limits::Files;
use messages::{Level, LogIndex, LogPosition};
use servers::background::pinned_snapshots::PinnedSnapshot;
use servers::group::admin::levels::RaiseLevelError;
use servers::group::admin::requests::{AdminError, AdminSuccess, Order};
use servers::group::api::{Batch, Outcome, Snapshot, SnapshotError, Status};
use servers::group::health::digests::{VerifyError, VerifyOutcome};
use servers::monitoring::observer::StageDurations;
use servers::node::request_batching::HangUp;
use servers::storage::retention::DiskUsage;
use states::Time;

use crate::server::RedisServer;

/// Whether the node may merge a batch with others, or split it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Batching {
    /// The batch must be executed as it is.
    Fixed,
    /// The batch is one request, which may be merged into a batch with those of other clients.
    MayMerge,
    /// The batch has several queries, of which the node may answer only the first ones.
    MayDivide,
}

/// The operations that the Redis server needs from its Raft node.
pub trait Backend: 'static {
    /// Executes a batch. The server sets no timeout, since the node enforces the client timeout.
    fn submit(&self, batch: Batch) -> impl Future<Output = Outcome>;

    /// Like [`submit`](Backend::submit), with hints that the node may ignore: whether the batch may
    /// be merged or split, and a flag that is raised when the client disconnects.
    fn submit_as(
        &self,
        batch: Batch,
        _: Batching,
        _: Option<HangUp>,
    ) -> impl Future<Output = Outcome> {
        self.submit(batch)
    }

    /// Sends a batch of queries to the leader. A witness has no data, so it can submit nothing
    /// else.
    fn ask_leader(&self, batch: Batch) -> impl Future<Output = Outcome> {
        self.submit(batch)
    }

    /// Returns the node's status at this moment.
    fn status(&self) -> Status;

    /// Returns why the cluster cannot rely on this node, for `/readyz`.
    fn why_not_ready(&self) -> Option<String> {
        None
    }

    /// Returns the status of the node and its cluster in JSON, for `RAFT.STATUS`, whose reply is
    /// nil for `None`.
    fn describe(&self, server: &RedisServer, files: Option<Files>) -> Option<String> {
        let _ = (server, files);
        None
    }

    /// Returns the node's election history in JSON, for `RAFT.HISTORY`, whose reply is nil for
    /// `None`.
    fn history(&self) -> Option<String> {
        None
    }

    /// Returns the record of the node's last minutes in JSON, from the item with this number on, for
    /// `RAFT.RECORD`, whose reply is nil for `None`.
    fn record(&self, from: u64) -> Option<String> {
        let _ = from;
        None
    }

    /// Returns the latency histograms of the stages that requests pass through.
    fn stages(&self) -> StageDurations {
        StageDurations::default()
    }

    /// Returns the configuration key of each certificate file, with its expiry time in Unix
    /// seconds.
    fn certificate_ends(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Returns the size and number of the node's files, or `None` if they cannot be determined
    /// soon.
    fn files(&self) -> impl Future<Output = Option<Files>> {
        std::future::ready(None)
    }

    /// Returns the positions of the last `count` entries of the node's log, oldest first, for
    /// `RAFT.LOG`.
    fn log_tail(&self, count: usize) -> impl Future<Output = Vec<LogPosition>> {
        let _ = count;
        std::future::ready(Vec::new())
    }

    /// Returns the number of nodes that are known to have the committed entry at `index` on disk.
    /// `WAIT` polls this until the number is high enough.
    fn durable_copy_count(&self, index: LogIndex) -> impl Future<Output = usize> {
        let _ = index;
        std::future::ready(0)
    }

    /// Takes a snapshot, for `RAFT.SNAPSHOT`. Returns when a snapshot is in place that covers at
    /// least everything that the node has applied now.
    fn snapshot(&self) -> impl Future<Output = Result<Snapshot, SnapshotError>>;

    /// Like [`snapshot`](Backend::snapshot), for `RAFT.BACKUP`, which needs no file.
    fn backup(&self) -> impl Future<Output = Result<PinnedSnapshot, SnapshotError>> {
        async { self.snapshot().await.map(PinnedSnapshot::new) }
    }

    /// Like [`backup`](Backend::backup), but takes the snapshot during a deep check, in which the
    /// nodes compare their data.
    fn checked_backup(&self) -> impl Future<Output = Result<PinnedSnapshot, SnapshotError>> {
        self.backup()
    }

    /// Returns the error for `RAFT.BACKUP STALE`, if this node must not hand out its data.
    fn refusal_of_stale_backup(&self) -> Option<String> {
        None
    }

    /// Returns the reply to `RAFT.BACKUP DIGESTS`.
    fn read_digests(&self, _index: Option<LogIndex>) -> impl Future<Output = Reply> {
        std::future::ready(Reply::Error("ERR this node does not compare its data".into()))
    }

    /// Executes a request on this node's store only, bypassing the log. Returns whether it was
    /// executed.
    fn act_locally(&self, _request: Vec<u8>) -> impl Future<Output = bool> {
        std::future::ready(false)
    }

    /// Returns the state of the volume and the retained history.
    fn disk_usage(&self) -> DiskUsage {
        DiskUsage::default()
    }

    /// Reads the next chunk of a snapshot file from `offset` on, for `RAFT.BACKUP`. Returns `None`
    /// if the snapshot no longer exists. Once a chunk has been read, the snapshot is kept at least
    /// until `held` and its clones are dropped.
    fn read_snapshot(
        &self,
        held: &PinnedSnapshot,
        offset: u64,
    ) -> impl Future<Output = Option<Vec<u8>>> {
        let _ = (held, offset);
        std::future::ready(None)
    }

    /// Returns the reply to `RAFT.BACKUP LOG`, which arrived at `asked`.
    fn read_log(&self, after: Option<LogIndex>, asked: Time) -> impl Future<Output = Reply> {
        let _ = (after, asked);
        std::future::ready(Reply::Error("ERR this server does not hand out its log".into()))
    }

    /// Returns the reply to `RAFT.BACKUP REPORT`, or to `RAFT.BACKUP FORGET` if there is no report.
    fn note_archive(&self, _report: Option<&[u8]>) -> impl Future<Output = Reply> {
        std::future::ready(Reply::Error("ERR this server cannot be archived".into()))
    }

    /// Returns the reply to `RAFT.TAKEOVER`.
    fn take_over(&self, _arguments: &[&[u8]]) -> impl Future<Output = Reply> {
        std::future::ready(Reply::Error("ERR this server takes part in no takeover".into()))
    }

    /// Returns the metrics of the cluster's archive, witness and standbys.
    fn cluster_metrics(&self) -> String {
        String::new()
    }

    /// Makes all nodes compare their data and scrub their files, for `RAFT.VERIFY`.
    fn verify(&self) -> impl Future<Output = Result<VerifyOutcome, VerifyError>> {
        std::future::ready(Err(VerifyError::Unsupported))
    }

    /// Asks the leader to transfer leadership, be it this node or another, for `SENTINEL FAILOVER`.
    fn ask_for_transfer(&self) {}

    /// Raises the log's level to the newest that this program knows, for `RAFT.UPGRADE`.
    fn raise_level(&self) -> impl Future<Output = Result<Level, RaiseLevelError>> {
        std::future::ready(Err(RaiseLevelError::NotLeader))
    }

    /// Returns the membership changes that the node refuses, for `RAFT.MEMBER` and `RAFT.SET`.
    fn membership_restrictions(&self) -> MembershipRestrictions {
        MembershipRestrictions::default()
    }

    /// Returns the reply to `RAFT.STATUS LEADER`.
    fn leader_status(&self, _caller: Caller) -> impl Future<Output = Reply> {
        std::future::ready(Reply::Error("ERR this server forwards no requests".into()))
    }

    /// Returns the leader's reply to an admin request, or `None` if there is no leader to ask.
    fn forward(
        &self,
        _words: Vec<Vec<u8>>,
        _caller: Caller,
    ) -> impl Future<Output = Option<Reply>> {
        std::future::ready(None)
    }

    /// Executes an admin request, for `RAFT.TRANSFER`, `RAFT.MEMBER` and `RAFT.SET`.
    fn administer(&self, order: Order) -> impl Future<Output = Result<AdminSuccess, AdminError>> {
        let _ = order;
        std::future::ready(Err(AdminError::NotLeader))
    }
}
