//! The numbers in messages and log entries, each a type of its own, so that a term cannot be passed
//! as an index.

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
    /// Identifies a cluster; drawn at random when it is created. Frames of other clusters are
    /// dropped.
    ClusterId
}
number! {
    /// Identifies a node's data directory; created with the directory and never reused. Users know
    /// a node by its *name*, which configuration maps to an id.
    NodeId
}
number! {
    /// One run of one data directory: a counter in the high 32 bits (one more at each start,
    /// durable before the first frame) and a random part in the low 32.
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
    /// Microseconds since about the UNIX epoch, by the leaders' clock. Never decreases along the
    /// log, and advances steadily even when wall clocks are set. Entries of the kind
    /// `Payload::Clock` record the wall clocks' time.
    LogTime
}
number! {
    /// Number of a leader's heartbeat round, which its followers echo; rises by one with each.
    Round
}

number! {
    /// Identifies a client's session; unique within the log.
    SessionId
}
number! {
    /// The number that a client gives to a command within its session, from one.
    CommandNumber
}

/// In seconds.
const HOUR: u64 = 3_600;
/// The latest time that an incarnation follows, in 2097. An absurd clock must leave room to count
/// on.
const LAST_SECOND: u64 = 0xF000_0000;

impl Boot {
    /// The incarnation after this one, with a fresh random part.
    pub fn next(self, random: u32) -> Boot {
        Boot((((self.0 >> 32) + 1) << 32) | u64::from(random))
    }

    /// The incarnation of a node that starts at this moment, in microseconds since the UNIX epoch:
    /// the seconds, what is left, and room for twelve random bits.
    pub fn at(now: u64) -> Boot {
        Boot(((now / 1_000_000).min(LAST_SECOND) << 32) | ((now % 1_000_000) << 12))
    }

    /// This incarnation with a mark, its lowest bit, if the node's directory was found empty within
    /// an hour before it. Its starts are counted from `began` on; zero if the directory was never
    /// found empty.
    #[must_use]
    pub fn marked(self, began: Boot) -> Boot {
        let is_fresh = began != Boot(0) && self.seconds_since(began).is_some_and(|ago| ago < HOUR);
        Boot((self.0 & !1) | u64::from(is_fresh))
    }

    /// Returns how many seconds before `now` a node started whose directory was found empty within
    /// an hour before that, if it was within an hour again.
    pub fn emptied_before(self, now: Boot) -> Option<u64> {
        // Starts in quick succession count ahead of the clock.
        let is_near = (now.0 >> 32).abs_diff(self.0 >> 32) < HOUR;
        (is_near && self.0 & 1 == 1).then(|| now.seconds_since(self).unwrap_or(0))
    }

    fn seconds_since(self, earlier: Boot) -> Option<u64> {
        (self.0 >> 32).checked_sub(earlier.0 >> 32)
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

    /// The position with this index and term.
    pub fn new(index: u64, term: u64) -> LogPosition {
        LogPosition { term: Term(term), index: LogIndex(index) }
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}
