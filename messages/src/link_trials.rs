//! The messages by which the voters compare their links after writes have timed out. Requires
//! [`Level::FOURTEENTH`](crate::Level::FOURTEENTH).

use bytes::Bytes;

/// A message of a link trial. The leader chooses a new number for each trial.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TrialMessage {
    /// Tells the leader that a forwarded request has got no reply in time.
    TimedOut {
        /// The size of that request.
        bytes: u64,
    },
    /// Asks a voter to probe its links to the other followers.
    Start {
        /// The trial.
        trial: u64,
    },
    /// Asks for an [`Echo`](TrialMessage::Echo). It travels like a log entry of its size.
    Probe {
        /// The trial.
        trial: u64,
        /// Bytes without meaning.
        padding: Bytes,
    },
    /// Returns a probe.
    Echo {
        /// The trial.
        trial: u64,
        /// The probe's bytes.
        padding: Bytes,
    },
    /// Tells the leader what the sender has measured so far.
    Measured {
        /// The trial.
        trial: u64,
        /// The size of the largest probe that a quorum without the leader has returned in time.
        bytes: u64,
    },
}

impl TrialMessage {
    /// Returns the approximate encoded size in bytes.
    pub fn size(&self) -> usize {
        match self {
            TrialMessage::Probe { padding, .. } | TrialMessage::Echo { padding, .. } => {
                padding.len()
            }
            TrialMessage::TimedOut { .. }
            | TrialMessage::Start { .. }
            | TrialMessage::Measured { .. } => 0,
        }
    }
}
