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

/// Parses an id, using `sequence` if the text has only the milliseconds part.
fn parse_with_default_sequence(text: &[u8], sequence: u64) -> Result<Id> {
    match text.iter().position(|byte| *byte == b'-') {
        Some(dash) => Ok(Id::new(number(&text[..dash])?, number(&text[dash + 1..])?)),
        None => Ok(Id::new(number(text)?, sequence)),
    }
}

pub fn parse(text: &[u8]) -> Result<Id> {
    parse_with_default_sequence(text, 0)
}

pub fn parse_all(arguments: Arguments) -> Result<Vec<Id>> {
    arguments.map(parse).collect()
}

/// Like [`parse_with_default_sequence`], but also accepts `-` and `+`.
pub fn parse_bound(text: &[u8], sequence: u64) -> Result<Id> {
    match text {
        b"-" => Ok(Id::ZERO),
        b"+" => Ok(Id::MAX),
        _ => parse_with_default_sequence(text, sequence),
    }
}

/// Parses the bounds of a range. A bound that begins with `(` is exclusive.
pub fn parse_range(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Id>> {
    let start = match start.strip_prefix(b"(") {
        Some(text) => parse(text)?.next().ok_or("ERR invalid start ID for the interval")?,
        None => parse_bound(start, 0)?,
    };
    let end = match end.strip_prefix(b"(") {
        Some(text) => Id(parse_with_default_sequence(text, u64::MAX)?
            .0
            .checked_sub(1)
            .ok_or("ERR invalid end ID for the interval")?),
        None => parse_bound(end, u64::MAX)?,
    };
    Ok(start..=end)
}

/// The id that `XADD` asks for.
#[derive(Clone, Copy)]
pub enum RequestedId {
    Any,
    InMillisecond(u64),
    Exactly(Id),
}

impl RequestedId {
    pub fn parse(text: &[u8]) -> Result<RequestedId> {
        match text {
            b"*" => Ok(RequestedId::Any),
            [millis @ .., b'-', b'*'] => number(millis).map(RequestedId::InMillisecond),
            _ => parse(text).map(RequestedId::Exactly),
        }
    }

    pub fn checked(self) -> Result<RequestedId> {
        match self {
            RequestedId::Exactly(Id::ZERO) => {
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
            RequestedId::Any => Some(Id::new(now, 0).max(next)),
            RequestedId::InMillisecond(millis) if millis > last.halves()[0] => {
                Some(Id::new(millis, 0))
            }
            RequestedId::InMillisecond(millis) => {
                Some(next).filter(|next| next.halves()[0] == millis)
            }
            RequestedId::Exactly(id) => Some(id).filter(|id| *id >= next),
        };
        Ok(id.ok_or(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        )?)
    }
}
