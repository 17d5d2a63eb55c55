//! The moment up to which a log is replayed.

use std::str::FromStr;

use jiff::Timestamp;
use jiff::civil::DateTime;
use messages::{LogIndex, LogPosition, Term};
use states::WallTime;

/// The last entry that is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The entry at this index, which must be of this term if one is given.
    Position(LogIndex, Option<Term>),
    /// The last entry up to this time.
    Time(Timestamp),
}

impl Until {
    /// Returns whether an entry of this position and time comes after the moment.
    pub fn is_before(self, (position, at): (LogPosition, WallTime)) -> bool {
        match self {
            Until::Position(index, _) => index < position.index,
            Until::Time(time) => time.as_microsecond() < at.0.cast_signed(),
        }
    }

    /// Returns whether a log that has nothing between this entry and the moment is as asked for.
    pub fn is_met_by(self, last: LogPosition) -> bool {
        match self {
            Until::Position(index, term) => {
                index == last.index && term.is_none_or(|term| term == last.term)
            }
            Until::Time(_) => true,
        }
    }
}

impl FromStr for Until {
    type Err = String;

    fn from_str(text: &str) -> Result<Until, String> {
        let text = text.trim();
        let position = match text.split_once('@') {
            None => text.parse().ok().map(|index| (index, None)),
            Some((index, term)) => index.parse().ok().zip(term.parse().ok().map(Some)),
        };
        if let Some((index, term)) = position {
            return Ok(Until::Position(LogIndex(index), term.map(Term)));
        }
        text.replace(" UTC", "Z").parse().map(Until::Time).map_err(|_| {
            match text.parse::<DateTime>() {
                Ok(time) => {
                    format!("the time needs its zone, such as {time}Z for UTC, or {time}+01:00")
                }
                Err(_) => {
                    "expected a position such as 41@3 or 41, or a time such as 2027-01-31T14:05:00Z"
                        .into()
                }
            }
        })
    }
}
