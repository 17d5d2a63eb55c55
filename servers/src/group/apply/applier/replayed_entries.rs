//! Supplies the applier with entries that were left on disk at startup instead of being loaded.
//! Must never load an uncommitted entry: a leader may still replace it.

use messages::{Entry, LogIndex};
use states::{DiskReadRange, Log};

use super::Applier;
use crate::group::outcomes::hash_state;
use crate::group::outcomes::verifier::{Hashed, VerifierRole};
use crate::group::requests::pending::Requests;
use crate::machine::StateMachine;
use crate::storage::WalError;

impl<M: StateMachine> Applier<M> {
    /// Returns the last index that is applied or loaded.
    pub(crate) fn loaded_up_to(&self) -> LogIndex {
        LogIndex(self.applied.0 + self.loaded.len() as u64)
    }

    /// Returns how far towards `commit` entries can be applied without another disk read.
    pub(crate) fn last_available_index(&self, log: &Log, commit: LogIndex) -> LogIndex {
        let loaded = self.loaded_up_to();
        if loaded < log.last_evicted().index { commit.min(loaded) } else { commit }
    }

    /// Returns the next range to read from disk, if one is needed to reach `commit`.
    pub(crate) fn next_range_to_load(&self, log: &Log, commit: LogIndex) -> Option<DiskReadRange> {
        let piece = log.evicted().read_range_from(self.loaded_up_to().next())?;
        (piece.first.index <= commit)
            .then(|| DiskReadRange { last: piece.last.min(commit), ..piece })
    }

    /// Adds the entries that were read for the range from `next_range_to_load`.
    pub(crate) fn load(&mut self, entries: Vec<Entry>) {
        self.loaded.extend(entries);
    }

    /// Applies all entries up to `last` in steps of `budget`. Blocks on the disk.
    pub(crate) fn apply_all(
        &mut self,
        log: &Log,
        last: LogIndex,
        budget: usize,
        mut read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        while self.has_more(last) {
            if let Some(piece) =
                self.next_range_to_load(log, last).filter(|_| self.loaded.is_empty())
            {
                self.load(read(piece)?);
            }
            self.apply(
                log,
                &Requests::new(0),
                self.last_available_index(log, last),
                budget,
                self.time,
            );
        }
        Ok(())
    }

    /// Applies and verifies the whole log as a standalone node would. Blocks on the disk.
    ///
    /// # Errors
    /// If an entry cannot be read, or its result differs from the recorded one.
    pub(crate) fn apply_and_verify(
        &mut self,
        log: &Log,
        budget: usize,
        mut read: impl FnMut(DiskReadRange) -> Result<Vec<Entry>, WalError>,
    ) -> Result<(), WalError> {
        self.deployment
            .verifier_mut()
            .into_iter()
            .for_each(|verifier| verifier.set_role(VerifierRole::Leads));
        loop {
            self.apply_all(log, log.last().index, budget, &mut read)?;
            let applied = self.applied;
            self.check_state();
            let has_more = self.has_more(log.last().index);
            match (self.deployment.take_costly_digest(), self.deployment.verifier_mut()) {
                (Some((index, steps)), Some(verifier)) => {
                    verifier.on_hashed(index, Hashed::Own, hash_state(steps));
                    verifier.begin_deciding(applied);
                }
                (None, Some(verifier)) if !has_more && verifier.missed_check().is_some() => {
                    verifier.ignore_missed_check();
                    verifier.begin_deciding(applied);
                }
                _ if has_more => {}
                _ => break,
            }
        }
        self.check()?;
        self.deployment.check_reproduced(&self.machine)
    }
}
