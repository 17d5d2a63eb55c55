//! Tells a request that was deferred from one that was applied.
//!
//! A script can return any error, so the text of a reply proves nothing. From level 14 on, one byte
//! after the line end of the error gives the reason. No other reply goes on after an error, since
//! line breaks in a script's error become spaces.

use messages::Level;

/// The error for a write that fits only once eviction has made up for earlier ones.
pub const EVICTION_IS_BEHIND: &str =
    "OOM command not allowed until more keys are evicted; not applied, safe to repeat";

/// The beginning and the end of the error for a request whose batch has taken too much.
pub const BATCH_IS_SPENT: [&str; 2] =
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
    /// Marks the error that `reply` ends with. Below level 14, sessions keep it without a mark, and
    /// nodes of version 0.5.0 would pass a mark on to their clients.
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

    /// Returns why a request was deferred, or `None` if its reply is final. At level 13 only the
    /// text tells, so there the reply to a script is always final.
    #[inline]
    pub fn of(reply: &[u8], is_from_script: bool) -> Option<Deferral> {
        let error = reply.strip_prefix(b"-")?;
        match Deferral::split(reply) {
            (None, _) if !is_from_script => Deferral::of_unmarked(error.trim_ascii_end()),
            (deferral, _) => deferral,
        }
    }

    /// Other errors may end with a client's argument, so the end of the text alone proves nothing.
    fn of_unmarked(error: &[u8]) -> Option<Deferral> {
        let [beginning, end] = BATCH_IS_SPENT.map(str::as_bytes);
        if error.starts_with(beginning) && error.ends_with(end) {
            return Some(Deferral::BatchSpent);
        }
        let cause = error.strip_prefix(DISCARDED.as_bytes()).unwrap_or(error);
        (cause == EVICTION_IS_BEHIND.as_bytes()).then_some(Deferral::EvictionBehind)
    }
}
