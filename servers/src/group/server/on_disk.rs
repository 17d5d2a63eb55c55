//! The server's special handling of on-disk state machines. Their installed snapshots are
//! checkpoints, which must never leave the node: followers and backups get exports.

use std::path::Path;
use std::sync::Arc;

use messages::health::StateDigest;
use messages::{Entry, LogIndex, LogPosition, NodeId};
use states::{DiskReadRange, Input, Micros};

use super::Server;
use crate::group::api::{Snapshot, SnapshotError};
use crate::group::apply::disk_machine::OnDisk;
use crate::group::background::BackgroundTask;
use crate::group::health::local_state::HealthEvent;
use crate::group::snapshots::meta_at_applied_index;
use crate::machine::StateMachine;
use crate::storage::WalError;

/// An export is only started for a follower that was heard within this time.
const HEARD_WITHIN: Micros = Micros(2_000_000);

impl<M: StateMachine> Server<M> {
    /// Replays the sessions up to the database's position. Must be called before the first turn.
    pub(crate) fn replay_sessions(
        &mut self,
        read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        self.applier.replay(self.raft.replica.log(), read)
    }

    /// Returns the state machine, to take a digest of it.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.applier.machine
    }

    /// Returns the directory of the state machine's database, if it has one.
    pub fn machine_directory(&mut self) -> Option<&Path> {
        OnDisk::of(&mut self.applier.machine).map(|disk| disk.directory())
    }

    /// Like [`request_snapshot`](Server::request_snapshot), but for a snapshot that holds the whole
    /// state.
    pub fn request_export(&mut self) -> Option<LogIndex> {
        let index = self.request_snapshot()?;
        self.snapshots
            .on_disk_machine_exports
            .iter_mut()
            .for_each(|exports| exports.request(index, self.now));
        Some(index)
    }

    /// Returns the newest snapshot that holds the whole state.
    pub fn export(&self) -> Option<Snapshot> {
        let Some(exports) = &self.snapshots.on_disk_machine_exports else {
            return self.intact_snapshot();
        };
        exports.newest().map(|whole| Snapshot { position: whole.meta.position, bytes: whole.size })
    }

    pub(crate) fn take_export_error(&mut self) -> Option<SnapshotError> {
        self.snapshots.on_disk_machine_exports.as_mut()?.error.take()
    }

    pub(crate) fn hold_export(&mut self, position: LogPosition, reader: &Arc<()>) {
        self.snapshots
            .on_disk_machine_exports
            .iter_mut()
            .for_each(|exports| exports.hold(position, Arc::downgrade(reader)));
    }

    /// Returns the limit on the log in memory, in bytes. Only evicted entries keep their segments
    /// for a follower, so entries must be evicted before checkpoints make those segments obsolete.
    pub(super) fn resident_bytes(&self) -> usize {
        let on_disk = self
            .snapshots
            .on_disk_machine_exports
            .as_ref()
            .and(usize::try_from(self.settings.snapshot_bytes / 4).ok());
        self.settings.resident_bytes.min(on_disk.unwrap_or(usize::MAX))
    }

    /// Sets how much log is kept for followers, based on the size of the snapshot that they would
    /// get instead. More is kept from the start of an export, whose size is not known yet, until
    /// the followers have caught up.
    pub(super) fn update_log_retention(&mut self) {
        let (replica, least) = (&mut self.raft.replica, self.snapshots.local.log_retention_bytes());
        let Some(exports) = &mut self.snapshots.on_disk_machine_exports else {
            return replica.config.pinned_bytes = least;
        };
        let usual = least.max(usize::try_from(exports.database_size / 2).unwrap_or(usize::MAX));
        if exports.newest().is_none() && replica.log().total_bytes() <= usual {
            exports.size = 0;
        }
        replica.config.pinned_bytes = match exports.is_taking() {
            true => usize::MAX,
            false => usual.max(self.snapshots.local.log_retention_for_snapshot_size(exports.size)),
        };
    }

    /// Allows the database to delete the notes that the older of the two kept checkpoints covers.
    pub(super) fn release_notes(&mut self, placed: LogIndex) {
        let before = self.snapshot().map(|newest| newest.position.index);
        if let Some(disk) = OnDisk::of(&mut self.applier.machine)
            && let Some(older) = before.filter(|before| *before < placed)
        {
            disk.keep_notes_from(older);
        }
    }

    /// Handles a finished deep digest. A digest reads the whole database, so it also serves as a
    /// scrub.
    pub(super) fn on_digested(&mut self, digest: StateDigest) {
        let disk = OnDisk::of(&mut self.applier.machine);
        let failed = disk.and_then(|disk| Some((disk.digest_error()?.to_string(), disk.damage())));
        let Some((why, damage)) = failed else { return self.health.digests.on_digest(digest) };
        self.health.digests.on_failure(digest.check, why);
        if let Some(damage) = damage {
            self.record_finding(HealthEvent::Damaged(damage));
        }
    }

    pub(super) fn queue_for_snapshot(&mut self, mut followers: Vec<NodeId>) {
        let needs_no_data = |node: &mut NodeId| !self.kind_of(*node).holds_data();
        for witness in Vec::from_iter(followers.extract_if(.., needs_no_data)) {
            self.skip_witness_ahead(witness);
        }
        let covered = self.raft.replica.snapshot().map_or(LogIndex(0), |it| it.position.index);
        for follower in followers {
            let needed = self.first_snapshot_index(follower).max(covered);
            match &mut self.snapshots.on_disk_machine_exports {
                Some(exports) => exports.add_followers(vec![follower], needed, self.now),
                None if needed > covered && self.applier.is_trusted() => {
                    self.request_snapshot();
                    self.snapshots.awaiting_new_snapshot.push(follower);
                }
                None => self.snapshots.sending.add(vec![follower]),
            }
        }
    }

    /// Discards an export that is missing, or that a follower has found damaged.
    pub(super) fn discard_export(&mut self, position: LogPosition) {
        let Some(task) =
            self.snapshots.on_disk_machine_exports.as_mut().and_then(|it| it.discard(position))
        else {
            return;
        };
        self.outbox.tasks.push(task);
        let followers = self.snapshots.sending.take_waiting();
        self.queue_for_snapshot(followers);
    }

    /// Begins an export if one is wanted, starts sending to the followers that have one, and
    /// removes unused exports.
    pub(super) fn advance_exports(&mut self) {
        let Some(exports) = &mut self.snapshots.on_disk_machine_exports else { return };
        let (now, peers, sending) = (self.now, &self.peers, &mut self.snapshots.sending);
        let is_heard = |node| peers.last_heard_at(node).is_some_and(|at| now < at + HEARD_WITHIN);
        let served = exports.take_served(|node| sending.is_needed_by(node, self.raft.state()));
        sending.add(served);
        let awaited = exports.newest().filter(|_| sending.has_more()).map(|it| it.meta.position);
        let is_sent = |position| awaited == Some(position) || sending.is_sending(position);
        self.outbox.tasks.extend(exports.expire(now, is_sent));
        let silent = exports.take_silent(now, is_heard);
        if exports.is_due(now, self.applier.applied(), is_heard)
            && self.applier.is_trusted()
            && self.raft.effects().restored_snapshot_to_activate.is_none()
            && let Some(meta) = meta_at_applied_index(self.raft.replica.log(), &self.applier)
            && !meta.membership.voters.is_empty()
        {
            exports.on_begun(now);
            self.outbox.tasks.push(BackgroundTask::Take { meta, chunks: self.applier.export() });
        }
        silent.into_iter().for_each(|node| self.step(Input::SnapshotFailed(node)));
        self.update_log_retention();
    }
}
