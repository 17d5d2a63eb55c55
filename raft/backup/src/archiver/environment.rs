//! All that an archiver gets from outside, besides its place: clocks, the cluster, and threads.

use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use admin::backup_file::Target;
use console::exit::Failure;
use messages::{ClusterId, LogIndex, SnapshotMeta};
use servers::storage::format::excerpt::Excerpt;
use states::WallTime;

use crate::formats::digest::RecordedDigest;
use crate::full::comparison::Comparison;
use crate::full::download::Room;

/// A node's answer.
pub struct Read {
    /// The committed entries.
    pub excerpt: Excerpt,
    /// The time up to which the excerpt completes the acknowledged writes, unless there are more.
    pub now: Option<WallTime>,
    /// The number of the connection. A cluster that is rolled back loses all of them, so all that
    /// comes over one is of one history.
    pub connection: u64,
}

/// Why nothing was read. Of several nodes' reasons, the greatest counts.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unread {
    /// The node did not answer.
    Unreachable(String),
    /// The node refused the login, or the user lacks a permission.
    Denied(String),
    /// The node answered with another error.
    Unavailable(String),
    /// A node of another cluster serves. That outranks the refusal of a witness or a leftover node.
    OtherCluster,
    /// The committed log ends before that index.
    Short,
    /// The node no longer has the entry after that index.
    Trimmed,
}

/// A full backup of which every byte was checked.
pub struct Fetched {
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
pub type Fetch = Box<dyn FnOnce(&Target, Room) -> Result<Fetched, Failure> + Send>;

/// The clocks, the cluster and the threads that an archiver uses. Tests simulate them.
pub trait World {
    /// Returns the time on a monotonic clock.
    fn now(&self) -> Duration;
    /// Returns this host's time of day.
    fn wall(&self) -> WallTime;
    /// Reads the committed entries after an index, by default after the last.
    fn read(&mut self, after: Option<LogIndex>) -> Result<Read, Unread>;
    /// Returns the cluster's newest deep digest, and the number of the connection that it came over.
    fn digest(&mut self) -> Option<(RecordedDigest, u64)>;
    /// Lets the next read log in again.
    fn disconnect(&mut self);
    /// Returns how to fetch a backup from the node that was read last.
    fn backup(&self) -> Fetch;
    /// Does something in the background.
    fn spawn(&mut self, work: Box<dyn FnOnce() + Send>);
}

/// At most one piece of work that is under way.
pub(crate) struct Task<T>(Option<Receiver<T>>);

impl<T: Send + 'static> Task<T> {
    pub const IDLE: Task<T> = Task(None);

    pub fn is_idle(&self) -> bool {
        self.0.is_none()
    }

    pub fn start(&mut self, world: &mut dyn World, work: impl FnOnce() -> T + Send + 'static) {
        let (done, result) = mpsc::channel();
        world.spawn(Box::new(move || drop(done.send(work()))));
        self.0 = Some(result);
    }

    /// Returns the result of work that has ended since the last call.
    pub fn finished(&mut self) -> Option<T> {
        let result = self.0.as_ref()?.try_recv().ok()?;
        self.0 = None;
        Some(result)
    }
}
