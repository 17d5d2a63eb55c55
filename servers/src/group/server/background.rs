//! Routes the results of background tasks to the part that handles each, or to the Raft core.

use messages::{Content, Entry, LogPosition};
use states::{Fetch, Input};

use super::Server;
use crate::group::background::BackgroundEvent;
use crate::machine::StateMachine;
use crate::storage::scrub::Found;

impl<M: StateMachine> Server<M> {
    pub(super) fn on_background_event(&mut self, event: BackgroundEvent) {
        match event {
            BackgroundEvent::Taken(taken) => match &mut self.snapshots.on_disk_machine_exports {
                Some(exports) => exports.on_taken(taken, self.now),
                None => {
                    self.outbox.jobs.extend(self.snapshots.local.on_write_finished(taken, self.now))
                }
            },
            BackgroundEvent::Checkpointed(taken, size) => {
                self.snapshots
                    .on_disk_machine_exports
                    .iter_mut()
                    .for_each(|exports| exports.database_size = size);
                self.outbox.jobs.extend(self.snapshots.local.on_write_finished(taken, self.now));
            }
            BackgroundEvent::InstalledSnapshot(in_place) => self.on_snapshot_installed(in_place),
            BackgroundEvent::Stored { from, term, meta, stored } => {
                self.on_stored(from, term, &meta, stored)
            }
            BackgroundEvent::Read { to, position, offset, bytes } => {
                let (term, read) = (self.replica().term(), (to, position, offset));
                match self.snapshots.sending.on_read(self.now, term, self.raft.state(), read, bytes)
                {
                    Some(Ok(part)) => self.outbox.send(to, Content::SnapshotPart(part)),
                    Some(Err(failed)) => {
                        if self.snapshot().is_some_and(|newest| newest.position == position) {
                            self.snapshots.local.request_scrub();
                        }
                        self.snapshots.discard_export(
                            view!(self),
                            &self.applier,
                            &mut self.outbox,
                            position,
                        );
                        self.step(failed);
                    }
                    None => {}
                }
            }
            BackgroundEvent::Fetched(fetch, entries) => self.on_fetched(fetch, entries),
            BackgroundEvent::Loaded(piece, entries) => {
                self.startup_log_replay.on_loaded(piece, entries, &mut self.applier);
            }
            BackgroundEvent::Restored => self.on_restored(),
            BackgroundEvent::Digested(digest) => {
                self.checks.on_digest(digest, &mut self.applier.machine, &mut self.outbox);
                self.act_on_findings();
            }
            BackgroundEvent::StateHashed(index, hashed, state) => {
                self.applier.deployment.on_hashed(index, hashed, state)
            }
            BackgroundEvent::NotDigested(check, why) => self.checks.digests.on_failure(check, why),
            BackgroundEvent::Scrub(only, found) => {
                self.checks.on_scrub_finished(only, self.now);
                self.on_scrub(only, found);
            }
            BackgroundEvent::Probed(found) => self.on_scrub(None, found),
        }
    }

    /// Passes entries that were read from disk to the Raft core. Empty if the log could not be
    /// read.
    fn on_fetched(&mut self, fetch: Fetch, entries: Vec<Entry>) {
        let covered = self.snapshot().map(|newest| newest.position.index);
        let is_unapplied = fetch.first.index > self.applied()
            && self.replica().log().contains_position(fetch.first);
        if entries.is_empty() && is_unapplied {
            self.startup_log_replay.unreadable = Some(fetch.first);
        } else if entries.is_empty() && covered < Some(fetch.first.index) {
            self.checks.request_scrub();
            self.request_snapshot();
        }
        self.step(Input::EntriesFetched(fetch, entries));
    }

    fn on_scrub(&mut self, only: Option<LogPosition>, mut found: Found) {
        let snapshots = std::mem::take(&mut found.snapshots);
        self.outbox.tasks.extend(self.snapshots.local.on_scrub_finished(only, snapshots));
        self.checks.on_log_read(&self.settings, found, &mut self.outbox);
        self.act_on_findings();
    }
}
