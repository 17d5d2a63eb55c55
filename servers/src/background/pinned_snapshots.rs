//! Snapshots that are kept on disk while they are read, as for a backup.

use std::sync::{Arc, mpsc};

use tokio::sync::oneshot;

use crate::group::api::Snapshot;

/// A snapshot that is not removed as long as this handle or a clone exists.
#[derive(Clone, Debug)]
pub struct PinnedSnapshot {
    /// The snapshot.
    pub snapshot: Snapshot,
    holder: Arc<()>,
    /// The thread that serves the snapshot from memory, if the snapshot has no file.
    pub(crate) source: Option<mpsc::Sender<PartRequest>>,
}

impl PinnedSnapshot {
    /// Creates a handle that pins the snapshot once `Mailbox::read_snapshot` has first found it.
    pub fn new(snapshot: Snapshot) -> PinnedSnapshot {
        PinnedSnapshot { snapshot, holder: Arc::default(), source: None }
    }

    pub(crate) fn diskless(
        snapshot: Snapshot,
        source: mpsc::Sender<PartRequest>,
    ) -> PinnedSnapshot {
        PinnedSnapshot { source: Some(source), ..PinnedSnapshot::new(snapshot) }
    }

    pub(crate) fn holder(&self) -> &Arc<()> {
        &self.holder
    }
}

/// A request for a part of a snapshot, and the channel for its bytes.
#[derive(Debug)]
pub struct PartRequest {
    pub(crate) held: PinnedSnapshot,
    pub(crate) offset: u64,
    pub(crate) length: usize,
    pub(crate) bytes: oneshot::Sender<Option<Vec<u8>>>,
}
