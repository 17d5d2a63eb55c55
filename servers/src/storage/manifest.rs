//! The files that a running node relies on, as its writer knows them. Scrubbing compares the data
//! directory with this. A file must be durable before it is listed, and unlisted before it is
//! removed.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use messages::{LogIndex, LogPosition, NodeId};

use crate::storage::Superblock;
use crate::storage::format::segment::SegmentId;

/// What the data directory must hold.
#[derive(Clone, Debug, Default)]
pub(super) struct Manifest {
    /// The superblock as it was last written; `None` for a log that was opened without one.
    pub superblock: Option<Superblock>,
    /// The newest snapshot.
    pub snapshot: Option<LogPosition>,
    /// The older snapshot that the log was last kept for.
    pub fallback: Option<LogPosition>,
    /// A snapshot that should remain the fallback, for point-in-time recovery.
    pub pinned: Option<LogPosition>,
    /// The index up to which a leader's snapshot has last replaced the log.
    pub gap: LogIndex,
    /// The directory of a state machine on disk, and the node that its notes name.
    pub database: Option<(String, NodeId)>,
    /// The segments, oldest first.
    pub segments: Vec<SegmentId>,
    /// Offset up to which the log is durable. It lies in the last segment.
    pub synced: u64,
    /// Offset in that segment's file of the last durable batch, if this process wrote it.
    pub last_batch: Option<u64>,
}

impl Manifest {
    /// Given the snapshots, oldest first, chooses the fallback and moves it to the second-last
    /// position.
    pub fn choose_fallback(&mut self, snapshots: &mut [LogPosition]) {
        let [older @ .., _] = snapshots else { return };
        let pinned = self.pinned.filter(|it| Some(*it) >= self.fallback);
        if let Some(place) = older.iter().position(|it| Some(*it) == pinned) {
            older[place..].rotate_left(1);
        }
        self.fallback = older.last().copied();
    }
}

/// A manifest that is shared between threads.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedManifest(Arc<Mutex<Manifest>>);

impl SharedManifest {
    /// Locks the manifest. The lock must not be held across I/O: the writer takes it after each
    /// sync.
    pub fn lock(&self) -> MutexGuard<'_, Manifest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
