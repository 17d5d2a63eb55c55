//! The entries of a log that is being recovered. Must never keep more of them in memory than the
//! limit allows.

use std::collections::VecDeque;

use messages::{Entry, LogIndex, LogPosition};
use states::{EvictedEntries, Log};

/// Entries without a gap. Only the newest are in memory.
#[derive(Clone, Debug)]
pub(crate) struct Entries {
    evicted: EvictedEntries,
    newest: VecDeque<Entry>,
    /// Memory that `newest` takes, in bytes.
    memory: usize,
    /// The limit on `memory`.
    resident: usize,
}

impl Entries {
    pub fn new(resident: usize) -> Entries {
        Entries { evicted: EvictedEntries::default(), newest: VecDeque::new(), memory: 0, resident }
    }

    pub fn push(&mut self, entry: Entry) {
        self.memory += Log::entry_memory_bytes(&entry);
        self.newest.push_back(entry);
        while let Some(oldest) = self.newest.pop_front_if(|_| self.memory > self.resident) {
            self.memory -= Log::entry_memory_bytes(&oldest);
            self.evicted.add_entry_found_at_startup(oldest);
        }
    }

    pub fn last(&self) -> Option<LogPosition> {
        self.newest.back().map(|entry| entry.position).or(self.evicted.last())
    }

    pub fn holds(&self, position: LogPosition) -> bool {
        self.evicted.term_at(position.index) == Some(position.term)
            || self.newest.binary_search_by_key(&position, |entry| entry.position).is_ok()
    }

    /// Returns the entries in memory, which include all but batches and no-ops.
    pub fn in_memory(&self) -> impl Iterator<Item = &Entry> {
        self.evicted.metadata_entries().iter().chain(&self.newest)
    }

    pub fn clear(&mut self) {
        *self = Entries::new(self.resident);
    }

    pub fn forget_after(&mut self, index: LogIndex) {
        while let Some(entry) = self.newest.pop_back_if(|entry| entry.position.index > index) {
            self.memory -= Log::entry_memory_bytes(&entry);
        }
        self.evicted.remove_after(index);
    }

    pub fn forget_up_to(&mut self, index: LogIndex) {
        while let Some(entry) = self.newest.pop_front_if(|entry| entry.position.index <= index) {
            self.memory -= Log::entry_memory_bytes(&entry);
        }
        self.evicted.remove_up_to(index);
    }

    pub fn into_parts(self) -> (EvictedEntries, Vec<Entry>) {
        (self.evicted, self.newest.into())
    }
}
