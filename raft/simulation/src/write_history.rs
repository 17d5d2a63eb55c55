//! Records every batch written to a node's log: the state of the log after it, where it lies on the
//! disk, and how many batches were durable when it was written. From that it is known what a
//! damaged disk still proves, without reading the log.
//!
//! A batch is *proven* if a later one, written after the first was synced, is durable and
//! undamaged: a start that finds the later one knows that the first must be there.

use messages::Entry;
use states::{HardState, Write};

use crate::checks::hash_time_and_payload;
use crate::disk::Extent;
use crate::recording_machine::extend_hash;

/// The state of a log at some time: hard state, length, and a hash of all entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct State {
    hard_state: HardState,
    entries: usize,
    hash: u64,
}

#[derive(Debug)]
struct Batch {
    after: State,
    /// Number of batches that were durable when this one was written.
    synced_before: usize,
    /// The ranges of the disk to which it was written, perhaps together with other batches.
    places: Vec<Extent>,
}

/// All batches that the log holds, or may hold after a crash.
#[derive(Debug, Default)]
pub struct WriteHistory {
    batches: Vec<Batch>,
    /// For each entry, a hash of the log up to and including it.
    hashes: Vec<u64>,
    /// Number of batches that are durable.
    synced: usize,
}

impl WriteHistory {
    /// Batches were written together, to these places.
    pub fn on_written(&mut self, writes: &[Write], places: &[Extent]) {
        for write in writes {
            if let Some(first) = write.entries.first() {
                self.hashes.truncate(first.position.index.0 as usize - 1);
                extend(&mut self.hashes, &write.entries);
            }
            self.add(write.hard_state, places.to_vec());
        }
    }

    /// A batch without content was written and synced.
    pub fn on_sync_marker(&mut self, places: Vec<Extent>) {
        self.add(self.last().hard_state, places);
        self.on_synced();
    }

    fn add(&mut self, hard_state: HardState, places: Vec<Extent>) {
        let after = state(hard_state, &self.hashes);
        self.batches.push(Batch { after, synced_before: self.synced, places });
    }

    /// A sync has returned that covers all batches.
    pub fn on_synced(&mut self) {
        self.synced = self.batches.len();
    }

    /// The node has opened its log and found this. Batches that the log does not hold are
    /// forgotten.
    pub fn on_recovered(&mut self, hard_state: HardState, entries: &[Entry]) {
        let (found, hashes) = read(hard_state, entries);
        let held =
            (self.synced..=self.batches.len()).find(|count| self.state_after(*count) == found);
        self.batches.truncate(held.unwrap_or(self.synced));
        self.hashes = hashes;
        self.synced = self.batches.len();
    }

    /// Number of batches that are proven by what lies outside of the damaged places.
    pub fn proven_batches(&self, damaged: &[Extent]) -> usize {
        let touched = |place: &Extent| damaged.iter().any(|damage| damage.touches(place));
        let whole = |batch: &&Batch| !batch.places.iter().any(touched);
        let proofs = self.batches[..self.synced].iter().filter(whole);
        proofs.map(|batch| batch.synced_before).max().unwrap_or(0)
    }

    /// Number of durable batches.
    pub fn synced_batches(&self) -> usize {
        self.synced
    }

    /// Number of batches after which the log had exactly this state; `None` if it never had.
    pub fn batches_of(&self, hard_state: HardState, entries: &[Entry]) -> Option<usize> {
        let (found, _) = read(hard_state, entries);
        (0..=self.batches.len()).rev().find(|count| self.state_after(*count) == found)
    }

    fn state_after(&self, batches: usize) -> State {
        batches.checked_sub(1).map_or(State::default(), |last| self.batches[last].after)
    }

    fn last(&self) -> State {
        self.state_after(self.batches.len())
    }
}

fn extend(hashes: &mut Vec<u64>, entries: &[Entry]) {
    for entry in entries {
        let before = hashes.last().copied().unwrap_or(0);
        let term = entry.position.term.0.to_le_bytes();
        hashes.push(extend_hash(
            extend_hash(before, &term),
            &hash_time_and_payload(entry).to_le_bytes(),
        ));
    }
}

fn state(hard_state: HardState, hashes: &[u64]) -> State {
    let hash = hashes.last().copied().unwrap_or(0);
    State { hard_state, entries: hashes.len(), hash }
}

fn read(hard_state: HardState, entries: &[Entry]) -> (State, Vec<u64>) {
    let mut hashes = Vec::new();
    extend(&mut hashes, entries);
    (state(hard_state, &hashes), hashes)
}
