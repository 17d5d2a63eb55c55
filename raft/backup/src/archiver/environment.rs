//! An archiver's dependencies other than its storage: clocks, the cluster, and threads.

use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use admin::backup_file::Target;
use console::exit::Failure;
use messages::{ClusterId, LogIndex, SnapshotMeta};
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use crate::formats::digest::RecordedDigest;
use crate::full::comparison::Comparison;
use crate::full::download::RoomCheck;

/// A node's reply to a read of its committed log.
pub struct LogRead {
    /// The committed entries.
    pub excerpt: Excerpt,
    /// If the excerpt reaches the end of the log: a time such that it includes every write
    /// acknowledged before then. `None` if more entries follow.
    pub now: Option<WallTime>,
    /// The number of the connection. A rollback of the cluster closes all connections, so
    /// everything that arrives over one connection belongs to one history.
    pub connection: u64,
}

/// Why a read of the log failed. If several nodes fail, the greatest of their errors is reported.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReadError {
    /// The node did not answer.
    Unreachable(String),
    /// The node refused the login, or the user lacks a permission.
    Denied(String),
    /// The node answered with another error.
    Unavailable(String),
    /// A node of another cluster is serving. This outranks the refusal of a witness or a leftover
    /// node.
    OtherCluster,
    /// The committed log ends before the requested index.
    Short,
    /// The node has already discarded the entry after the requested index.
    Trimmed,
}

/// A downloaded full backup, every byte of which has been verified.
pub struct FetchedBackup {
    /// The cluster that was backed up.
    pub cluster: ClusterId,
    /// What the backup covers.
    pub meta: SnapshotMeta,
    /// A summary of its content, for log messages.
    pub description: String,
    /// The result of comparing it with the other nodes' digests.
    pub comparison: Comparison,
}

/// Writes a full backup to a staged file.
pub type Fetch = Box<dyn FnOnce(&Target, RoomCheck) -> Result<FetchedBackup, Failure> + Send>;

/// The clocks, the cluster and the threads that an archiver uses. Tests simulate them.
pub trait Environment {
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Duration;
    /// Returns this host's time of day.
    fn wall(&self) -> WallTime;
    /// Reads the committed entries after an index, or after the last entry if `after` is `None`.
    fn read(&mut self, after: Option<LogIndex>) -> Result<LogRead, ReadError>;
    /// Returns the cluster's newest deep digest, and the number of the connection that it came over.
    fn digest(&mut self) -> Option<(RecordedDigest, u64)>;
    /// Closes the connection, so that the next read logs in again.
    fn disconnect(&mut self);
    /// Returns a function that downloads a backup from the node that was read last.
    fn backup(&self) -> Fetch;
    /// Runs `work` in the background.
    fn spawn(&mut self, work: Box<dyn FnOnce() + Send>);
}

/// A slot for at most one running background task.
pub(crate) struct Task<T>(Option<Receiver<T>>);

impl<T: Send + 'static> Task<T> {
    pub const IDLE: Task<T> = Task(None);

    pub fn is_idle(&self) -> bool {
        self.0.is_none()
    }

    pub fn start(
        &mut self,
        environment: &mut dyn Environment,
        work: impl FnOnce() -> T + Send + 'static,
    ) {
        let (done, result) = mpsc::channel();
        environment.spawn(Box::new(move || drop(done.send(work()))));
        self.0 = Some(result);
    }

    /// Returns the task's result if it has finished, and frees the slot.
    pub fn finished(&mut self) -> Option<T> {
        let result = self.0.as_ref()?.try_recv().ok()?;
        self.0 = None;
        Some(result)
    }
}
