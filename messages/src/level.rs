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

    /// The level of version d0e0c67. `docs/levels.md` lists what it brings. No release has had a
    /// level between the first and this one.
    pub const NINTH: Level = Level(9);

    /// The level of version 0.2.0.
    pub const TENTH: Level = Level(10);

    /// The level of version 0.3.0.
    pub const ELEVENTH: Level = Level(11);

    /// The level of version 0.4.0.
    pub const TWELFTH: Level = Level(12);

    /// The level of version 0.5.0.
    pub const THIRTEENTH: Level = Level(13);

    /// The highest level that this program supports.
    pub const NEWEST: Level = Level::THIRTEENTH;

    /// Another name of [`Level::NINTH`].
    pub const SECOND: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const THIRD: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const FOURTH: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const FIFTH: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const SIXTH: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const SEVENTH: Level = Level::NINTH;
    /// Another name of [`Level::NINTH`].
    pub const EIGHTH: Level = Level::NINTH;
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
