//! A node's disk space and the reach of its point-in-time recovery, for status and metrics.

use serde::{Deserialize, Serialize};
use servers::storage::retention::DiskUsage;

use crate::protocol::exposition::{Page, seconds};

/// The key `disk` in the reply to `RAFT.STATUS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    /// Free space, including what the node would free.
    pub available_bytes: Option<u64>,
    /// With less available, the node warns.
    pub needed_bytes: u64,
    /// The size of the retained history.
    pub retained_bytes: u64,
    /// Its present limit.
    pub retention_budget_bytes: u64,
    /// The earliest entry that `raft recover --until` takes.
    pub recoverable_from_index: Option<u64>,
    /// The time of that entry, in microseconds since 1970.
    pub recoverable_from_us: Option<u64>,
}

impl From<DiskUsage> for DiskStatus {
    fn from(usage: DiskUsage) -> DiskStatus {
        DiskStatus {
            available_bytes: usage.volume.map(|volume| volume.available),
            needed_bytes: usage.needed,
            retained_bytes: usage.retained,
            retention_budget_bytes: usage.budget,
            recoverable_from_index: usage.reach.map(|base| base.index.0.max(1)),
            recoverable_from_us: usage.reach.map(|base| base.wall.0),
        }
    }
}

/// Returns the metrics of a disk.
pub fn metrics(usage: DiskUsage) -> String {
    let mut page = Page::default();
    if let Some(volume) = usage.volume {
        page.gauge("raft_disk_available_bytes", "Free space, including what the node would free.")
            .is(volume.available);
    }
    if let Some(inodes) = usage.volume.and_then(|volume| volume.inodes) {
        page.gauge("raft_disk_available_inodes", "Free inodes.").is(inodes.available);
    }
    page.gauge("raft_disk_needed_bytes", "With less available, the node warns.").is(usage.needed);
    page.gauge("raft_retained_bytes", "History for point-in-time recovery.").is(usage.retained);
    page.gauge("raft_retention_budget_bytes", "The limit of raft_retained_bytes.").is(usage.budget);
    if let Some(base) = usage.reach {
        page.gauge("raft_recoverable_from_seconds", "Unix time of the earliest recoverable state.")
            .is(seconds(base.wall.0));
    }
    page.text
}
