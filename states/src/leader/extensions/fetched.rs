//! Entries on their way from the leader's disk to a follower. Must never take an entry that the log
//! does not hold: the disk also has those that were replaced.

use std::collections::VecDeque;

use messages::{Entry, LogIndex};

use crate::Log;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::leader) enum Fetched {
    #[default]
    Nothing,
    /// The disk is being read.
    Awaited,
    /// The disk does not have the entry at this index.
    Missing(LogIndex),
    /// Entries without a gap; at least one.
    Entries(VecDeque<Entry>),
}

impl Fetched {
    /// Keeps what was read from `first` on. Two entries with the same index and term are equal
    /// (paper, section 5.3).
    pub fn of(log: &Log, first: LogIndex, mut entries: Vec<Entry>) -> Fetched {
        let positions = entries.iter().map(|entry| entry.position).zip(first.0..);
        let held = positions.take_while(|(at, index)| at.index.0 == *index && log.holds(*at));
        entries.truncate(held.count());
        if entries.is_empty() { Fetched::Missing(first) } else { Fetched::Entries(entries.into()) }
    }

    /// Returns the entries from `first` on, if they are here: as many as fit into `bytes`, but at
    /// least one. Forgets those before.
    pub fn slice(&mut self, first: LogIndex, bytes: usize) -> Option<Vec<Entry>> {
        let Fetched::Entries(entries) = self else { return None };
        let place = entries.iter().position(|entry| entry.position.index == first)?;
        entries.drain(..place);
        Some(crate::log::fitting(entries.iter(), bytes).cloned().collect())
    }
}
