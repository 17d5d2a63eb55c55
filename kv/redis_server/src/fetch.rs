//! Information that some commands need and that the node must fetch first, which takes time.

pub mod admin_adapter;
pub mod backup;

use std::fmt;
use std::sync::LazyLock;

use admin::Reply;
use admin::server::backup::{Backup, Part};
use admin::server::commands::{MOST_ENTRIES, dispatch};
use config::limits::Files;
use messages::LogPosition;
use servers::group::api::{ANY_STALENESS, Outcome};
use servers::monitoring::observer::StageDurations;
use store::memory_commands::Gauge;

use crate::backend::Backend;
use crate::replies;
use crate::server::RedisServer;
use admin_adapter::AdminAdapter;
use backup::BeginResult;

/// Information that must be fetched, or an action that must complete, before a command can reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetch {
    /// The positions of the log's last entries.
    Log,
    /// A new snapshot.
    Snapshot,
    /// The size of the node's files.
    Files,
    /// The latency of each stage of request processing.
    Stages,
    /// The number of keys in each database and their size, as far as this node has applied the log.
    Keyspace,
    /// The cluster's current memory limit and parameters, read linearizably.
    ClusterConfig,
    /// The outcome of a `CONFIG SET` that changes cluster-wide settings.
    ClusterConfigChange,
    /// A snapshot with everything that was acknowledged so far.
    Backup,
    /// A snapshot of what this node has applied, for which no leader is asked.
    StaleBackup,
    /// The digests of a deep check.
    Digests,
    /// The next chunk of the connection's backup.
    BackupChunk,
    /// The reply to an archiver's command.
    Archive,
    /// The log's level, after it was raised to the newest.
    Upgrade,
    /// The result of all nodes comparing their data and scrubbing their files.
    Verification,
    /// The number of nodes that hold the connection's last write. The connection waits for it.
    ReplicationCount,
    /// The end of an election that is in progress, so that the reply can name a leader.
    Leader,
    /// The result of an admin request to the leader.
    AdminRequest,
    /// The result of a step of a forced takeover.
    Takeover,
}

/// Why `CONFIG SET` changes a parameter of the whole cluster at this node only.
#[derive(Clone, Copy, Debug)]
pub enum LocalOnlyReason {
    LevelTooLow,
    NoLeader,
    InTransaction,
}

impl fmt::Display for LocalOnlyReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LocalOnlyReason::LevelTooLow => "the cluster is below level 14; see `raft upgrade`",
            LocalOnlyReason::NoLeader => "this node has no leader",
            LocalOnlyReason::InTransaction => "it was set inside MULTI",
        })
    }
}

/// Information that was fetched for a batch.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub log: Vec<LogPosition>,
    pub snapshot: Option<Reply>,
    pub files: Option<Files>,
    pub stages: Option<Box<StageDurations>>,
    pub keyspace: Option<String>,
    pub level: Option<Reply>,
    pub verified: Option<Reply>,
    pub admin_reply: Option<Reply>,
    /// The cluster's parameters, if a leader has confirmed them.
    pub gauge: Option<Gauge>,
    pub config_outcome: Option<Outcome>,
    pub local_only_reason: Option<LocalOnlyReason>,
    pub backup: Option<BeginResult>,
    pub backup_chunk: Option<Part>,
    /// The number of nodes that have the connection's last write. The error says why that write's
    /// log index could not be determined.
    pub durable_copy_count: Option<Result<usize, Outcome>>,
}

/// A shared empty value for batches that fetch nothing. Building one for each would cost more than
/// executing their commands.
pub static NOTHING_FETCHED: LazyLock<Fetched> = LazyLock::new(Fetched::default);

impl Fetched {
    /// Fetches what a batch's commands need, except what depends on the client's identity. `backup`
    /// is the connection's backup in progress.
    pub async fn new<B: Backend>(
        needs: &[Fetch],
        backend: &B,
        server: &RedisServer,
        backup: Option<&Backup>,
    ) -> Fetched {
        let (mut fetched, node) = (Fetched::default(), AdminAdapter { server, backend });
        if needs.contains(&Fetch::Log) {
            fetched.log = backend.log_tail(MOST_ENTRIES).await;
        }
        if needs.contains(&Fetch::Snapshot) {
            fetched.snapshot = Some(dispatch(&node, "raft.snapshot", []).await);
        }
        if needs.contains(&Fetch::Files) {
            fetched.files = backend.files().await;
        }
        if needs.contains(&Fetch::Stages) {
            fetched.stages = Some(Box::new(backend.stages()));
        }
        if needs.contains(&Fetch::Keyspace) {
            fetched.keyspace = keyspace(backend, server).await;
            crate::background::memory_limit::refresh_local_gauge(server, backend).await;
        }
        if needs.contains(&Fetch::ClusterConfig) {
            fetched.gauge =
                crate::background::memory_limit::read_gauge_if_leader_known(server, backend).await;
        }
        if needs.contains(&Fetch::Leader) {
            server.await_election(|| backend.status()).await;
        }
        if needs.contains(&Fetch::BackupChunk) {
            fetched.backup_chunk = backup::read(backend, backup).await;
        }
        fetched
    }
}

/// Returns the text of `INFO keyspace`, from this node's own store.
async fn keyspace<B: Backend>(backend: &B, server: &RedisServer) -> Option<String> {
    let reply = crate::background::memory_limit::run_query(
        store::databases::KEYSPACE_QUERY,
        Some(ANY_STALENESS),
        server,
        backend,
    )
    .await?;
    String::from_utf8(replies::bulk_content(&reply)?.to_vec()).ok()
}
