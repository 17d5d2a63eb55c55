//! Newtypes for the ids and counters in messages and log entries, so that, for example, a term
//! cannot be passed as an index.

use std::fmt;

/// Declares a `u64` newtype that prints as its number.
macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Identifies a cluster, and is assigned when the cluster is created. Nodes drop frames from
    /// other clusters.
    ClusterId
}
number! {
    /// Identifies a node in messages and in the log. It is assigned when the node's data directory
    /// is created. Users refer to a node by its *name*, which the configuration maps to an id.
    NodeId
}
number! {
    /// An incarnation number, which identifies one lifetime of a node's process. The high 32 bits
    /// are a counter that increases at each start, and the low 32 bits are random. A node persists
    /// its incarnation number before it sends its first frame.
    #[doc(alias = "incarnation")]
    Boot
}
number! {
    /// Identifies one of the consensus groups that share a transport. The only group is zero.
    GroupId
}
number! {
    /// A term of Raft (paper, section 5.1). Zero is before the first election.
    Term
}
number! {
    /// Index of an entry in the log, from one. Zero is before the first entry.
    LogIndex
}
number! {
    /// The replicated clock that leaders stamp on entries, in microseconds since approximately the
    /// UNIX epoch. It never decreases along the log, and advances steadily even when wall clocks
    /// are adjusted. `Payload::WallClock` entries record the corresponding wall clock time.
    LogTime
}
number! {
    /// The sequence number of a leader's heartbeat broadcast, which followers echo in their
    /// replies. It increases by one with each broadcast.
    Round
}

number! {
    /// Identifies a client's session; unique within the log.
    SessionId
}
number! {
    /// The sequence number that a client assigns to a command within its session, starting at one.
    CommandNumber
}

/// The cap on the UNIX time, in seconds, from which an incarnation number is derived (in 2097). It
/// leaves room to increment the counter even if the clock is set absurdly far ahead.
const MAX_INCARNATION_UNIX_SECONDS: u64 = 0xF000_0000;

impl Boot {
    /// Returns the next incarnation number: the counter plus one, with `random` as the low 32 bits.
    pub fn next(self, random: u32) -> Boot {
        Boot((((self.0 >> 32) + 1) << 32) | u64::from(random))
    }

    /// Derives an incarnation number from the wall clock time `now`, in microseconds since the UNIX
    /// epoch. The high 32 bits hold the seconds, the next 20 the microseconds, and the low 12 are
    /// left zero for random bits.
    pub fn at(now: u64) -> Boot {
        Boot(
            ((now / 1_000_000).min(MAX_INCARNATION_UNIX_SECONDS) << 32) | ((now % 1_000_000) << 12),
        )
    }
}

impl Term {
    /// The term after this one.
    pub fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl LogTime {
    /// Returns how many microseconds the wall clock time `wall` is ahead of this log time.
    pub fn to_wall(self, wall: u64) -> i64 {
        let signed = |clock: u64| i64::try_from(clock).unwrap_or(i64::MAX);
        signed(wall).saturating_sub(signed(self.0))
    }
}

impl LogIndex {
    /// The index after this one.
    pub fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }
}

/// Position of an entry: its index and the term of the leader that made it. Printed as `5@3`: index
/// 5, term 3.
///
/// The derived order, term first, *is* the "up-to-date" order of the paper's section 5.4.1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The term of the leader that made the entry.
    pub term: Term,
    /// The entry's index.
    pub index: LogIndex,
}

impl LogPosition {
    /// The position before the first entry.
    pub const ZERO: LogPosition = LogPosition { term: Term(0), index: LogIndex(0) };

    /// Creates a position from a raw index and term.
    pub fn new(index: u64, term: u64) -> LogPosition {
        LogPosition { term: Term(term), index: LogIndex(index) }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// Returns the FNV-1a hash of the words, each ended by a zero. Ids follow from it, so it must be the same on every machine
/// and in every version.
pub fn hash_words<'a>(words: impl Iterator<Item = &'a str>) -> u64 {
    let bytes = words.flat_map(|word| word.bytes().chain([0]));
    bytes.fold(0xCBF2_9CE4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}
