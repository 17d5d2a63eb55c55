//! Scores as text. They are read as by Redis 7.0, and below level 13 also printed that way.

use std::cmp::Ordering;

use messages::Level;

use crate::protocol::error::Result;
use crate::protocol::reply;

pub const NOT_A_FLOAT: &str = "ERR value is not a valid float";

/// Parses the bound of a range. It may be empty, begin with blanks, or be beyond what a double
/// holds.
pub fn parse_bound(text: &[u8]) -> Option<f64> {
    if let Some(integer) = reply::parse_decimal(text) {
        return Some(integer as f64);
    }
    let text = if text.is_empty() { b"0" } else { text.trim_ascii_start() };
    str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

pub fn parse(text: &[u8]) -> Result<f64> {
    let number = parse_bound(text).filter(|_| text.first().is_some_and(u8::is_ascii_graphic));
    Ok(number.filter(|number| !is_out_of_range(*number, text)).ok_or(NOT_A_FLOAT)?)
}

/// Like [`parse`], and also takes a [`hexadecimal`] number.
pub fn parse_at(level: Level, text: &[u8]) -> Result<f64> {
    parse(text).or_else(|error| hexadecimal(level, text).ok_or(error))
}

/// Parses a number such as `0x10` or `-0x1.8p3`, of up to 32 digits, from level 11 on.
#[cold]
pub fn hexadecimal(level: Level, text: &[u8]) -> Option<f64> {
    let text = str::from_utf8(text).ok().filter(|it| it.len() < 64 && level >= Level::ELEVENTH)?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let rest = unsigned.strip_prefix('0')?.strip_prefix(['x', 'X'])?;
    let (digits, exponent) = rest.split_once(['p', 'P']).unwrap_or((rest, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mantissa = u128::from_str_radix(&[whole, fraction].concat(), 16).ok()?;
    let exponent = i32::from(exponent.parse::<i16>().ok()?) - 4 * fraction.len() as i32;
    let number = libm::scalbn(mantissa as f64, exponent);
    let is_valid = !digits.contains('+') && number.is_finite() && (number > 0.0 || mantissa == 0);
    is_valid.then_some(if text.starts_with('-') { -number } else { number })
}

/// Returns whether a number is zero or infinite only because a double cannot hold what the text
/// says.
pub fn is_out_of_range(number: f64, text: &[u8]) -> bool {
    let mut mantissa = text.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    (number == 0.0 || number.is_infinite()) && mantissa.any(|byte| matches!(byte, b'1'..=b'9'))
}

/// Compares two numbers, with -0 equal to 0.
pub fn compare(one: f64, other: f64) -> Ordering {
    (one + 0.0).total_cmp(&(other + 0.0))
}

pub fn print(score: f64) -> String {
    scripting::print_round_trip(score)
}

/// Prints a score for a reply: from level 13 on in its shortest form, as current servers do.
fn print_at(level: Level, score: f64) -> String {
    if level >= Level::THIRTEENTH { scripting::print_double(score) } else { print(score) }
}

/// Prints a score for `ZSCAN`, which in a small set shows integers up to 2⁶² without an exponent.
pub fn print_scanned(level: Level, score: f64, is_large: bool) -> String {
    let is_integer = !is_large && score.fract() == 0.0 && score.abs() <= (1_u64 << 62) as f64;
    if is_integer { (score as i64).to_string() } else { print_at(level, score) }
}

/// Appends a score, or nil.
pub fn put(level: Level, reply: &mut Vec<u8>, score: Option<f64>) {
    match score {
        // Most scores are counts or timestamps, which can be written as integers without allocating
        // a string.
        Some(score) if score != 0.0 && score.abs() < 1e17 && score as i64 as f64 == score => {
            reply::whole_double(reply, score as i64);
        }
        Some(score) => reply::double(reply, &print_at(level, score)),
        None => reply::null(reply),
    }
}
