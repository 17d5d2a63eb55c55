//! Feature levels: versions of the rules by which log entries are applied. A release may change
//! these rules. The log itself records the level in effect, so that nodes running different
//! releases compute the same state from the same log.

use std::fmt;

/// A cluster-wide feature level: the version of the rules by which log entries are applied. Each
/// entry is applied by the rules of the level that the log has reached at that entry, even if the
/// binary supports a higher level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u64);

impl Level {
    /// Feature level 1, which is assumed for a log that records no level and for a node that
    /// reports none. It is also the plain protocol of the nodes in other languages.
    pub const FIRST: Level = Level(1);

    /// Feature level 9, introduced by version 0.1.0 (commit d0e0c67). No release used levels 2 to 8.
    pub const NINTH: Level = Level(9);

    /// Feature level 10, introduced by version 0.2.0.
    pub const TENTH: Level = Level(10);

    /// Feature level 11, introduced by version 0.3.0.
    pub const ELEVENTH: Level = Level(11);

    /// Feature level 12, introduced by version 0.4.0.
    pub const TWELFTH: Level = Level(12);

    /// Feature level 13, introduced by version 0.5.0.
    pub const THIRTEENTH: Level = Level(13);

    /// Feature level 14, introduced by version 0.6.0.
    pub const FOURTEENTH: Level = Level(14);

    /// Feature level 15, introduced by version 0.7.0.
    pub const FIFTEENTH: Level = Level(15);

    /// The lowest feature level at which this binary serves clients. It replays entries of any
    /// level, but as a leader it first raises a lower level to this one.
    pub const OLDEST_SERVED: Level = Level::FOURTEENTH;

    /// The highest feature level that this binary supports.
    pub const NEWEST: Level = Level::FIFTEENTH;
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
