//! The files that a running node relies on, as its writer knows them. Scrubbing compares the data
//! directory with this. A file must be durable before it is listed, and unlisted before it is
//! removed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use messages::{LogPosition, NodeId};

use crate::storage::Superblock;
use crate::storage::format::segment::SegmentId;

/// What the data directory must hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Manifest {
    /// The superblock as it was last written; `None` for a log that was opened without one.
    pub superblock: Option<Superblock>,
    /// The newest snapshot.
    pub snapshot: Option<LogPosition>,
    /// The directory of a state machine on disk, and the node that its notes name.
    pub database: Option<(String, NodeId)>,
    /// The segments, oldest first.
    pub segments: Vec<SegmentId>,
    /// Offset up to which the log is durable. It lies in the last segment.
    pub synced: u64,
    /// Offset in that segment's file of the last durable batch, if this process wrote it.
    pub last_batch: Option<u64>,
}

/// A manifest for several threads.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedManifest(Arc<Mutex<Manifest>>);

impl SharedManifest {
    /// The lock must not be held across I/O: the writer takes it after each sync.
    pub fn lock(&self) -> MutexGuard<'_, Manifest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
