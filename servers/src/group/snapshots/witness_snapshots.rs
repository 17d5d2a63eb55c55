//! The snapshots of a witness. They hold no state, and only let it drop entries. Must never take
//! one above the discard index.

use std::collections::VecDeque;

use messages::{LogIndex, SnapshotMeta};
use states::Replica;

use super::meta_at_applied_index;
use super::witness_file;
use crate::group::apply::applier::Applier;
use crate::group::settings::ServerSettings;
use crate::machine::StateMachine;
use bytes::Bytes;
use messages::{ClusterId, SnapshotPart};

/// Disk space that a witness needs besides its budget: for uncommitted entries, for the next
/// segment, and for released entries that it has not deleted yet.
const DISK_HEADROOM: u64 = 256 << 20;
/// The smallest budget, as in the configuration.
const SMALLEST_BUDGET: u64 = 1 << 20;

/// Minimum number of compaction points in a log that fills the budget.
const MIN_POINTS_PER_BUDGET: u64 = 16;

/// The positions in a witness's log at which it can take a snapshot once they are released.
pub(crate) struct CompactionPoints {
    /// Maximum size of the entries between two compaction points, in bytes.
    max_distance: u64,
    /// The compaction points, oldest first, each with the size of the entries since the previous
    /// one.
    points: VecDeque<(SnapshotMeta, u64)>,
}

impl CompactionPoints {
    pub fn new(settings: &ServerSettings) -> CompactionPoints {
        CompactionPoints { max_distance: settings.snapshot_bytes, points: VecDeque::new() }
    }

    /// Adds a compaction point at the applied index if one is due, and forgets those that a
    /// snapshot covers.
    pub fn advance(&mut self, replica: &Replica, applier: &mut Applier<impl StateMachine>) {
        let covered = replica.snapshot().map_or(LogIndex(0), |meta| meta.position.index);
        while self.points.pop_front_if(|(meta, _)| meta.position.index <= covered).is_some() {}
        let budget = replica.witness_budget().map_or(u64::MAX, |budget| budget.limit);
        if applier.bytes_since_snapshot()
            >= self.max_distance.min(budget / MIN_POINTS_PER_BUDGET).max(1)
            && let Some(meta) = meta_at_applied_index(replica.log(), applier)
        {
            self.points.push_back((meta, applier.take_bytes_since_snapshot()));
        }
    }

    /// Returns the size of the committed entries that the witness may not drop yet, in bytes.
    /// During the replay at startup, returns the size of the whole log as an upper bound.
    pub fn unreleased(&self, replica: &Replica, applier: &Applier<impl StateMachine>) -> u64 {
        if applier.applied() < replica.log().last_evicted().index {
            return replica.log().total_bytes() as u64;
        }
        let kept = self.points.iter().skip(self.released(replica).count());
        kept.map(|(_, bytes)| bytes).sum::<u64>() + applier.bytes_since_snapshot()
    }

    /// Returns the compaction point for the next snapshot. Segments stay until two snapshots cover
    /// them, so a long stretch takes two.
    pub fn next(&self, replica: &Replica) -> Option<SnapshotMeta> {
        let place = self.released(replica).count().checked_sub(1)?.saturating_sub(1);
        Some(self.points[place].0.clone())
    }

    fn released(&self, replica: &Replica) -> impl Iterator<Item = &(SnapshotMeta, u64)> {
        self.points
            .iter()
            .take_while(|(meta, _)| meta.position.index <= replica.witness_discard_index())
    }
}

/// Returns the largest budget that a witness's disk can hold, given its free and used bytes.
pub(crate) fn fitting_budget(available: u64, used: u64) -> u64 {
    let room = available.saturating_add(used);
    (room - DISK_HEADROOM.min(room / 2)).max(SMALLEST_BUDGET)
}

/// Returns what a witness stores for a part of its leader's snapshot: a complete snapshot without
/// state. It lacks the snapshot's last entry, so that entry was committed without it.
pub(crate) fn witness_part(cluster: ClusterId, part: SnapshotPart) -> SnapshotPart {
    let bytes = Bytes::from(witness_file(cluster, &part.meta));
    SnapshotPart { file_size: bytes.len() as u64, offset: 0, bytes, ..part }
}
