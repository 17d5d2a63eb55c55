//! How a server limits its memory use: it drops its old state while it restores a large snapshot,
//! pauses applying while a copy of the state is read, and refuses entries that it cannot apply yet.

use std::io;

use messages::LogIndex;
use states::{Input, Role};

use super::Server;
use crate::group::background::BackgroundTask;
use crate::machine::StateMachine;
use crate::storage::WalError;

impl<M: StateMachine> Server<M> {
    /// Returns whether the state machine was dropped for a snapshot that is being restored.
    pub fn is_unloaded(&self) -> bool {
        self.applier.is_unloaded()
    }

    /// Returns whether the state machine was dropped for a snapshot that then failed to restore.
    /// The old state is still on disk.
    pub(crate) fn has_failed_restore_while_unloaded(&self) -> bool {
        self.is_unloaded() && !self.snapshots.receiving.has_file()
    }

    /// Pauses or resumes applying entries, for when changes would take too much memory. Requests
    /// wait meanwhile.
    pub fn apply_backpressure(&mut self, has_backpressure: bool) {
        self.snapshots.is_apply_paused_for_memory = has_backpressure;
        if has_backpressure {
            self.note_busy(self.now);
        }
    }

    /// Returns how many bytes of its snapshot a leader must have written by now to avoid refusing
    /// writes. Zero on other nodes.
    pub(crate) fn leader_snapshot_min_bytes(&self) -> u64 {
        let leads = self.state().role() == Role::Leader;
        if leads {
            self.snapshots.local.write_pacing_min_bytes(self.applier.bytes_since_snapshot())
        } else {
            0
        }
    }

    /// Returns the index up to which entries may be applied now.
    pub(super) fn last_applicable_index(&self) -> LogIndex {
        let waits = self.snapshots.is_apply_paused_for_memory
            || self.is_unloaded()
            || self.deploys.is_saving();
        let commit =
            self.applier.last_available_index(self.replica().log(), self.replica().commit_index());
        // A database must not get ahead of the log, from which a start rebuilds the sessions.
        let durable = if self.snapshots.on_disk_machine_exports.is_some() {
            self.replica().log().durable_index()
        } else {
            commit
        };
        if waits { self.applied() } else { commit.min(durable) }
    }

    /// Returns whether so many entries wait to be applied that new appends are dropped. The leader
    /// sends them again.
    pub fn has_apply_backlog(&self) -> bool {
        let (replica, resident) = (self.replica(), self.settings.resident_bytes);
        let most = resident.saturating_add(replica.config.uncommitted_bytes);
        replica.log().in_memory_bytes() > most && self.has_entries_to_apply()
    }

    /// Checks that all entries that were left on disk at startup could be read so far.
    ///
    /// # Errors
    /// If one could not be read. The node must exit, and its next start deals with the damage.
    pub fn check_replay(&self) -> Result<(), WalError> {
        let Some(position) = self.startup_log_replay.unreadable else { return Ok(()) };
        let why = io::Error::other("it has become unreadable since the node started");
        Err(WalError::new(format!("entry {position} of the log"), "replay", why))
    }

    /// Returns whether new entries have piled up behind those that were left on disk at startup.
    pub(super) fn outruns_replay(&self) -> bool {
        self.applied() < self.replica().log().last_evicted().index && self.has_apply_backlog()
    }

    /// Gives an unloaded server the restored state if the Raft core does not install the snapshot,
    /// because the log has caught up with it meanwhile. The core must know by then that it is
    /// committed.
    pub(super) fn install_if_unloaded(&mut self) {
        let is_left = |_: &_| {
            self.is_unloaded() && self.raft.effects().restored_snapshot_to_activate.is_none()
        };
        let restored = self
            .snapshots
            .receiving
            .restored()
            .filter(|meta| self.snapshots.receiving.file(meta).is_some());
        let Some(meta) = restored.filter(is_left).cloned() else { return };
        if meta.position.index > self.replica().commit_index() {
            return self.step(Input::SnapshotRestored(meta));
        }
        let whole = self.install(&meta);
        self.outbox.tasks.push(BackgroundTask::Discard(whole));
        self.request_snapshot(); // the entries before are not counted towards the next one
    }
}
