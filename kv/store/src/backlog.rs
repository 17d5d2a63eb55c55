//! The work that has been applied since the leader admitted the current entry, from level 15 on.
//! Admission can only estimate what a write costs. This count bounds the damage of a wrong estimate
//! (see the design notes in `servers/src/group/admission/mod.rs`).

use std::collections::VecDeque;

use messages::LogIndex;

use crate::protocol::arguments;

/// Marks the chunk of a snapshot that holds the backlog.
pub const MARK: &[u8] = b"backlog";

/// The most steps behind which a slow request still runs. The largest entry does not count, so that a
/// single long script or pipeline defers nothing.
const MAX_BACKLOG_STEPS: u64 = 1 << 27;

/// The most steps that requests which are usually quick may add to an excessive backlog.
const MAX_EXEMPT_STEPS: u64 = MAX_BACKLOG_STEPS / 2;

/// Entries share a record until it has this many steps, which keeps the records few.
const STEPS_PER_RECORD: u64 = MAX_BACKLOG_STEPS / 128;

/// The steps of the latest entries.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The last index and the steps of each run of entries, oldest first.
    records: VecDeque<(LogIndex, u64)>,
    total_steps: u64,
    /// The steps that were applied since the backlog became excessive.
    exempt_steps: u64,
}

impl Backlog {
    /// Forgets the entries up to `applied`. Returns whether the others have taken too much work.
    #[inline]
    pub fn is_excessive_after(&mut self, applied: LogIndex) -> bool {
        while let Some((_, steps)) = self.records.pop_front_if(|(last, _)| *last <= applied) {
            self.total_steps -= steps;
        }
        let largest = || self.records.iter().map(|(_, steps)| *steps).max().unwrap_or(0);
        let is_excessive = self.total_steps > MAX_BACKLOG_STEPS
            && self.total_steps - largest() > MAX_BACKLOG_STEPS;
        if !is_excessive {
            self.exempt_steps = 0;
        }
        is_excessive
    }

    /// Returns whether requests that are usually quick still run behind an excessive backlog.
    pub fn exempts_quick_requests(&self) -> bool {
        self.exempt_steps <= MAX_EXEMPT_STEPS
    }

    /// Counts the steps of a request in the entry at `index`.
    #[inline]
    pub fn add(&mut self, index: LogIndex, steps: u32, is_exempt: bool) {
        let steps = u64::from(steps);
        self.exempt_steps = self.exempt_steps.saturating_add(if is_exempt { steps } else { 0 });
        self.total_steps += steps;
        match self.records.back_mut() {
            Some(last) if last.0 == index || last.1 < STEPS_PER_RECORD => {
                *last = (index, last.1 + steps);
            }
            _ => self.records.push_back((index, steps)),
        }
    }

    /// Returns the chunk for a snapshot, unless there is no backlog.
    pub fn chunk(&self) -> Option<Vec<u8>> {
        let numbers = self.records.iter().flat_map(|(last, steps)| [last.0, *steps]);
        let bytes = Vec::from_iter(numbers.chain([self.exempt_steps]).flat_map(u64::to_le_bytes));
        (!self.records.is_empty()).then(|| arguments::encode([MARK, &bytes]))
    }

    /// Restores a chunk, given without its mark; `None` if it is invalid.
    pub fn read(bytes: &[u8]) -> Option<Backlog> {
        let (numbers, []) = bytes.as_chunks() else { return None };
        let (records, &[exempt]) = numbers.as_chunks() else { return None };
        let mut backlog =
            Backlog { exempt_steps: u64::from_le_bytes(exempt), ..Backlog::default() };
        for [last, steps] in records.iter().map(|record| record.map(u64::from_le_bytes)) {
            backlog.total_steps =
                backlog.total_steps.checked_add(steps).filter(|it| *it < 1 << 62)?;
            backlog.records.push_back((LogIndex(last), steps));
        }
        Some(backlog)
    }
}
