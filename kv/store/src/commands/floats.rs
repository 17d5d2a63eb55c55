//! `INCRBYFLOAT`. Redis computes with the platform's `long double`. This module emulates the x86
//! format, so that every node gets the same result as Redis on x86 (for example, 0.1 + 0.2 is 0.3).

use rustc_apfloat::ieee::X87DoubleExtended as LongDouble;
use rustc_apfloat::{Float, Round, Status};

use crate::commands::row::Price::By;
use crate::commands::row::{Call, NINTH, PriceInput, Row, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::categories::{FAST, STRING};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{CHANGES, key};
use crate::protocol::{reply, scores};

/// The commands that add floating-point numbers.
#[rustfmt::skip]
pub const COMMANDS: &[Row] = &[
    row("incrbyfloat", 3, NINTH, &[STRING, FAST], key(CHANGES), By(price), "K 0.1")
        .grows(incrbyfloat),
];

/// Redis rejects numbers of this many bytes or more.
const NUMBER_LENGTH_LIMIT: usize = 5 << 10;

/// The number of digits printed after the decimal point.
const DECIMALS: usize = 17;

/// The biased exponent at which a `long double` equals its 64-bit mantissa.
const EXPONENT_OF_INTEGERS: u32 = 16383 + 63;

/// Converting a number that has *n* digits when written without an exponent costs `n *
/// STEPS_PER_DIGIT + n * n / SQUARED_DIGITS_PER_STEP` steps.
const STEPS_PER_DIGIT: usize = 20;
const SQUARED_DIGITS_PER_STEP: usize = 64;

/// Returns the price of an addition, which grows with the length of the numbers.
pub fn price(input: PriceInput) -> usize {
    400 + (input.string_lengths().sum::<usize>() + input.arguments.byte_len()) * 20
}

fn incrbyfloat(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let (view, old) = (store.view(), store.string(key)?.unwrap_or(b"0"));
    let (old, more) = parse_metered(view, old)?
        .zip(parse_metered(view, call.shift())?)
        .ok_or(scores::NOT_A_FLOAT)?;
    let text = sum(old, more)?;
    store.set(key, text.as_bytes(), Lifetime::Keep);
    reply::bulk(call.reply, text.as_bytes());
    Ok(())
}

/// Parses a number. From level 12 on, first charges for its length and the size of its exponent.
pub(crate) fn parse_metered(view: View, bytes: &[u8]) -> Result<Option<LongDouble>> {
    if view.store.has_strict_limits() && bytes.len() < NUMBER_LENGTH_LIMIT {
        let digits = bytes.len() + str::from_utf8(bytes).ok().and_then(exponent).unwrap_or(0);
        view.try_charge(digits * digits / SQUARED_DIGITS_PER_STEP + digits * STEPS_PER_DIGIT)?;
    }
    Ok(parse(bytes))
}

/// Returns the absolute value of a number's decimal exponent, or `None` if it is far outside the
/// representable range. Such exponents would overflow inside `rustc_apfloat`.
fn exponent(text: &str) -> Option<usize> {
    let Some((_, exponent)) = text.split_once(['e', 'E']) else { return Some(0) };
    Some(exponent.parse::<i16>().ok()?.unsigned_abs().into()).filter(|size| *size < 10_000)
}

/// Returns the sum as text, or an error if it is not finite.
pub fn sum(one: LongDouble, other: LongDouble) -> Result<String> {
    let sum = (one + other).value;
    Ok(sum.is_finite().then(|| print(sum)).ok_or("ERR increment would produce NaN or Infinity")?)
}

/// Parses a number as Redis parses a `long double`. Returns `None` if Redis rejects it.
pub fn parse(bytes: &[u8]) -> Option<LongDouble> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() < NUMBER_LENGTH_LIMIT)?;
    let roughly = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
    if !bytes.iter().any(u8::is_ascii_digit) {
        return Some(if roughly < 0.0 { -LongDouble::INFINITY } else { LongDouble::INFINITY });
    }
    exponent(text)?;
    let parsed = LongDouble::from_str_r(text, Round::NearestTiesToEven).ok()?;
    let has_underflowed = parsed.value.is_zero() && parsed.status.contains(Status::INEXACT);
    (parsed.value.is_finite() && !has_underflowed).then_some(parsed.value)
}

/// Prints a finite number without an exponent, and without zeros at the end of its decimals.
pub fn print(number: LongDouble) -> String {
    let bits = number.abs().to_bits();
    let (mantissa, exponent) = (bits as u64, (bits >> 64) as u32);
    let digits = match exponent.checked_sub(EXPONENT_OF_INTEGERS) {
        Some(doublings) => print_integer(mantissa, doublings),
        None => print_with_fraction(mantissa, EXPONENT_OF_INTEGERS - exponent),
    };
    if number.is_negative() && digits != "0" { format!("-{digits}") } else { digits }
}

fn print_integer(mantissa: u64, doublings: u32) -> String {
    const DIGITS: usize = 20;
    const BASE: u128 = 10_u128.pow(DIGITS as u32);
    const STEP: u32 = 32;
    let mut groups = vec![u128::from(mantissa)];
    for done in (0..doublings).step_by(STEP as usize) {
        let mut carry = 0;
        for group in &mut groups {
            let shifted = (*group << STEP.min(doublings - done)) + carry;
            (*group, carry) = (shifted % BASE, shifted / BASE);
        }
        groups.extend((carry > 0).then_some(carry));
    }
    let groups: Vec<String> =
        groups.iter().rev().map(|group| format!("{group:0DIGITS$}")).collect();
    groups.concat().trim_start_matches('0').to_owned()
}

fn print_with_fraction(mantissa: u64, halvings: u32) -> String {
    const ONE: u128 = 10_u128.pow(DECIMALS as u32);
    let (scaled, halvings) = (u128::from(mantissa) * ONE, halvings.min(127));
    // Round to nearest, with ties to even.
    let is_odd = (scaled >> halvings) & 1;
    let rounded = (scaled + (1 << (halvings - 1)) - 1 + is_odd) >> halvings;
    let text = format!("{}.{:0DECIMALS$}", rounded / ONE, rounded % ONE);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
