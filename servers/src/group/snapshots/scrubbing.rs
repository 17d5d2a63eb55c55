//! Verifies the file of the newest snapshot, so that a corrupt one is replaced before it is needed.

use messages::LogPosition;

use super::LocalSnapshots;
use crate::group::background::BackgroundTask;
use crate::os::log::warn;
use crate::storage::Damage;
use crate::storage::format::snapshot;

/// Whether the newest snapshot's file is believed to be intact.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum FileIntegrity {
    /// There is no sign that the file is corrupt.
    #[default]
    Intact,
    /// The file must be scrubbed (read back and verified), which has not started yet.
    NeedsScrub,
    /// A background task is reading the file to verify it.
    Scrubbing,
    /// The file is corrupt, and must be replaced by a new snapshot of the in-memory state.
    Damaged,
}

impl LocalSnapshots {
    /// Returns whether the newest snapshot's file is neither corrupt nor awaiting verification.
    pub fn is_file_intact(&self) -> bool {
        self.file_integrity == FileIntegrity::Intact
    }

    /// Requests that the newest snapshot's file, if any, be read back and checked for corruption.
    pub fn request_scrub(&mut self) {
        if self.is_file_intact() && self.newest.is_some() {
            self.file_integrity = FileIntegrity::NeedsScrub;
        }
    }

    /// Returns the task that verifies the newest snapshot's file, if that has been requested.
    pub fn start_requested_scrub(&mut self) -> Option<BackgroundTask> {
        (self.file_integrity == FileIntegrity::NeedsScrub).then(|| {
            self.file_integrity = FileIntegrity::Scrubbing;
            BackgroundTask::Scrub(Some(self.newest_position()))
        })
    }

    /// Handles the result of a corruption check of the snapshot at `only`, or of all files. Marks
    /// the newest snapshot for replacement if it is damaged. Returns a task that deletes damaged
    /// older ones.
    pub fn on_scrub_finished(
        &mut self,
        only: Option<LogPosition>,
        damaged: Vec<(LogPosition, Damage)>,
    ) -> Option<BackgroundTask> {
        let newest = self.newest_position();
        if only == Some(newest) && self.file_integrity == FileIntegrity::Scrubbing {
            self.file_integrity = FileIntegrity::Intact;
        }
        let mut older = Vec::new();
        for (position, damage) in damaged {
            if position.index < newest.index {
                warn!("{damage}; removing it, because a newer snapshot exists");
                older.push(snapshot::name(position));
            } else if position == newest && self.file_integrity != FileIntegrity::Damaged {
                warn!("{damage}; replacing it with a new snapshot of the in-memory state");
                self.file_integrity = FileIntegrity::Damaged;
            }
        }
        (!older.is_empty()).then_some(BackgroundTask::Remove(older))
    }
}
