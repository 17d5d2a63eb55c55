//! Time types for the Raft core. They are plain numbers that the server passes in: this crate must
//! never read a clock, so that it stays deterministic.

use std::ops::{Add, Sub};

/// An instant in microseconds on a monotonic clock, which keeps running while the machine is
/// suspended. The origin is arbitrary, so only differences are meaningful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(pub u64);

/// Microseconds since the UNIX epoch on this node's wall clock.
///
/// A wall clock may jump, so timeouts never use it. It is used only to compare the nodes' clocks,
/// and for entry timestamps (log time) in two cases: in a cluster at the first level, and when a
/// new leader cannot continue from the previous leader's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallTime(pub u64);

/// A duration in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Micros(pub u64);

impl Add<Micros> for Time {
    type Output = Time;

    fn add(self, span: Micros) -> Time {
        Time(self.0.saturating_add(span.0))
    }
}

impl Sub<Time> for Time {
    type Output = Micros;

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is actually later.
    fn sub(self, earlier: Time) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }
}

impl From<std::time::Duration> for Micros {
    fn from(duration: std::time::Duration) -> Micros {
        Micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
    }
}
