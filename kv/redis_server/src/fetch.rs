//! Information that some commands need and that the node must fetch first, which takes time.

pub mod catch_up;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

use admin::server::backup::Backup;
use servers::group::api::{ANY_STALENESS, Outcome};
use servers::monitoring::observer::StageDurations;
use states::Micros;
use store::memory_commands::Gauge;

use crate::backend::Backend;
use crate::replies;
use crate::server::RedisServer;

/// Information that must be fetched, or an action that must complete, before a command can reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetch {
    /// The replies to the administrative commands.
    AdminReplies,
    /// The latency of each stage of request processing.
    Stages,
    /// The number of keys in each database and their size, as far as this node has applied the log.
    Keyspace,
    /// The cluster's current memory limit and parameters, read linearizably.
    ClusterConfig,
    /// The outcome of a `CONFIG SET` that changes cluster-wide settings.
    ClusterConfigChange,
    /// The number of nodes that hold the connection's last write. The connection waits for it.
    ReplicationCount,
    /// The end of an election that is in progress, so that the reply can name a leader.
    Leader,
}

/// Why `CONFIG SET` changes a parameter of the whole cluster at this node only.
#[derive(Clone, Copy, Debug)]
pub enum LocalOnlyReason {
    NoLeader,
    InTransaction,
}

impl fmt::Display for LocalOnlyReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LocalOnlyReason::NoLeader => "this node has no leader",
            LocalOnlyReason::InTransaction => "it was set inside MULTI",
        })
    }
}

/// Information that was fetched for a batch.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// The replies to the administrative commands, by the name and the arguments of each.
    pub admin_replies: BTreeMap<(&'static str, Vec<Vec<u8>>), AdminReply>,
    /// The connection's backup after those commands.
    pub backup: Option<Backup>,
    pub stages: Option<Box<StageDurations>>,
    pub keyspace: Option<String>,
    /// The cluster's parameters, if a leader has confirmed them.
    pub gauge: Option<Gauge>,
    pub config_outcome: Option<Outcome>,
    pub local_only_reason: Option<LocalOnlyReason>,
    /// The number of nodes that have the connection's last write. The error says why that write's
    /// log index could not be determined.
    pub durable_copy_count: Option<Result<usize, Outcome>>,
}

/// The reply to an administrative command.
#[derive(Clone, Debug, Default)]
pub struct AdminReply {
    pub encoded: Vec<u8>,
    /// Time for which the command has occupied this thread, for the slow log.
    pub busy: Micros,
}

/// A shared empty value for batches that fetch nothing. Building one for each would cost more than
/// executing their commands.
pub static NOTHING_FETCHED: LazyLock<Fetched> = LazyLock::new(Fetched::default);

impl Fetched {
    /// Fetches what a batch's commands need, except what depends on the client's identity.
    pub async fn new<B: Backend>(needs: &[Fetch], backend: &B, server: &RedisServer) -> Fetched {
        let mut fetched = Fetched::default();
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
