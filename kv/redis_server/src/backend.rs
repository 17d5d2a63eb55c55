//! The interface through which the Redis server uses its Raft node.

use admin::server::backup::Backup;
use admin::{Frontend, Reply};
use messages::LogIndex;
use servers::group::api::{Batch, Outcome, Snapshot, SnapshotError, Status};
use servers::monitoring::observer::StageDurations;
use servers::node::request_batching::HangUp;
use succession::Lineage;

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

/// The operations that the Redis server needs from its Raft node. It is a trait so that tests can
/// script the outcomes.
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

    /// Returns whether a proxy can rely on the node.
    fn is_ready(&self) -> bool {
        true
    }

    /// Returns the place of the node's cluster among those of its service, if it has one.
    fn lineage(&self) -> Option<Lineage> {
        None
    }

    /// Returns the latency histograms of the stages that requests pass through.
    fn stages(&self) -> StageDurations {
        StageDurations::default()
    }

    /// Returns the number of nodes that are known to have the committed entry at `index` on disk.
    /// `WAIT` polls this until the number is high enough.
    fn durable_copy_count(&self, index: LogIndex) -> impl Future<Output = usize> {
        let _ = index;
        std::future::ready(0)
    }

    /// Takes a snapshot, for `BGSAVE`. Returns when a snapshot is in place that covers at
    /// least everything that the node has applied now.
    fn snapshot(&self) -> impl Future<Output = Result<Snapshot, SnapshotError>>;

    /// Executes a request on this node's store only, bypassing the log. Returns whether it was
    /// executed.
    fn act_locally(&self, _request: Vec<u8>) -> impl Future<Output = bool> {
        std::future::ready(false)
    }

    /// Executes an administrative command, as [`Admin::dispatch`](admin::Admin::dispatch) does.
    fn administer(
        &self,
        frontend: &impl Frontend,
        words: &[&[u8]],
        backup: &mut Option<Backup>,
    ) -> impl Future<Output = Reply>;
}
