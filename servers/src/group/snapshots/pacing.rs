//! How urgent the work on snapshots is, and how much log is kept meanwhile.

use messages::LogIndex;
use states::{Micros, Replica};

use super::SnapshotState;
use crate::group::apply::applier::Applier;
use crate::group::settings::ServerSettings;
use crate::group::view::ClusterView;
use crate::machine::StateMachine;

impl<M: StateMachine> SnapshotState<M> {
    /// Returns whether the log has grown so much that a follower must get its snapshot soon.
    pub(super) fn is_urgent(&self, view: ClusterView) -> bool {
        view.replica().log().total_bytes() as u64 / 2 >= self.local.threshold_bytes()
    }

    /// Returns whether this node has no data, or no majority can append entries, until a transfer
    /// ends. Throttling the transfer for the sake of waiting requests would then only make them
    /// wait longer.
    fn is_transfer_awaited(&self, view: ClusterView, applier: &Applier<M>) -> bool {
        if self.receiving.has_begun() {
            return applier.applied() == LogIndex(0);
        }
        let takes_entries = |node| {
            node == view.replica().id
                || (view.hears(node, Micros(0)) && !view.state().needs_snapshot(node))
        };
        self.sending.is_active()
            && states::quorum::remaining_fault_tolerance(view.replica().membership(), takes_entries)
                < 0
    }

    /// Returns how many bytes of the snapshot in progress should have been written by now, or
    /// `u64::MAX` if work on snapshots must not be throttled.
    pub fn pacing_target(&self, view: ClusterView, applier: &Applier<M>) -> u64 {
        let is_exporting =
            self.on_disk_machine_exports.as_ref().is_some_and(|exports| exports.is_taking());
        let is_late = (is_exporting || self.sending.is_active()) && self.is_urgent(view);
        // A database can be so large that throttling would leave a replica missing for hours.
        let is_refilling = self.on_disk_machine_exports.as_ref().is_some_and(|exports| {
            exports.has_followers() || self.sending.is_active() || self.receiving.has_begun()
        });
        if is_late
            || is_refilling
            || self.is_transfer_awaited(view, applier)
            || self.is_apply_paused_for_memory
        {
            u64::MAX
        } else {
            self.local.write_pacing_target_bytes(applier.bytes_since_snapshot())
        }
    }

    /// Returns the limit on the log in memory, in bytes. Only evicted entries keep their segments
    /// for a follower, so entries must be evicted before checkpoints make those segments obsolete.
    pub fn resident_bytes(&self, settings: &ServerSettings) -> usize {
        let on_disk = self
            .on_disk_machine_exports
            .as_ref()
            .and(usize::try_from(settings.snapshot_bytes / 4).ok());
        settings.resident_bytes.min(on_disk.unwrap_or(usize::MAX))
    }

    /// Sets how much log is kept for followers, based on the size of the snapshot that they would
    /// get instead. More is kept from the start of an export, whose size is not known yet, until
    /// the followers have caught up.
    pub fn update_log_retention(&mut self, replica: &mut Replica) {
        let least = self.local.log_retention_bytes();
        let Some(exports) = &mut self.on_disk_machine_exports else {
            return replica.config.pinned_bytes = least;
        };
        let usual = least.max(usize::try_from(exports.database_size / 2).unwrap_or(usize::MAX));
        if exports.newest().is_none() && replica.log().total_bytes() <= usual {
            exports.size = 0;
        }
        replica.config.pinned_bytes = match exports.is_taking() {
            true => usize::MAX,
            false => usual.max(self.local.log_retention_for_snapshot_size(exports.size)),
        };
    }
}
