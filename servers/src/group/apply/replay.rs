//! Schedules the disk reads that load unapplied log entries after a restart. Must never hold more
//! than two ranges of entries: one is applied while the next is read.

use messages::{Entry, LogIndex, LogPosition};
use states::{DiskReadRange, Log};

use crate::group::apply::applier::Applier;
use crate::group::background::BackgroundTask;
use crate::machine::StateMachine;

pub(crate) struct Replay {
    /// Maximum size of one range, in bytes.
    bytes: usize,
    is_reading: bool,
    /// The index of the first entry in the range that was loaded last.
    last_range_start: LogIndex,
    /// An entry that is needed and cannot be read. No snapshot can replace it, as the entry is not
    /// applied.
    pub unreadable: Option<LogPosition>,
}

impl Replay {
    pub fn new(resident_bytes: usize) -> Replay {
        let bytes = DiskReadRange::DEFAULT_MAX_BYTES.min(resident_bytes / 2);
        Replay { bytes, is_reading: false, last_range_start: LogIndex(0), unreadable: None }
    }

    pub fn task(
        &mut self,
        log: &Log,
        commit: LogIndex,
        applier: &Applier<impl StateMachine>,
    ) -> Option<BackgroundTask> {
        if self.is_reading || applier.applied().next() < self.last_range_start {
            return None;
        }
        let piece = applier.next_range_to_load(log, commit)?;
        self.is_reading = true;
        Some(BackgroundTask::Load(DiskReadRange { max_bytes: self.bytes, ..piece }))
    }

    pub fn on_loaded(
        &mut self,
        DiskReadRange { first, .. }: DiskReadRange,
        entries: Vec<Entry>,
        applier: &mut Applier<impl StateMachine>,
    ) {
        self.is_reading = false;
        if first.index != applier.loaded_up_to().next() {
            return; // a snapshot was installed meanwhile
        }
        if entries.is_empty() {
            self.unreadable = Some(first);
        }
        self.last_range_start = first.index;
        applier.load(entries);
    }
}
