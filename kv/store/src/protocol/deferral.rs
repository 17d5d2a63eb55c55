//! Distinguishes a deferred request from an applied one.
//!
//! A script can return any error, so the text of a reply proves nothing. From level 14 on, one
//! extra byte after the error's line ending gives the reason. No other error reply has bytes after
//! its line ending, since line breaks in a script's error become spaces.

use messages::Level;

/// The error for a write that fits only after eviction has freed what earlier writes added.
pub const EVICTION_IS_BEHIND: &str =
    "OOM command not allowed until more keys are evicted; not applied, safe to repeat";

/// The prefix and the suffix of the error for a request whose batch has used up its limits.
pub const BATCH_EXHAUSTED_ERROR: [&str; 2] =
    ["ERR the requests before it in this pipeline", "; not applied, safe to repeat"];

/// Precedes the error for which a transaction was discarded.
pub const DISCARDED: &str = "EXECABORT Transaction discarded because of: ";

/// Why the store has not applied a request that may succeed if it is submitted again. After a
/// deferred write, the store defers all later writes of the same entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Deferral {
    /// The requests before it have used up the limits of its batch.
    BatchSpent = 1,
    /// It fits only once more keys are evicted.
    EvictionBehind = 2,
}

impl Deferral {
    /// Appends the deferral byte to the error at the end of `reply`. Nothing is appended below
    /// level 14, where sessions store the plain error and nodes of version 0.5.0 would pass the
    /// byte on to their clients.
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
            _ => return (None, reply),
        };
        (Some(deferral), &reply[..reply.len() - 1])
    }

    /// Returns why a request was deferred, or `None` if its reply is final. At level 13 a deferral
    /// is recognized only by its text, so there the reply to a script always counts as final.
    #[inline]
    pub fn of(reply: &[u8], is_from_script: bool) -> Option<Deferral> {
        let error = reply.strip_prefix(b"-")?;
        match Deferral::split(reply) {
            (None, _) if !is_from_script => Deferral::of_unmarked(error.trim_ascii_end()),
            (deferral, _) => deferral,
        }
    }

    /// Recognizes a deferral by its text. The suffix alone is not enough, because other errors may
    /// end with a client's argument.
    fn of_unmarked(error: &[u8]) -> Option<Deferral> {
        let [beginning, end] = BATCH_EXHAUSTED_ERROR.map(str::as_bytes);
        if error.starts_with(beginning) && error.ends_with(end) {
            return Some(Deferral::BatchSpent);
        }
        let cause = error.strip_prefix(DISCARDED.as_bytes()).unwrap_or(error);
        (cause == EVICTION_IS_BEHIND.as_bytes()).then_some(Deferral::EvictionBehind)
    }
}
