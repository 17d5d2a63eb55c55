//! Arguments that must be integers.

use crate::protocol::error::Result;
use crate::protocol::reply;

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
