//! The snapshots of a state machine on disk. Each is as large as the data, so it is made only for a
//! follower or a backup, and removed soon after its last use.

use std::collections::BTreeMap;
use std::sync::Weak;

use messages::{LogIndex, LogPosition, NodeId};
use states::{Micros, Time};

use super::{MAX_RETRY_DELAY, RETRY_DELAY};
use crate::group::api::SnapshotError;
use crate::group::background::BackgroundTask;
use crate::os::log::{info, warn};
use crate::storage::snapshot_files::{SnapshotResult, Whole};

/// Time for which an unused export stays, so that an interrupted transfer can resume.
const LINGER: Micros = Micros(10_000_000);
/// Time after which a waiting follower that is not heard from is dropped.
const SILENT_FOLLOWER_TIMEOUT: Micros = Micros(2_000_000);
/// The pause after a failed export is this many times as long as the attempt.
const PAUSE_FACTOR: u64 = 4;

#[derive(Default)]
pub(crate) struct Exports {
    /// The finished exports, oldest first.
    files: Vec<Export>,
    /// When the export in progress began.
    begun: Option<Time>,
    /// The followers that wait, each with the index from which the log is kept for it, and since
    /// when.
    followers: BTreeMap<NodeId, (LogIndex, Time)>,
    /// The index that a backup needs, until an export covers it.
    wanted: Option<LogIndex>,
    retry: Time,
    /// Size of the last export in bytes, while a follower may still be catching up from it.
    pub size: u64,
    /// Size of the database at the last checkpoint, in bytes.
    pub database_size: u64,
    /// The error of the last failed export, until it is reported to those who wait.
    pub error: Option<SnapshotError>,
    /// The state machine's error in the last export.
    pub failure: Option<String>,
}

struct Export {
    whole: Whole,
    used: Time,
    readers: Vec<Weak<()>>,
}

impl Exports {
    pub fn newest(&self) -> Option<&Whole> {
        self.files.last().map(|export| &export.whole)
    }

    fn covered(&self) -> Option<LogIndex> {
        self.newest().map(|whole| whole.meta.position.index)
    }

    pub fn has_followers(&self) -> bool {
        !self.followers.is_empty()
    }

    pub fn is_taking(&self) -> bool {
        self.begun.is_some()
    }

    /// Asks for an export that covers `index`.
    pub fn request(&mut self, index: LogIndex, now: Time) {
        match self.files.last_mut().filter(|it| it.whole.meta.position.index >= index) {
            Some(export) => export.used = now,
            None => self.wanted = Some(index),
        }
    }

    pub fn add_followers(&mut self, followers: Vec<NodeId>, kept_from: LogIndex, now: Time) {
        self.followers.extend(followers.into_iter().map(|node| (node, (kept_from, now))));
    }

    /// Forgets the followers that need no export any more. Returns those for which there is one.
    pub fn take_served(&mut self, needs: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        self.followers.retain(|node, _| needs(*node));
        let covered = self.covered();
        let served = self.followers.extract_if(.., |_, (index, _)| Some(*index) <= covered);
        served.map(|(node, _)| node).collect()
    }

    /// Removes and returns the waiting followers that have been silent too long, so that the log is
    /// not kept for them.
    pub fn take_silent(&mut self, now: Time, is_heard: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let silent = self.followers.extract_if(.., |node, (_, at)| {
            now >= *at + SILENT_FOLLOWER_TIMEOUT && !is_heard(*node)
        });
        silent.map(|(node, _)| node).collect()
    }

    /// Returns whether an export of the state after `applied` is to begin.
    pub fn is_due(&self, now: Time, applied: LogIndex, is_heard: impl Fn(NodeId) -> bool) -> bool {
        let waits = |(node, (index, _)): (&NodeId, &(LogIndex, Time))| {
            Some(*index) > self.covered() && is_heard(*node)
        };
        (self.wanted.is_some() || self.followers.iter().any(waits))
            && !self.is_taking()
            && (now >= self.retry || self.wanted.is_some())
            && Some(applied) > self.covered()
    }

    pub fn on_begun(&mut self, now: Time) {
        self.begun = Some(now);
    }

    pub fn on_taken(&mut self, taken: SnapshotResult, now: Time) {
        let took = now - self.begun.take().unwrap_or(now);
        let error = match taken {
            SnapshotResult::Whole(whole) => {
                info!("exported the database up to {}, {} bytes", whole.meta.position, whole.size);
                self.wanted.take_if(|index| *index <= whole.meta.position.index);
                (self.size, self.failure) = (whole.size, None);
                return self.files.push(Export { whole, used: now, readers: Vec::new() });
            }
            SnapshotResult::NoSpace { why } => {
                warn!("no space left for an export of the database: {why}");
                SnapshotError::NoSpace
            }
            SnapshotResult::Failed { why } => {
                warn!("discarded an export, since the state machine has failed: {why}");
                SnapshotError::StateMachineFailed(self.failure.insert(why).clone())
            }
        };
        let pause = Micros(took.0 * PAUSE_FACTOR).clamp(RETRY_DELAY, MAX_RETRY_DELAY);
        (self.error, self.wanted, self.retry) = (Some(error), None, now + pause);
    }

    /// Keeps an export as long as this reader exists.
    pub fn hold(&mut self, position: LogPosition, reader: Weak<()>) {
        if let Some(export) = self.files.iter_mut().find(|it| it.whole.meta.position == position) {
            export.readers.retain(|other| other.strong_count() > 0 && !other.ptr_eq(&reader));
            export.readers.push(reader);
        }
    }

    /// Removes the exports that have not been used for a while.
    pub fn expire(
        &mut self,
        now: Time,
        is_sent: impl Fn(LogPosition) -> bool,
    ) -> Option<BackgroundTask> {
        for export in &mut self.files {
            let is_read = export.readers.iter().any(|reader| reader.strong_count() > 0);
            if is_read || is_sent(export.whole.meta.position) {
                export.used = now;
            }
        }
        self.remove(|export| now >= export.used + LINGER)
    }

    /// Removes an export that may be damaged.
    pub fn discard(&mut self, position: LogPosition) -> Option<BackgroundTask> {
        self.remove(|export| export.whole.meta.position == position)
    }

    fn remove(&mut self, goes: impl FnMut(&mut Export) -> bool) -> Option<BackgroundTask> {
        let names = Vec::from_iter(self.files.extract_if(.., goes).map(|it| it.whole.name));
        (!names.is_empty()).then_some(BackgroundTask::Remove(names))
    }
}
