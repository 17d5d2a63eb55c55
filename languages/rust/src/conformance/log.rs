//! The log of a played member: only the positions, as the rules look at nothing else.

use crate::proto::{AppendEntries, AppendEntriesReply, Entry};

/// An index with the term of its entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The index.
    pub index: u64,
    /// The term.
    pub term: u64,
}

/// Returns a position.
pub fn at(index: u64, term: u64) -> Position {
    Position { index, term }
}

/// A log whose beginning may be in a snapshot.
#[derive(Clone, Debug, Default)]
pub struct Log {
    base: Position,
    terms: Vec<u64>,
}

impl Log {
    /// Returns a log that begins behind a snapshot.
    pub fn behind(base: Position) -> Log {
        Log { base, terms: Vec::new() }
    }

    /// Returns the position of the last entry.
    pub fn last(&self) -> Position {
        let index = self.base.index + self.terms.len() as u64;
        at(index, *self.terms.last().unwrap_or(&self.base.term))
    }

    /// Returns the position with this index, or the nearest that there is.
    pub fn near(&self, index: u64) -> Position {
        let index = index.clamp(self.base.index, self.last().index);
        match index - self.base.index {
            0 => self.base,
            place => at(index, self.terms[place as usize - 1]),
        }
    }

    /// Returns whether the log has this position. What a snapshot covers counts as matching.
    pub fn has(&self, position: Position) -> bool {
        position.index < self.base.index || self.near(position.index) == position
    }

    /// Removes what is behind an index.
    pub fn cut(&mut self, index: u64) {
        self.terms.truncate(index.saturating_sub(self.base.index) as usize);
    }

    /// Adds an entry.
    pub fn push(&mut self, term: u64) {
        self.terms.push(term);
    }

    /// Takes entries, and answers as `raft.proto` says.
    pub fn take(&mut self, request: &AppendEntries) -> AppendEntriesReply {
        let previous = at(request.previous_index, request.previous_term);
        if !self.has(previous) {
            let mut found = self.near(previous.index);
            while found.term > previous.term && found != self.base {
                found = self.near(found.index - 1);
            }
            return AppendEntriesReply {
                matched: false,
                index: previous.index,
                try_index: found.index,
                try_term: found.term,
            };
        }
        for Entry { index, term, .. } in &request.entries {
            if !self.has(at(*index, *term)) {
                self.cut(index - 1);
                self.push(*term);
            }
        }
        let index = previous.index + request.entries.len() as u64;
        AppendEntriesReply { matched: true, index, ..AppendEntriesReply::default() }
    }
}
