//! Distinguishes a deferred request from an applied one.
//!
//! A script can return any error, so the text of a reply proves nothing. From level 14 on, one
//! extra byte after the error's line ending gives the reason. No other error reply has bytes after
//! its line ending, since line breaks in a script's error become spaces.

use messages::Level;

/// Why the store has not applied a request that may succeed if it is submitted again. After a
/// deferred write, the store defers all later writes of the same entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Deferral {
    /// The requests before it have used up the limits of its batch.
    BatchSpent = 1,
    /// It fits only once more keys are evicted.
    EvictionBehind = 2,
    /// It may be slow, and too much work was ahead of it in the log.
    Overloaded = 3,
}

impl Deferral {
    /// Appends the deferral byte to the error at the end of `reply`. Nothing is appended below
    /// level 14, where sessions store the plain error.
    #[cold]
    pub(crate) fn mark(self, level: Level, reply: &mut Vec<u8>) {
        reply.extend((level >= Level::FOURTEENTH).then_some(self as u8));
    }

    /// Splits a reply into the deferral that it is marked with, and the RESP for the client.
    #[inline]
    pub fn split(reply: &[u8]) -> (Option<Deferral>, &[u8]) {
        let deferral = match reply {
            [b'-', .., b'\n', 1] => Deferral::BatchSpent,
            [b'-', .., b'\n', 2] => Deferral::EvictionBehind,
            [b'-', .., b'\n', 3] => Deferral::Overloaded,
            _ => return (None, reply),
        };
        (Some(deferral), &reply[..reply.len() - 1])
    }

    /// Returns why a request was deferred, or `None` if its reply is final.
    #[inline]
    pub fn of(reply: &[u8]) -> Option<Deferral> {
        Deferral::split(reply).0
    }
}
