//! The applier's support for on-disk state machines: it commits between entries, and after a
//! restart it advances the sessions from the checkpoint to the database's position.

use messages::{Entry, LogPosition, SnapshotMeta};
use states::{DiskReadRange, Log, Micros};

use super::Applier;
use crate::group::apply::disk_machine::{OnDisk, Replies};
use crate::group::snapshots::TaggedChunks;
use crate::machine::{Applied, Chunks, StateMachine, Unreadable};
use crate::storage::WalError;
use crate::storage::snapshot_files::Checkpoint;

impl<M: StateMachine> Applier<M> {
    /// Replays the entries that the database has already applied, updating only the sessions.
    pub(crate) fn replay(
        &mut self,
        log: &Log,
        read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        let Some(disk) = OnDisk::of(&mut self.machine) else { return Ok(()) };
        let recorded = RecordedReplies(std::mem::take(&mut disk.recovered));
        let noted: usize = recorded.0.iter().map(|(_, reply)| reply.len()).sum();
        let mut replay = Applier::new((recorded, std::mem::take(&mut self.sessions)), None);
        (replay.applied, replay.level, replay.time) = (self.applied, self.level, self.time);
        replay.deployment.is_pristine = self.deployment.is_pristine;
        replay.apply_all(log, disk.position().index, usize::MAX, read)?;
        (self.applied, self.level, self.time) = (replay.applied, replay.level, replay.time);
        (self.sessions, self.logged) = (replay.sessions, replay.logged + noted as u64);
        self.machine.raise_level(self.level);
        self.deployment.is_pristine = replay.deployment.is_pristine;
        self.announce_version();
        Ok(())
    }

    /// Commits the applied entries to the database. The notes count towards the log's size, since
    /// only a checkpoint frees them.
    pub(super) fn commit(&mut self, log: &Log) {
        let is_wrong = self.deployment.is_wrong();
        if let Some(disk) = OnDisk::of(&mut self.machine)
            && !is_wrong
            && disk.position().index < self.applied
        {
            let term = log.term_at(self.applied).expect("it was just applied");
            self.logged += disk.commit(LogPosition { term, index: self.applied }, self.time) as u64;
        }
    }

    /// Returns a checkpoint at `applied`, unless the machine has failed or its state is in doubt.
    pub(crate) fn checkpoint(&mut self, meta: SnapshotMeta) -> Option<Checkpoint> {
        let is_trusted = self.deployment.is_trusted();
        let disk = OnDisk::of(&mut self.machine).filter(|_| is_trusted)?;
        let (directory, sync) = (disk.name(), disk.sync()?);
        (self.logged, self.worked) = (0, Micros(0));
        let chunks = Box::new(TaggedChunks::checkpoint(&self.sessions, &directory));
        Some(Checkpoint { meta, directory, sync, chunks })
    }

    pub(crate) fn is_between_entries(&self) -> bool {
        self.progress.is_none() && !self.is_unloaded
    }

    /// Returns the machine's data and the sessions as they are after `applied`.
    pub(crate) fn export(&mut self) -> Box<dyn Chunks> {
        Box::new(TaggedChunks::of(&mut self.machine, &self.sessions))
    }
}

/// A stand-in state machine that returns the replies recorded in the notes. A replay calls only
/// `apply`.
struct RecordedReplies(Replies);

impl StateMachine for RecordedReplies {
    fn apply(&mut self, at: Applied, _: &[u8], reply: &mut Vec<u8>) {
        if let Some((_, noted)) = self.0.pop_front_if(|(revision, _)| *revision == at.revision()) {
            reply.extend(noted);
        }
    }

    fn query(&self, _: &[u8], _: &mut Vec<u8>) {
        unreachable!()
    }

    fn fresh(&self) -> RecordedReplies {
        unreachable!()
    }

    fn snapshot(&mut self) -> Box<dyn Chunks> {
        unreachable!()
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), Unreadable> {
        unreachable!()
    }

    fn digest(&self) -> u64 {
        unreachable!()
    }
}
