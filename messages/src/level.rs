//! Levels: versions of the rules by which log entries are applied. These rules may change with a
//! version of the program. The log itself states the level in force, so that programs of different
//! versions compute the same state from the same log.

use std::fmt;

/// A level of the log. An entry is applied by the rules of the level that the log has reached with
/// it, never by the newest rules that the program knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u64);

impl Level {
    /// The level of a log that states none, and of a node that reports none.
    pub const FIRST: Level = Level(1);

    /// Absolute times refer to the median wall clock (`Payload::Clock`); `GETEX` with `PERSIST`
    /// does not change a key without a time to live.
    pub const SECOND: Level = Level(2);

    /// Members can change (`Payload::Members`).
    pub const THIRD: Level = Level(3);

    /// A batch says where it comes from, and takes effect once though the log has it several times
    /// (`Item::Origin`).
    pub const FOURTH: Level = Level(4);

    /// Leaders may hold leases for reads (`Membership::lease`).
    pub const FIFTH: Level = Level(5);

    /// Nodes remember each other's starts ([`Introduction`](crate::Introduction)), and run their clients'
    /// reads themselves ([`ForwardOutcome::ReadAt`](crate::ForwardOutcome::ReadAt)).
    pub const SIXTH: Level = Level(6);

    /// A node that refuses its vote because the other log lacks entries sends them
    /// ([`Message::LentEntries`](crate::Message::LentEntries)).
    pub const SEVENTH: Level = Level(7);

    /// The store has several databases, more commands and longer strings, and its keys are in the same
    /// order on all nodes. Frames may be longer.
    pub const EIGHTH: Level = Level(8);

    /// The store has hashes, lists, sets and sorted sets.
    pub const NINTH: Level = Level(9);

    /// The highest level that this program supports.
    pub const NEWEST: Level = Level::NINTH;
}

impl Default for Level {
    fn default() -> Level {
        Level::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
