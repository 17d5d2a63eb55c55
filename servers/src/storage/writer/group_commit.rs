//! Group commit: makes many of the log writer's jobs durable with one write and one sync.

use std::mem;

use states::Space;

use super::{Job, WriterResults};
use crate::storage::{Disk, KnownIncarnations, Wal, WalError};

/// The log writer's logic, without the thread. Buffers any number of jobs, and then makes all of
/// them durable with one write and one sync.
#[derive(Debug)]
pub struct GroupCommit<D: Disk> {
    wal: Wal<D>,
    /// Results of the staged jobs, which are held back until the next sync.
    results_awaiting_sync: WriterResults,
    /// The most recently staged incarnations, to be written to the superblock. Earlier staged
    /// values are skipped, because a slow disk would never catch up if each one were written.
    staged_incarnations: Option<KnownIncarnations>,
    /// The disk space status that was last reported to the node.
    reported_disk_space_status: Space,
    /// Whether a job is waiting for disk space. No later job may be tried before it.
    is_stalled_on_full_disk: bool,
}

impl<D: Disk> GroupCommit<D> {
    /// Creates a writer for an open log.
    pub fn new(wal: Wal<D>) -> GroupCommit<D> {
        GroupCommit {
            wal,
            results_awaiting_sync: WriterResults::default(),
            staged_incarnations: None,
            reported_disk_space_status: Space::Enough,
            is_stalled_on_full_disk: false,
        }
    }

    /// Buffers a job's write, and holds back its messages until `sync`. If the disk is full,
    /// returns the job, which the caller must retry later, before any other job.
    pub fn stage_or_return_if_disk_full(&mut self, mut job: Job) -> Result<Option<Job>, WalError> {
        if let Some(whole) = job.snapshot_to_install.take() {
            self.results_awaiting_sync.installed_snapshots.push(self.wal.install_snapshot(whole)?);
        }
        if let Some(write) = &job.write {
            let staged = self.wal.stage(write);
            self.is_stalled_on_full_disk = staged.is_err() && self.wal.is_usable();
            if self.is_stalled_on_full_disk {
                return Ok(Some(job));
            }
            staged?;
            self.results_awaiting_sync.last_durable_write = Some(write.id);
        }
        self.staged_incarnations = job.known_incarnations.or(self.staged_incarnations.take());
        self.results_awaiting_sync.messages_ready_to_send.extend(job.messages_after_sync);
        Ok(None)
    }

    /// Writes all staged data to the log file. If incarnations were staged, also syncs the log and
    /// updates the superblock.
    pub fn write(&mut self) -> Result<(), WalError> {
        let Some(known_incarnations) = self.staged_incarnations.take() else {
            return self.wal.write_staged();
        };
        self.sync_and_update_superblock(Some(known_incarnations))
    }

    /// Syncs the log, and then records its synced offset, and any given incarnations, in the
    /// superblock. In the opposite order, a power failure could leave the log shorter than
    /// recorded, which would look like corruption.
    fn sync_and_update_superblock(
        &mut self,
        known_incarnations: Option<KnownIncarnations>,
    ) -> Result<(), WalError> {
        self.wal.sync()?;
        let Some(mut superblock) = self.wal.manifest.lock().superblock.clone() else {
            return Ok(());
        };
        let known_incarnations =
            known_incarnations.unwrap_or_else(|| superblock.known_incarnations.clone());
        let (synced, is_idle) = (self.wal.synced_offset(), self.wal.ends_with_sync_marker());
        superblock.update(self.wal.disk(), known_incarnations, synced, is_idle)?;
        self.wal.manifest.lock().superblock = Some(superblock);
        Ok(())
    }

    /// Makes everything that was staged durable, and returns the results that have waited for it.
    pub fn sync(&mut self) -> Result<WriterResults, WalError> {
        self.write()?;
        self.wal.sync()?;
        let space = if self.is_stalled_on_full_disk {
            Space::Exhausted
        } else {
            self.wal.preallocate_and_check_space()
        };
        if mem::replace(&mut self.reported_disk_space_status, space) != space {
            self.results_awaiting_sync.changed_disk_space_status = Some(space);
        }
        Ok(mem::take(&mut self.results_awaiting_sync))
    }

    /// Returns whether the log waits for disk space. `sync` must then be called from time to time,
    /// even without jobs.
    pub fn is_waiting_for_disk_space(&self) -> bool {
        self.reported_disk_space_status != Space::Enough
    }

    /// Syncs the log, and appends an empty marker batch which records that the last batch is
    /// durable. Skips the marker if the disk is full. Call this after
    /// [`SYNC_MARKER_DELAY`](super::SYNC_MARKER_DELAY) without writes.
    pub fn write_sync_marker(&mut self) -> Result<(), WalError> {
        match self.wal.write_sync_marker() {
            Err(_) if self.wal.is_usable() => Ok(()),
            marked => marked.map(|_| ()),
        }
    }

    /// Records the end of the log at a clean shutdown. From then on, recovery treats any missing
    /// data as corruption instead of a torn write.
    pub fn close(&mut self) -> Result<(), WalError> {
        self.write_sync_marker()?;
        self.sync_and_update_superblock(None)
    }
}
