//! Connects the snapshot tables with the Raft core and the outbox.

use messages::{Content, LogIndex, LogPosition, NodeId, SnapshotMeta, SnapshotPartReply, Term};
use states::{Input, Micros, Space};

use super::Server;
use crate::group::api::{Snapshot, SnapshotError};
use crate::group::apply::disk_machine::OnDisk;
use crate::group::background::BackgroundTask;
use crate::group::snapshots::{ReplicatedState, meta_at_applied_index};
use crate::machine::{Chunks, StateMachine};
use crate::storage::format::snapshot;
use crate::storage::snapshot_files::{InstalledSnapshot, Stored, Whole};

/// Delay before a snapshot that ran out of disk space is retried, even if none is due.
const RETRY_WITH_SPACE: Micros = Micros(5_000_000);

impl<M: StateMachine> Server<M> {
    /// Returns an empty state machine and sessions, into which a snapshot can be restored.
    pub fn empty_state(&self) -> ReplicatedState<M> {
        (self.applier.machine().fresh(), self.applier.sessions().fresh())
    }

    /// Accepts the result of `BackgroundTask::Restore`. `BackgroundEvent::Restored` must follow.
    pub fn set_restored_state(&mut self, meta: SnapshotMeta, restored: ReplicatedState<M>) {
        self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(Some((meta, restored))));
    }

    /// Returns the machine that a snapshot has replaced. It may take long to drop.
    pub fn take_replaced(&mut self) -> Option<M> {
        self.applier.replaced.take()
    }

    /// Requests a snapshot of what is applied now, unless there is one. Returns the index that it
    /// will cover at least, or `None` if nothing was applied yet, as at a witness.
    pub fn request_snapshot(&mut self) -> Option<LogIndex> {
        if self.replica().is_witness() {
            return None;
        }
        self.snapshots.local.request_snapshot(self.applier.applied())
    }

    /// Drops the outcome records of compacted entries. The others stay, since a follower may still
    /// get their entries.
    fn compact_outcomes(&mut self) {
        let base = self.replica().log().base().index;
        self.applier.verifier_mut().into_iter().for_each(|it| it.records.compact(base));
    }

    /// Retries a snapshot that ran out of disk space, which clears the warning about it.
    pub(crate) fn on_enough_space(&mut self) {
        if self.snapshots.local.disk_full_at().is_some_and(|at| self.now >= at + RETRY_WITH_SPACE) {
            self.request_snapshot();
        }
    }

    pub(crate) fn next_snapshot_size(&self) -> u64 {
        self.snapshots.local.estimate_next_size(self.applier.bytes_since_snapshot())
    }

    /// Returns whether the state machine holds exactly the entries that count as applied.
    pub(crate) fn is_between_entries(&self) -> bool {
        self.applier.is_between_entries()
    }

    /// Returns two equal copies of the state, which must be between entries.
    pub(crate) fn state_copies(&mut self) -> Option<(SnapshotMeta, [Box<dyn Chunks>; 2])> {
        let meta = meta_at_applied_index(self.raft.replica.log(), &self.applier);
        let meta = meta.filter(|_| !self.replica().is_witness() && self.applier.is_trusted())?;
        Some((meta, [self.applier.export(), self.applier.export()]))
    }

    /// Returns the newest installed snapshot, unless its file is damaged or awaits verification.
    pub fn intact_snapshot(&self) -> Option<Snapshot> {
        self.snapshot().filter(|_| self.snapshots.local.is_file_intact())
    }

    /// Returns why a snapshot has failed since the last call, if one has.
    pub fn take_snapshot_error(&mut self) -> Option<SnapshotError> {
        self.snapshots.local.take_error()
    }

    /// Handles a snapshot that the writer has installed: the log may now be compacted.
    pub(super) fn on_snapshot_installed(
        &mut self,
        InstalledSnapshot { whole, obsolete }: InstalledSnapshot,
    ) {
        self.snapshots.obsolete_files.add(obsolete);
        self.release_notes(whole.meta.position.index);
        if let Some(damaged) = self.snapshots.local.on_installed(&whole) {
            self.snapshots.sending.abort().into_iter().for_each(|failed| self.step(failed));
            if damaged != whole.meta.position {
                self.outbox.tasks.push(BackgroundTask::Remove(vec![snapshot::name(damaged)]));
            }
        }
        self.update_log_retention();
        self.step(Input::SnapshotTaken(whole.meta));
        self.compact_outcomes();
    }

    pub(super) fn remove_obsolete(&mut self) {
        let is_pinned = self.replica().retains_compactable_entries_on_disk()
            && self.replica().disk_space() == Space::Enough;
        let is_sent = |position| self.snapshots.sending.is_sending(position);
        self.outbox.tasks.extend(self.snapshots.obsolete_files.release(is_pinned, is_sent));
        let reached =
            if self.applier.is_halted() { self.applied() } else { self.replica().commit_index() };
        self.outbox.tasks.extend(self.snapshots.receiving.abandon(reached));
    }

    /// Returns whether the log has grown so much that a follower must get its snapshot soon.
    fn is_snapshot_urgent(&self) -> bool {
        self.replica().log().total_bytes() as u64 / 2 >= self.snapshots.local.threshold_bytes()
    }

    /// Returns whether this node has no data, or no majority can append entries, until a transfer
    /// ends. Throttling the transfer for the sake of waiting requests would then only make them
    /// wait longer.
    fn is_transfer_awaited(&self) -> bool {
        if self.snapshots.receiving.has_begun() {
            return self.applied() == LogIndex(0);
        }
        let takes_entries = |node| {
            node == self.replica().id
                || (self.hears(node, Micros(0)) && !self.state().needs_snapshot(node))
        };
        self.snapshots.sending.is_active()
            && states::quorum::remaining_fault_tolerance(self.replica().membership(), takes_entries)
                < 0
    }

    /// Returns how many bytes of the snapshot in progress should have been written by now, or
    /// `u64::MAX` if work on snapshots must not be throttled.
    pub(crate) fn snapshot_pacing_target(&self) -> u64 {
        let is_exporting = self
            .snapshots
            .on_disk_machine_exports
            .as_ref()
            .is_some_and(|exports| exports.is_taking());
        let is_late =
            (is_exporting || self.snapshots.sending.is_active()) && self.is_snapshot_urgent();
        // A database can be so large that throttling would leave a replica missing for hours.
        let is_refilling = self.snapshots.on_disk_machine_exports.as_ref().is_some_and(|exports| {
            exports.has_followers()
                || self.snapshots.sending.is_active()
                || self.snapshots.receiving.has_begun()
        });
        if is_late
            || is_refilling
            || self.is_transfer_awaited()
            || self.snapshots.is_apply_paused_for_memory
        {
            u64::MAX
        } else {
            self.snapshots.local.write_pacing_target_bytes(self.applier.bytes_since_snapshot())
        }
    }

    /// Advances the exports and snapshot transfers that followers and backups need.
    pub(super) fn advance_snapshots(&mut self) {
        self.advance_empty_followers();
        self.advance_exports();
        self.advance_sending();
        self.expire_witness_snapshots();
    }

    /// Begins and continues the transfers to followers.
    fn advance_sending(&mut self) {
        let failed = self.snapshots.sending.drop_stale_transfers(self.now, self.raft.state());
        failed.into_iter().for_each(|failed| self.step(failed));
        if self.withholds_snapshots() {
            self.snapshots.sending.abort().into_iter().for_each(|failed| self.step(failed));
        }
        let (term, is_urgent) = (self.replica().term(), self.is_snapshot_urgent());
        let newest = match &self.snapshots.on_disk_machine_exports {
            Some(exports) => exports.newest().map(|whole| (&whole.meta, whole.size)),
            None => self.snapshots.local.newest().map(|(meta, size)| (meta, *size)),
        };
        for (to, part) in self.snapshots.sending.probe_offsets(self.now, term, newest) {
            self.send(to, Content::SnapshotPart(part));
        }
        let members = self.raft.replica.membership();
        while let Some(read) = self.snapshots.sending.next_read(self.now, is_urgent, members) {
            self.outbox.tasks.push(read);
        }
    }

    /// Queues this turn's snapshot parts for writing, if the Raft core wants them. If the snapshot
    /// is already complete here, tells its sender instead.
    pub(super) fn receive_parts(&mut self, wanted: &[(NodeId, LogPosition)]) {
        let parts = self.snapshots.receiving.take_parts().into_iter();
        for (from, part) in parts {
            let is_repair = self.other_leader() == Some(from) && self.needs_as_repair(&part.meta);
            if !is_repair && !wanted.contains(&(from, part.meta.position)) {
                continue;
            }
            if self.snapshots.receiving.file(&part.meta).is_some() {
                let reply =
                    SnapshotPartReply { position: part.meta.position, next_offset: part.file_size };
                self.send(from, Content::SnapshotPartReply(reply));
            } else if !self.is_unloaded() {
                let part = self.part_to_store(part);
                self.outbox.tasks.push(BackgroundTask::Store { from, part });
            }
        }
    }

    /// Acknowledges a part that was written.
    pub(super) fn on_stored(
        &mut self,
        from: NodeId,
        term: Term,
        meta: &SnapshotMeta,
        stored: Stored,
    ) {
        self.snapshots.receiving.on_stored(meta, &stored);
        // A part that has waited behind the last one must not make the leader begin again.
        let next_offset =
            self.snapshots.receiving.file(meta).map_or(stored.wanted, |whole| whole.size);
        let reply = SnapshotPartReply { position: meta.position, next_offset };
        self.send(from, Content::SnapshotPartReply(reply));
        if let Some(whole) = stored.whole {
            self.on_received(from, term, whole);
        }
    }

    /// Asks the Raft core whether to restore a snapshot that was received completely.
    fn on_received(&mut self, from: NodeId, term: Term, whole: Whole) {
        let meta = whole.meta.clone();
        let needs_the_last =
            self.is_unloaded() || self.raft.effects().restored_snapshot_to_activate.is_some();
        if needs_the_last || self.snapshots.receiving.file(&meta).is_some() {
            return self.outbox.tasks.push(BackgroundTask::Discard(whole));
        }
        self.outbox.tasks.extend(self.snapshots.receiving.keep_file(Some(whole)));
        if self.replica().is_witness() {
            self.set_restored_state(meta, self.empty_state());
            return self.on_restored();
        }
        self.step(Input::SnapshotPart { from, term, meta: meta.clone(), complete: true });
        if self.raft.effects().snapshot_to_load_into_new_machine.is_some() {
            return;
        }
        if self.needs_as_repair(&meta) {
            self.begin_restore(&meta);
        } else {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None)); // it came too late
        }
    }

    /// Starts restoring a received snapshot. If it is large, the old state is dropped first.
    pub(super) fn begin_restore(&mut self, meta: &SnapshotMeta) {
        let Some(whole) = self.snapshots.receiving.file(meta) else { return };
        self.outbox.tasks.push(BackgroundTask::Restore(whole.clone()));
        // An append of the same turn may have made the snapshot useless.
        let is_ahead = whole.meta.position.index > self.raft.replica.commit_index();
        if is_ahead
            && whole.size >= self.settings.unloads_from
            && self.snapshots.on_disk_machine_exports.is_none()
        {
            self.applier.unload();
        }
    }

    /// Asks the Raft core whether to install a restored snapshot.
    pub(super) fn on_restored(&mut self) {
        let restored = self.snapshots.receiving.restored();
        if restored.is_some_and(|meta| self.snapshots.receiving.file(meta).is_none()) {
            // Another snapshot was received meanwhile and is being restored.
            return self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
        }
        self.snapshots.commit_at_restore_failure =
            restored.is_none().then(|| self.raft.replica.commit_index());
        let restored = restored.cloned();
        if restored.is_none() && self.applier.is_halted() {
            self.outcomes.repair_requests.on_ended(true, self.now);
        }
        self.step(restored.clone().map(Input::SnapshotRestored));
        let is_needed = restored.is_some_and(|it| self.is_unloaded() || self.needs_as_repair(&it));
        if self.raft.effects().restored_snapshot_to_activate.is_none() && !is_needed {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None));
        }
    }

    /// Replaces the state machine and sessions by the restored snapshot. Returns its file or its
    /// checkpoint, which must be installed before the log refers to it.
    pub(super) fn install(&mut self, meta: &SnapshotMeta) -> Whole {
        let (restored, whole) = self.snapshots.receiving.install(meta);
        self.health.digests.on_installed();
        self.note_repair();
        for id in self.applier.install(restored, meta) {
            self.time_out(id);
        }
        self.applier.machine().on_installed();
        let Some(disk) = OnDisk::of(&mut self.applier.machine) else { return whole };
        self.outbox.tasks.push(BackgroundTask::Discard(whole));
        disk.checkpoint.take().expect("the import has written one")
    }
}
