//! Requests for a snapshot or an export of this node's state, and what has become of them.

use std::sync::Arc;

use messages::{LogIndex, LogPosition};
use states::Micros;

use super::{PendingSnapshot, SnapshotState};
use crate::group::api::{Snapshot, SnapshotError};
use crate::group::apply::applier::Applier;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

/// Delay before a snapshot that ran out of disk space is retried, even if none is due.
const RETRY_WITH_SPACE: Micros = Micros(5_000_000);

impl<M: StateMachine> SnapshotState<M> {
    /// Requests a snapshot of what is applied now, unless there is one. Returns the index that it
    /// will cover at least, or `None` if nothing was applied yet, as at a witness.
    pub fn request(&mut self, view: ClusterView, applied: LogIndex) -> Option<LogIndex> {
        if view.replica().is_witness() {
            return None;
        }
        self.local.request_snapshot(applied)
    }

    /// Like [`request`](Self::request), but for a snapshot that holds the whole state.
    pub fn request_export(&mut self, view: ClusterView, applied: LogIndex) -> Option<LogIndex> {
        let index = self.request(view, applied)?;
        self.on_disk_machine_exports
            .iter_mut()
            .for_each(|exports| exports.request(index, view.now));
        Some(index)
    }

    /// Returns whether a snapshot that ran out of disk space is to be tried again, once there is
    /// enough. That clears the warning about it.
    pub fn is_retry_due(&self, view: ClusterView) -> bool {
        self.local.disk_full_at().is_some_and(|at| view.now >= at + RETRY_WITH_SPACE)
    }

    /// Returns the latest complete snapshot on this node's disk.
    pub fn newest(&self) -> Option<Snapshot> {
        let (meta, bytes) = self.local.newest()?;
        Some(Snapshot { position: meta.position, bytes: *bytes })
    }

    /// Returns the newest installed snapshot, unless its file is damaged or awaits verification.
    pub fn intact(&self) -> Option<Snapshot> {
        self.newest().filter(|_| self.local.is_file_intact())
    }

    /// Returns the newest snapshot that holds the whole state.
    pub fn export(&self) -> Option<Snapshot> {
        let Some(exports) = &self.on_disk_machine_exports else {
            return self.intact();
        };
        exports.newest().map(|whole| Snapshot { position: whole.meta.position, bytes: whole.size })
    }

    /// Returns the snapshot that is being written, with a size of zero.
    pub fn growing(&self) -> Option<Snapshot> {
        let Some(PendingSnapshot::Writing(position)) = self.local.pending else { return None };
        Some(Snapshot { position, bytes: 0 })
    }

    pub fn take_export_error(&mut self) -> Option<SnapshotError> {
        self.on_disk_machine_exports.as_mut()?.error.take()
    }

    pub fn hold_export(&mut self, position: LogPosition, reader: &Arc<()>) {
        self.on_disk_machine_exports
            .iter_mut()
            .for_each(|exports| exports.hold(position, Arc::downgrade(reader)));
    }

    /// Returns why the state machine's last snapshot or export has failed, if it has.
    pub fn machine_failure(&self) -> Option<&str> {
        let of_export = || self.on_disk_machine_exports.as_ref()?.failure.as_deref();
        self.local.machine_failure().or_else(of_export)
    }

    /// Returns whether snapshots have failed for so long that this node refuses writes as a leader.
    pub fn are_failing(&self, applier: &Applier<M>) -> bool {
        self.local.machine_failure().is_some()
            && self.local.is_log_over_twice_budget(applier.bytes_since_snapshot())
    }
}
