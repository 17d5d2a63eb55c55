//! Connects the snapshots with the Raft core and the outbox.

use messages::{Content, LogIndex, LogPosition, NodeId, SnapshotMeta, SnapshotPartReply, Term};
use states::{Input, Space};

use super::Server;
use crate::group::apply::disk_machine::OnDisk;
use crate::group::background::BackgroundTask;
use crate::group::deploys::repairs::needs_despite_log;
use crate::group::outcomes::records::before;
use crate::group::snapshots::{
    ReplicatedState, fitting_budget, meta_at_applied_index, witness_part,
};
use crate::machine::{Chunks, StateMachine};
use crate::storage::format::snapshot;
use crate::storage::snapshot_files::{InstalledSnapshot, Stored, Whole};

impl<M: StateMachine> Server<M> {
    /// Returns an empty state machine and sessions, into which a snapshot can be restored.
    pub fn empty_state(&self) -> ReplicatedState<M> {
        (self.applier.machine().fresh(), self.applier.sessions().fresh())
    }

    /// Returns whether this node has no data in memory, and would keep a snapshot's data there. It
    /// then has room to restore a snapshot that may turn out to be useless.
    pub(crate) fn has_room_for_snapshot(&self) -> bool {
        self.applied() == LogIndex(0) && self.snapshots.on_disk_machine_exports.is_none()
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
        self.snapshots.request(view!(self), self.applier.applied())
    }

    /// Takes the snapshot that is due, if there is one, and updates a witness's budget.
    pub(super) fn take_snapshot_if_due(&mut self) {
        let has_leader = self.state().leader(self.replica()).is_some();
        let (own, replica) = (&mut self.snapshots.local, &mut self.raft.replica);
        let task = match &mut self.snapshots.witness_compaction_candidates {
            None => {
                own.take_if_due((self.now, self.wall_time), replica, has_leader, &mut self.applier)
            }
            Some(points) => {
                points.advance(replica, &mut self.applier);
                replica.set_witness_bytes_used(points.unreleased(replica, &self.applier));
                own.take_witness_snapshot(self.now, points.next(replica))
            }
        };
        let task = self.deploys.begin_check(view!(self), &mut self.applier, &self.snapshots, task);
        self.outbox.tasks.extend(task);
    }

    /// Advances the exports and snapshot transfers that followers and backups need.
    pub(super) fn advance_snapshots(&mut self) {
        if self.settings.is_application() {
            self.snapshots.advance_empty_followers(&mut self.raft, &self.applier);
        }
        if self.snapshots.on_disk_machine_exports.is_some() {
            let silent =
                self.snapshots.advance_exports(view!(self), &mut self.applier, &mut self.outbox);
            silent.into_iter().for_each(|node| self.step(Input::SnapshotFailed(node)));
            self.snapshots.update_log_retention(&mut self.raft.replica);
        }
        let failed = self.snapshots.sending.drop_stale_transfers(self.now, self.raft.state());
        failed.into_iter().for_each(|failed| self.step(failed));
        if self.checks.withholds_snapshots(self.view()) {
            self.snapshots.sending.abort().into_iter().for_each(|failed| self.step(failed));
        }
        self.snapshots.advance_sending(view!(self), &mut self.outbox);
        for witness in self.snapshots.take_late_witnesses(self.now) {
            self.step(Input::SnapshotFailed(witness)); // the Raft core tries again
        }
    }

    /// Returns two equal copies of the state, which must be between entries.
    pub(crate) fn state_copies(&mut self) -> Option<(SnapshotMeta, [Box<dyn Chunks>; 2])> {
        let meta = meta_at_applied_index(self.raft.replica.log(), &self.applier);
        let may_copy = match self.snapshots.on_disk_machine_exports {
            Some(_) => self.applier.deployment.is_trusted(), // as for an export: it has no checks
            None => self.applier.deployment.may_store(),
        };
        let meta = meta.filter(|_| may_copy && !self.replica().is_witness())?;
        Some((meta, [self.applier.export(), self.applier.export()]))
    }

    /// Handles a snapshot that the writer has installed: the log may now be compacted.
    pub(super) fn on_snapshot_installed(
        &mut self,
        InstalledSnapshot { whole, obsolete }: InstalledSnapshot,
    ) {
        self.snapshots.obsolete_files.add(obsolete);
        // The database may delete the notes that the older of the two kept checkpoints covers.
        if let Some(disk) = OnDisk::of(&mut self.applier.machine)
            && let Some(older) = self.snapshots.newest().map(|it| it.position.index)
            && older < whole.meta.position.index
        {
            disk.keep_notes_from(older);
        }
        if let Some(damaged) = self.snapshots.local.on_installed(&whole) {
            self.snapshots.sending.abort().into_iter().for_each(|failed| self.step(failed));
            if damaged != whole.meta.position {
                self.outbox.tasks.push(BackgroundTask::Remove(vec![snapshot::name(damaged)]));
            }
        }
        self.snapshots.update_log_retention(&mut self.raft.replica);
        let covered = whole.meta.position.index;
        self.step(Input::SnapshotTaken(whole.meta));
        // The records of later entries stay, since a follower may still get those entries.
        if let Some(verifier) = self.applier.deployment.verifier_mut() {
            let affordable =
                verifier.records.first_within(self.settings.resident_bytes).min(covered);
            verifier.records.compact(self.raft.replica.log().base().index.max(affordable));
        }
    }

    pub(super) fn remove_obsolete(&mut self) {
        let is_pinned = self.replica().retains_compactable_entries_on_disk()
            && self.replica().disk_space() == Space::Enough;
        let is_sent = |position| self.snapshots.sending.is_sending(position);
        self.outbox.tasks.extend(self.snapshots.obsolete_files.release(is_pinned, is_sent));
        let reached = match self.applier.deployment.verifier() {
            Some(verifier) if let Some(check) = verifier.snapshot_to_compare() => before(check),
            Some(verifier) if verifier.is_halted() => self.applied(),
            _ => self.replica().commit_index(),
        };
        self.outbox.tasks.extend(self.snapshots.receiving.abandon(reached));
    }

    /// Queues this turn's snapshot parts for writing, if the Raft core wants them. If the snapshot
    /// is already complete here, tells its sender instead.
    pub(super) fn receive_parts(&mut self, wanted: &[(NodeId, LogPosition)]) {
        let parts = self.snapshots.receiving.take_parts().into_iter();
        for (from, part) in parts {
            if let Some(verifier) = self.applier.deployment.verifier_mut() {
                verifier.on_snapshot_offered(part.meta.position.index);
            }
            let is_repair = self.view().other_leader() == Some(from)
                && needs_despite_log(self.view(), &self.applier, &part.meta);
            if !is_repair && !wanted.contains(&(from, part.meta.position)) {
                continue;
            }
            if self.snapshots.receiving.file(&part.meta).is_some() {
                let reply =
                    SnapshotPartReply { position: part.meta.position, next_offset: part.file_size };
                self.outbox.send(from, Content::SnapshotPartReply(reply));
            } else if !self.is_unloaded() {
                let part = match self.replica().is_witness() {
                    true => witness_part(self.settings.cluster, part),
                    false => part,
                };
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
        self.outbox.send(from, Content::SnapshotPartReply(reply));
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
        if needs_despite_log(self.view(), &self.applier, &meta) {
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
        if restored.is_none() {
            self.deploys.on_snapshot_unreadable(&mut self.applier, self.now);
        }
        self.step(restored.clone().map(Input::SnapshotRestored));
        let is_needed = restored.is_some_and(|it| {
            self.is_unloaded() || needs_despite_log(self.view(), &self.applier, &it)
        });
        if self.raft.effects().restored_snapshot_to_activate.is_none() && !is_needed {
            self.outbox.tasks.extend(self.snapshots.receiving.keep_restored(None));
            self.outbox.tasks.extend(self.snapshots.receiving.keep_file(None));
        }
    }

    /// Replaces the state machine and sessions by the restored snapshot. Returns its file or its
    /// checkpoint, which must be installed before the log refers to it.
    pub(super) fn install(&mut self, meta: &SnapshotMeta) -> Whole {
        let (restored, whole) = self.snapshots.receiving.install(meta);
        self.checks.digests.on_installed();
        let is_first_state = self.snapshot().is_none() && !self.checks.own().has_caught_up();
        self.deploys.drop_held_snapshot(&mut self.snapshots);
        self.deploys.note_repair(&self.applier, is_first_state, self.now);
        for id in self.applier.install(restored, meta) {
            self.time_out(id);
        }
        self.applier.machine().hosting().on_installed();
        let Some(disk) = OnDisk::of(&mut self.applier.machine) else { return whole };
        self.outbox.tasks.push(BackgroundTask::Discard(whole));
        disk.checkpoint.take().expect("the import has written one")
    }

    /// Lowers a witness's budget to what its disk can hold, or raises it again, given the free
    /// space in bytes. A full disk would stop writes without the leader ever applying
    /// `witness.abandon_after`.
    pub fn fit_budget_to_disk(&mut self, available: u64) {
        let Some(budget) = self.replica().witness_budget() else { return };
        let fitting = fitting_budget(available, budget.used);
        self.raft.replica.set_witness_byte_limit(self.settings.witness_log.min(fitting));
    }
}
