//! A place in a master's stream, as the link stores it: `REPLICATION-ID OFFSET DATABASE`.

use std::fmt;

/// A place between two commands, outside of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    pub id: String,
    /// The number of bytes before it.
    pub offset: u64,
    /// The selected database: a master that goes on repeats no `SELECT`.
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
