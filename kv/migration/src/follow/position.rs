//! A position in a master's replication stream, as the link stores it: `REPLICATION-ID OFFSET
//! DATABASE`.

use std::fmt;

/// A position between two commands, outside of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub id: String,
    /// The number of bytes before this position.
    pub offset: u64,
    /// The selected database. It must be stored, since a master does not repeat `SELECT` when it
    /// resumes.
    pub database: u64,
}

impl Position {
    pub fn read(text: &str) -> Option<Position> {
        let mut words = text.split(' ');
        let id = words.next()?.to_owned();
        Some(Position {
            id,
            offset: words.next()?.parse().ok()?,
            database: words.next()?.parse().ok()?,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.id, self.offset, self.database)
    }
}
