//! The work that has been applied since the leader admitted the current entry, from level 15 on.
//! Admission can only estimate what a write costs. This count bounds the damage of a wrong estimate
//! ("Admission" in `docs/internals/design.md`).

use std::collections::VecDeque;

use messages::LogIndex;

use crate::protocol::arguments;
use crate::protocol::limits::MAX_STEPS;

/// Marks the chunk of a snapshot that holds the backlog.
pub const MARK: &[u8] = b"backlog";

/// The most steps behind which a slow request still runs. A single request never exceeds them.
const MAX_BACKLOG_STEPS: u64 = MAX_STEPS as u64 / 8 * 9;

/// Entries share a record until it has this many steps, which keeps the records few.
const STEPS_PER_RECORD: u64 = MAX_BACKLOG_STEPS / 128;

/// The steps of the latest entries.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The last index and the steps of each run of entries, oldest first.
    records: VecDeque<(LogIndex, u64)>,
    total_steps: u64,
}

impl Backlog {
    /// Forgets the entries up to `applied`.
    #[inline]
    pub fn start_after(&mut self, applied: LogIndex) {
        while let Some((_, steps)) = self.records.pop_front_if(|(last, _)| *last <= applied) {
            self.total_steps -= steps;
        }
    }

    /// Counts the steps of a request in the entry at `index`.
    #[inline]
    pub fn add(&mut self, index: LogIndex, steps: u64) {
        let steps = steps.min(MAX_STEPS.into());
        self.total_steps += steps;
        match self.records.back_mut() {
            Some(last) if last.1 < STEPS_PER_RECORD => *last = (index, last.1 + steps),
            _ => self.records.push_back((index, steps)),
        }
    }

    #[inline]
    pub fn is_excessive(&self) -> bool {
        self.total_steps > MAX_BACKLOG_STEPS
    }

    /// Returns the chunk for a snapshot, unless there is no backlog.
    pub fn chunk(&self) -> Option<Vec<u8>> {
        let numbers = self.records.iter().flat_map(|(last, steps)| [last.0, *steps]);
        let bytes = Vec::from_iter(numbers.flat_map(u64::to_le_bytes));
        (!bytes.is_empty()).then(|| arguments::encode([MARK, &bytes]))
    }

    /// Restores a chunk, given without its mark; `None` if it is invalid.
    pub fn read(bytes: &[u8]) -> Option<Backlog> {
        let (numbers, []) = bytes.as_chunks() else { return None };
        let (records, []) = numbers.as_chunks() else { return None };
        let mut backlog = Backlog::default();
        for [last, steps] in records.iter().map(|record| record.map(u64::from_le_bytes)) {
            backlog.total_steps += u64::from(u32::try_from(steps).ok()?);
            backlog.records.push_back((LogIndex(last), steps));
        }
        Some(backlog)
    }
}
