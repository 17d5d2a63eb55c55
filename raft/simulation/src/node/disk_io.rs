//! A simulated node's disk, writer and background worker: what is queued, written and synced, and how
//! the disk fails.

use std::io;

use rand::RngExt;
use servers::background::tasks::{perform, restore_snapshot};
use servers::group::background::{BackgroundEvent, BackgroundTask};
use servers::group::outbox::{Job, Parcel};
use servers::group::server::Event;
use servers::machine::StateMachine;
use servers::storage::Disk;
use states::Space;
use states::random::SplitMix64;

use super::Node;
use crate::checks::Violation;
use crate::disk::{Fate, Room};

impl<M: StateMachine> Node<M> {
    /// Cuts the power: each unsynced sector is kept, lost or torn. To be followed by `kill`.
    pub fn lose_power(&mut self, random: &mut SplitMix64) {
        self.disk.crash(|| match random.random_range(0..10) {
            0..4 => Fate::Kept,
            4..9 => Fate::Lost,
            _ => Fate::Torn(random.random_range(0..512)),
        });
    }

    /// Returns whether the simulator is injecting disk failures, in which case a disk error is not
    /// a bug in the node.
    pub fn has_disk_fault(&self) -> bool {
        self.disk_fails || self.disk.is_full()
    }

    /// Whether the space on its disk is limited.
    pub fn disk_is_full(&self) -> bool {
        self.disk.is_full()
    }

    /// Lets `after` more operations of its disk succeed; all later ones fail, until the process
    /// ends or has started.
    pub fn fail_disk(&mut self, after: usize) {
        self.disk.fail_after(after, io::ErrorKind::Other);
        self.disk_fails = true;
    }

    /// Makes its disk fail right after the next rename, such as that of a complete snapshot.
    pub fn fail_disk_after_rename(&mut self) {
        self.disk.fail_after_rename();
        self.disk_fails = true;
    }

    /// Makes the next sync of its disk fail.
    pub fn fail_sync(&mut self) {
        if self.is_up() {
            self.disk.fail_sync();
            self.disk_fails = true;
        }
    }

    /// Limits its disk to a little more space, or to a few more operations that need space.
    pub fn fill_disk(&mut self, random: &mut SplitMix64) {
        self.flips.skips_note = true;
        let most = [66_000, 200_000][random.random_range(0..2)];
        self.disk.fill(match random.random_bool(0.7) {
            true => match random.random_range(0..most) {
                bytes if bytes % 3 == 0 => Room::Quota(bytes / 4),
                bytes => Room::Bytes(bytes),
            },
            false => Room::Operations(random.random_range(0..20)),
        });
    }

    /// Tells its server how much space the log has, as the writer does.
    pub fn report_space(&mut self, space: Space) {
        if let Some(up) = &mut self.up {
            up.mailbox.push(Event::Space(space));
        }
    }

    /// Ends the limit on its disk's space.
    pub fn free_disk(&mut self) {
        self.disk.free();
    }

    /// Makes its syncs slow until then.
    pub fn slow_syncs_until(&mut self, until: u64) {
        self.gray_until = until;
    }

    /// Whether its syncs are slow.
    pub fn has_slow_syncs(&self, now: u64) -> bool {
        now < self.gray_until
    }

    /// Ends all faults of its disk.
    pub fn repair_disk(&mut self) {
        self.disk.free();
        self.disk.heal();
        self.disk_fails = false;
        self.gray_until = 0;
    }

    /// Gives a task to its background worker.
    pub fn queue_background_task(&mut self, task: BackgroundTask) {
        if let Some(up) = &mut self.up {
            up.tasks.push_back(task);
        }
    }

    /// Whether its disk has a snapshot that another node has sent in this run, and that is not in
    /// place.
    pub fn has_received_file(&self) -> bool {
        let is_new = |name: &String| self.up.as_ref().is_some_and(|up| !up.found.contains(name));
        self.disk.list().iter().flatten().any(|name| is_received(name) && is_new(name))
    }

    /// Size of the files of snapshots that it was sent, whole or in part.
    pub(crate) fn received_bytes(&self) -> usize {
        let files = self.disk.contents();
        files.iter().filter(|(name, _)| is_received(name)).map(|(_, bytes)| bytes.len()).sum()
    }

    /// Whether its background worker has work.
    pub fn has_background_work(&self) -> bool {
        self.up.as_ref().is_some_and(|up| up.snapshot_files.is_taking() || !up.tasks.is_empty())
    }

    /// Whether its background worker restores a snapshot next.
    pub fn restores_next(&self) -> bool {
        matches!(self.up.as_ref().and_then(|up| up.tasks.front()), Some(BackgroundTask::Restore(_)))
    }

    /// Whether a snapshot was renamed into place and its directory not synced since.
    pub fn renames_snapshot(&self) -> bool {
        self.disk.has_unsynced_name(".snap")
    }

    /// Schedules a step of its background worker. Returns the run that it belongs to, or `None` if
    /// there is no work or a step is scheduled already.
    pub fn request_background_step(&mut self) -> Option<u32> {
        let up = self.up.as_mut().filter(|_| self.paused.is_none())?;
        if up.keeping || (up.tasks.is_empty() && !up.snapshot_files.is_taking()) {
            return None;
        }
        up.keeping = true;
        Some(self.run)
    }

    /// Lets the background worker do one task, or write one chunk of a snapshot. Returns whether this
    /// made an event for the server.
    pub fn go_on_keeping(&mut self, run: u32) -> Result<bool, Violation> {
        let Some(up) = self.up.as_mut().filter(|_| run == self.run) else { return Ok(false) };
        up.keeping = false;
        if self.paused.is_some() {
            return Ok(false);
        }
        // An export may repeat the position of a checkpoint, whose age counts.
        if let Some(BackgroundTask::Take { meta, .. }) = up.tasks.front()
            && up.server.snapshot().is_none_or(|newest| newest.position != meta.position)
        {
            up.history.snapshots.insert(meta.position.index, up.history.now);
        }
        let told = match up.tasks.pop_front() {
            None => {
                up.snapshot_files.write_next_chunk().map(|whole| whole.map(BackgroundEvent::Taken))
            }
            Some(BackgroundTask::Restore(whole)) => {
                let fresh = up.server.empty_state();
                restore_snapshot(&mut up.snapshot_files, &whole, fresh).map(|restored| {
                    if let Some(restored) = restored {
                        up.server.set_restored_state(whole.meta, restored);
                    }
                    Some(BackgroundEvent::Restored)
                })
            }
            Some(task) => perform(&mut up.snapshot_files, task),
        };
        let told = told.map_err(|error| error.to_string())?;
        let news = told.is_some();
        up.mailbox.extend(told.map(Event::Background));
        Ok(news)
    }

    /// Gives a job to its writer.
    pub fn queue_write(&mut self, job: Job) {
        if let Some(up) = &mut self.up {
            up.queued.push_back(job);
        }
    }

    /// Jobs that the writer has not taken yet.
    pub fn queued_writes(&self) -> usize {
        self.up.as_ref().map_or(0, |up| up.queued.len())
    }

    /// Whether it runs, and nothing is being written.
    pub fn is_at_rest(&self) -> bool {
        self.up
            .as_ref()
            .is_some_and(|up| !up.syncing && up.queued.is_empty() && up.undone.is_empty())
    }

    /// Closes the log at the end of a shutdown.
    pub fn close(&mut self) -> Result<(), Violation> {
        let Some(up) = &mut self.up else { return Ok(()) };
        self.promises.on_closed();
        up.rounds.close().map_err(|error| error.to_string())
    }

    /// Whether its writer waits for disk space.
    pub fn is_stalled(&self) -> bool {
        self.up.as_ref().is_some_and(|up| up.stalled)
    }

    /// Lets the log writer write this many jobs, or check for the disk space that it is waiting
    /// for. Returns the run in which the sync must complete, or `None` if there is nothing to sync.
    pub fn stage(&mut self, jobs: usize) -> Result<Option<u32>, Violation> {
        let Some(up) = self.up.as_mut().filter(|_| self.paused.is_none()) else { return Ok(None) };
        let looks = up.rounds.is_waiting_for_disk_space() && !self.disk.is_full();
        if up.syncing || (up.queued.is_empty() && !looks) {
            return Ok(None);
        }
        up.syncing = true;
        let mut writes = Vec::new();
        let mut written = Ok(());
        for _ in 0..jobs {
            let Some(job) = up.queued.pop_front() else { break };
            let write = job.write.clone();
            match up.rounds.stage_or_return_if_disk_full(job) {
                Ok(Some(job)) => {
                    up.queued.push_front(job);
                    up.stalled = true;
                    break;
                }
                Ok(None) => {}
                Err(error) => written = Err(error.to_string()),
            }
            if let Some(write) = write {
                self.promises.on_staged(&write);
                self.waited_for_room |= std::mem::take(&mut up.stalled) && written.is_ok();
                writes.push(write);
            }
            if written.is_err() {
                break;
            }
        }
        let written = written.and_then(|()| up.rounds.write().map_err(|error| error.to_string()));
        if let Some(write_history) = &mut self.write_history {
            write_history.on_written(&writes, &self.disk.take_writes());
        }
        written?;
        Ok(Some(self.run))
    }

    /// Completes the sync. Returns the votes and acknowledgements that were waiting for it and may
    /// now be sent.
    pub fn sync(&mut self, run: u32) -> Result<Option<Vec<Parcel>>, Violation> {
        let Some(up) = self.up.as_mut().filter(|_| run == self.run) else { return Ok(None) };
        up.sync_waits = self.paused.is_some();
        if up.sync_waits {
            return Ok(None);
        }
        let done = up.rounds.sync().map_err(|error| error.to_string())?;
        self.change = self.promises.on_synced();
        if let Some(write_history) = &mut self.write_history {
            write_history.on_synced();
        }
        up.syncing = false;
        up.mailbox.extend(done.last_durable_write.map(Event::Written));
        up.mailbox.extend(done.changed_disk_space_status.map(Event::Space));
        up.mailbox.extend(
            done.installed_snapshots
                .into_iter()
                .map(|kept| Event::Background(BackgroundEvent::InstalledSnapshot(kept))),
        );
        Ok(Some(done.messages_ready_to_send))
    }

    /// Whether a write that had waited for disk space was done since the last call.
    pub fn take_waited_for_room(&mut self) -> bool {
        std::mem::take(&mut self.waited_for_room)
    }

    /// Returns the node's current run if a sync completed while the node was paused.
    pub fn deferred_sync(&self) -> Option<u32> {
        self.up.as_ref().filter(|up| up.sync_waits).map(|_| self.run)
    }

    /// Lets the writer, idle for a while, mark the end of the log: from then on a damaged last
    /// batch counts as damage, not as a torn tail.
    pub fn write_sync_marker(&mut self) -> Result<(), Violation> {
        let up = self.up.as_mut().filter(|up| !up.syncing && self.paused.is_none());
        let Some(up) = up else { return Ok(()) };
        up.rounds.write_sync_marker().map_err(|error| error.to_string())?;
        let places = self.disk.take_writes();
        if let Some(write_history) = self.write_history.as_mut().filter(|_| !places.is_empty()) {
            write_history.on_sync_marker(places);
        }
        Ok(())
    }
}

fn is_received(name: &str) -> bool {
    name.starts_with("received-")
}
