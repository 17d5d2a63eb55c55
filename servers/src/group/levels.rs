//! Raising the log's level on request. Must never decide whether that is allowed: the rules do.

use std::fmt;

use messages::{Level, LogIndex, LogPosition, NodeId};
use states::{Answer, Input, RequestId, Time};

/// Identifies the entry that raises the level. No request has this id.
pub(crate) const RAISING: RequestId = RequestId(u64::MAX);

/// Reason why the level was not raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRaised {
    /// This node does not lead.
    NotLeader,
    /// This member was not heard lately.
    Unheard(NodeId),
    /// The program of this member knows no level above this one.
    Outdated(NodeId, Level),
    /// Too many writes wait.
    Busy,
    /// The disk is full.
    Full,
    /// The entry is in the log, but no majority has it yet, so the level may still be raised.
    Uncertain,
    /// The node is stopping.
    Stopped,
}

impl fmt::Display for NotRaised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotRaised::NotLeader => f.write_str("this node does not lead"),
            NotRaised::Unheard(_) => f.write_str("a member is not heard"),
            NotRaised::Outdated(_, known) => {
                write!(f, "a member runs an older program, which knows level {known} at most")
            }
            NotRaised::Busy => f.write_str("too many writes wait"),
            NotRaised::Full => f.write_str("no space left on the disk"),
            NotRaised::Uncertain => f.write_str("no majority has taken it yet; it may still come"),
            NotRaised::Stopped => f.write_str("the node is stopping"),
        }
    }
}

impl std::error::Error for NotRaised {}

/// The request to raise the level to the newest that this program knows.
#[derive(Debug, Default)]
pub(crate) struct Raising(Stage);

#[derive(Debug, Default)]
enum Stage {
    /// There is no request.
    #[default]
    Idle,
    /// The rules are to be asked. The request ends at this time.
    Wanted(Time),
    /// The entry is in the log at this position. The request ends at this time.
    Appended(LogPosition, Time),
    /// The request has this result.
    Done(Result<Level, NotRaised>),
}

impl Raising {
    /// Begins a request that ends at `until`, unless one is under way.
    pub fn want(&mut self, until: Time) {
        if let Stage::Idle | Stage::Done(_) = self.0 {
            self.0 = Stage::Wanted(until);
        }
    }

    /// Returns the result of the request once it is known.
    pub fn take_result(&mut self) -> Option<Result<Level, NotRaised>> {
        let Stage::Done(outcome) = self.0 else { return None };
        self.0 = Stage::Idle;
        Some(outcome)
    }

    /// Returns what the rules are to be asked. `level` is that of the applied log.
    pub fn input(&mut self, level: Level) -> Option<Input> {
        let Stage::Wanted(_) = self.0 else { return None };
        if level >= Level::NEWEST {
            self.0 = Stage::Done(Ok(level));
            return None;
        }
        Some(Input::Raise(RAISING, Level::NEWEST))
    }

    pub fn on_answer(&mut self, answer: Answer) {
        let Stage::Wanted(until) = self.0 else { return };
        let refusal = match answer {
            Answer::Appended(position) => return self.0 = Stage::Appended(position, until),
            // The others answer orders.
            Answer::NotLeader
            | Answer::ReadAt(_)
            | Answer::HandsOver(_)
            | Answer::NoSuccessor
            | Answer::Changing
            | Answer::OtherVersion(_)
            | Answer::Lags(_)
            | Answer::Senseless => NotRaised::NotLeader,
            Answer::Busy => NotRaised::Busy,
            Answer::Full => NotRaised::Full,
            Answer::Unheard(peer) => NotRaised::Unheard(peer),
            Answer::Outdated(peer, known) => NotRaised::Outdated(peer, known),
        };
        self.0 = Stage::Done(Err(refusal));
    }

    /// Ends the request if the entry was applied or replaced, or its time is over.
    pub fn settle(&mut self, now: Time, applied: LogIndex, level: Level) {
        let Stage::Appended(position, until) = self.0 else { return };
        if level >= Level::NEWEST {
            self.0 = Stage::Done(Ok(level));
        } else if applied >= position.index {
            self.0 = Stage::Done(Err(NotRaised::NotLeader)); // another entry took its place
        } else if until <= now {
            self.0 = Stage::Done(Err(NotRaised::Uncertain));
        }
    }

    /// Returns when `settle` must be called at the latest; a time in the past while the
    /// rules are to be asked.
    pub fn deadline(&self) -> Option<Time> {
        match self.0 {
            Stage::Idle | Stage::Done(_) => None,
            Stage::Wanted(_) => Some(Time(0)),
            Stage::Appended(_, until) => Some(until),
        }
    }
}
