//! Arguments that must be numbers.

use std::time::Duration;

use crate::protocol::error::Result;
use crate::protocol::{reply, scores};

/// Parses an argument that must be an integer.
#[inline]
pub fn integer(argument: &[u8]) -> Result<i64> {
    Ok(reply::parse_decimal(argument).ok_or(reply::NOT_AN_INTEGER)?)
}

/// Parses an argument that must be an integer of at least `least`.
pub fn at_least(least: u8, argument: &[u8], error: &'static str) -> Result<usize> {
    let number = reply::parse_decimal(argument).filter(|number| *number >= least.into());
    Ok(number.ok_or(error)? as usize)
}

/// Parses the time for which a command waits; zero is for ever.
pub fn timeout_in_millis(argument: &[u8]) -> Result<Duration> {
    let millis =
        reply::parse_decimal(argument).ok_or("ERR timeout is not an integer or out of range")?;
    Ok(Duration::from_millis(millis.try_into().or(Err("ERR timeout is negative"))?))
}

/// Like [`timeout_in_millis`], for fractional seconds. It rounds up, so a positive timeout never
/// becomes zero.
pub fn timeout_in_seconds(argument: &[u8]) -> Result<Duration> {
    let seconds = scores::parse(argument).or(Err("ERR timeout is not a float or out of range"))?;
    match (seconds * 1000.0).ceil() {
        millis if millis >= i64::MAX as f64 => Err("ERR timeout is out of range".into()),
        millis if millis < 0.0 => Err("ERR timeout is negative".into()),
        millis => Ok(Duration::from_millis(millis as u64)),
    }
}
