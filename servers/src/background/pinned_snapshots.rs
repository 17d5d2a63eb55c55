//! Snapshots that stay in place while they are read, as for a backup.

use std::sync::{Arc, mpsc};

use tokio::sync::oneshot;

use crate::group::api::Snapshot;

/// A snapshot in place that is not removed as long as this or a clone exists.
#[derive(Clone, Debug)]
pub struct HeldSnapshot {
    /// The snapshot.
    pub snapshot: Snapshot,
    holder: Arc<()>,
    /// The thread that serves the snapshot from memory, if the snapshot has no file.
    pub(crate) source: Option<mpsc::Sender<PartRequest>>,
}

impl HeldSnapshot {
    /// Holds a snapshot from the first time on that `Mailbox::read_snapshot` finds it.
    pub fn new(snapshot: Snapshot) -> HeldSnapshot {
        HeldSnapshot { snapshot, holder: Arc::default(), source: None }
    }

    pub(crate) fn diskless(snapshot: Snapshot, source: mpsc::Sender<PartRequest>) -> HeldSnapshot {
        HeldSnapshot { source: Some(source), ..HeldSnapshot::new(snapshot) }
    }

    pub(crate) fn holder(&self) -> &Arc<()> {
        &self.holder
    }
}

/// A request for a part of a snapshot in place, and the channel for its bytes.
#[derive(Debug)]
pub struct PartRequest {
    pub(crate) held: HeldSnapshot,
    pub(crate) offset: u64,
    pub(crate) length: usize,
    pub(crate) bytes: oneshot::Sender<Option<Vec<u8>>>,
}
