//! The ids of entries, as clients write them.

use std::ops::RangeInclusive;

use crate::memory::stream::Id;
use crate::protocol::arguments::Arguments;
use crate::protocol::error::Result;

const INVALID: &str = "ERR Invalid stream ID specified as stream command argument";

fn number(text: &[u8]) -> Result<u64> {
    let text = str::from_utf8(text).ok().filter(|text| text.len() < 64);
    Ok(text.and_then(|text| text.trim_ascii_start().parse().ok()).ok_or(INVALID)?)
}

/// Parses an id. `sequence` stands in if it has only milliseconds.
fn with(text: &[u8], sequence: u64) -> Result<Id> {
    match text.iter().position(|byte| *byte == b'-') {
        Some(dash) => Ok(Id::new(number(&text[..dash])?, number(&text[dash + 1..])?)),
        None => Ok(Id::new(number(text)?, sequence)),
    }
}

pub fn strict(text: &[u8]) -> Result<Id> {
    with(text, 0)
}

pub fn all(arguments: Arguments) -> Result<Vec<Id>> {
    arguments.map(strict).collect()
}

/// Like [`with`], and also takes `-` and `+`.
pub fn bound(text: &[u8], sequence: u64) -> Result<Id> {
    match text {
        b"-" => Ok(Id::ZERO),
        b"+" => Ok(Id::MAX),
        _ => with(text, sequence),
    }
}

/// Parses the bounds of a range. One that begins with `(` is not a part of it.
pub fn range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Id>> {
    let start = match start.strip_prefix(b"(") {
        Some(text) => strict(text)?.next().ok_or("ERR invalid start ID for the interval")?,
        None => bound(start, 0)?,
    };
    let end = match end.strip_prefix(b"(") {
        Some(text) => Id(with(text, u64::MAX)?
            .0
            .checked_sub(1)
            .ok_or("ERR invalid end ID for the interval")?),
        None => bound(end, u64::MAX)?,
    };
    Ok(start..=end)
}

/// The id that `XADD` asks for.
#[derive(Clone, Copy)]
pub enum Wanted {
    Any,
    InMillisecond(u64),
    Exactly(Id),
}

impl Wanted {
    pub fn parse(text: &[u8]) -> Result<Wanted> {
        match text {
            b"*" => Ok(Wanted::Any),
            [millis @ .., b'-', b'*'] => number(millis).map(Wanted::InMillisecond),
            _ => strict(text).map(Wanted::Exactly),
        }
    }

    pub fn checked(self) -> Result<Wanted> {
        match self {
            Wanted::Exactly(Id::ZERO) => {
                Err("ERR The ID specified in XADD must be greater than 0-0".into())
            }
            _ => Ok(self),
        }
    }

    /// Returns the id, which is above `last` even if the clocks were set back.
    pub fn after(self, last: Id, now: u64) -> Result<Id> {
        let next = last
            .next()
            .ok_or("ERR The stream has exhausted the last possible ID, unable to add more items")?;
        let id = match self {
            Wanted::Any => Some(Id::new(now, 0).max(next)),
            Wanted::InMillisecond(millis) if millis > last.halves()[0] => Some(Id::new(millis, 0)),
            Wanted::InMillisecond(millis) => Some(next).filter(|next| next.halves()[0] == millis),
            Wanted::Exactly(id) => Some(id).filter(|id| *id >= next),
        };
        Ok(id.ok_or(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        )?)
    }
}
