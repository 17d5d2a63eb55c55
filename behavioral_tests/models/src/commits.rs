//! State Machine Safety and Leader Completeness (paper, Figure 3) for the models with larger steps.
//! Entries are compared by their positions, since a log may have dropped them.

use messages::{LogIndex, LogPosition, Term};
use states::{Log, Replica};

/// The committed entries, each with the term in which it was committed first.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(crate) struct Commits(Vec<(LogPosition, Term)>);

impl Commits {
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.0.len() as u64)
    }

    /// Checks what a node has committed, and adds what is new.
    pub fn record(&mut self, replica: &Replica) -> Result<(), &'static str> {
        let (log, commit) = (replica.log(), replica.commit_index());
        if self.0.iter().any(|(entry, _)| entry.index <= commit && !holds(log, *entry)) {
            return Err("two commits disagree");
        }
        for index in (self.last_index().0 + 1..=commit.0).map(LogIndex) {
            let term = log.term_at(index).ok_or("a commit is outside the log")?;
            self.0.push((LogPosition { term, index }, replica.term()));
        }
        Ok(())
    }

    /// Checks that a leader holds all entries that were committed in earlier terms.
    pub fn check_leader(&self, leader: &Replica) -> Result<(), &'static str> {
        let mut earlier = self.0.iter().filter(|(_, since)| *since < leader.term());
        let is_complete = earlier.all(|(entry, _)| holds(leader.log(), *entry));
        is_complete.ok_or("a leader lacks a committed entry")
    }
}

fn holds(log: &Log, entry: LogPosition) -> bool {
    entry.index < log.base().index || log.contains_position(entry)
}
