//! `INCRBYFLOAT`. Redis computes with the `long double` of its processor. That of x86 is emulated
//! here, so that 0.1 + 0.2 is 0.3 as there, on every node.

use rustc_apfloat::ieee::X87DoubleExtended as LongDouble;
use rustc_apfloat::{Float, Round, Status};

use crate::commands::row::Price::By;
use crate::commands::row::{Bill, Call, NINTH, Row, row};
use crate::keyspace::store::{Lifetime, Store};
use crate::keyspace::view::View;
use crate::protocol::categories::{FAST, STRING};
use crate::protocol::error::Result;
use crate::protocol::key_uses::{CHANGES, key};
use crate::protocol::{reply, scores};

/// The commands that add floating-point numbers.
#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("incrbyfloat", 3, NINTH, &[STRING, FAST], key(CHANGES), By(price), "K 0.1")
        .grows(incrbyfloat),
];

/// Length from which on Redis refuses a number, in bytes.
const TOO_LONG: usize = 5 << 10;

/// Number of digits that are printed behind the point.
const DECIMALS: usize = 17;

/// The exponent of a `long double` whose 64 bits of mantissa are its value.
const EXPONENT_OF_INTEGERS: u32 = 16383 + 63;

/// The price of converting a number that has *n* digits when it is written out: this many steps for
/// each, and *n*² divided by the other.
const OF_DIGIT: usize = 20;
const SQUARED_DIGITS: usize = 64;

/// Returns the price of an addition, which grows with the length of the numbers.
pub fn price(bill: Bill) -> usize {
    400 + (bill.lengths().sum::<usize>() + bill.arguments.length()) * 20
}

fn incrbyfloat(store: &mut Store, call: &mut Call) -> Result {
    let key = call.shift();
    let (view, old) = (store.view(), store.string(key)?.unwrap_or(b"0"));
    let (old, more) = read(view, old)?.zip(read(view, call.shift())?).ok_or(scores::NOT_A_FLOAT)?;
    let text = sum(old, more)?;
    store.set(key, text.as_bytes(), Lifetime::AsBefore);
    reply::bulk(call.reply, text.as_bytes());
    Ok(())
}

/// Pays for a number's exponent, from level 12 on, and parses the number.
pub(crate) fn read(view: View, bytes: &[u8]) -> Result<Option<LongDouble>> {
    if view.store.is_strict() && bytes.len() < TOO_LONG {
        let digits = bytes.len() + str::from_utf8(bytes).ok().and_then(exponent).unwrap_or(0);
        view.pay(digits * digits / SQUARED_DIGITS + digits * OF_DIGIT)?;
    }
    Ok(parse(bytes))
}

/// Returns the magnitude of a number's exponent. The library's arithmetic on exponents overflows far
/// beyond those that a number can have, so these are invalid.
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
    let text = str::from_utf8(bytes).ok().filter(|text| text.len() < TOO_LONG)?;
    let roughly = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
    if !bytes.iter().any(u8::is_ascii_digit) {
        return Some(if roughly < 0.0 { -LongDouble::INFINITY } else { LongDouble::INFINITY });
    }
    exponent(text)?;
    let parsed = LongDouble::from_str_r(text, Round::NearestTiesToEven).ok()?;
    let has_vanished = parsed.value.is_zero() && parsed.status.contains(Status::INEXACT);
    (parsed.value.is_finite() && !has_vanished).then_some(parsed.value)
}

/// Prints a finite number without an exponent, and without zeros at the end of its decimals.
pub fn print(number: LongDouble) -> String {
    let bits = number.abs().to_bits();
    let (mantissa, exponent) = (bits as u64, (bits >> 64) as u32);
    let digits = match exponent.checked_sub(EXPONENT_OF_INTEGERS) {
        Some(doublings) => print_doubled(mantissa, doublings),
        None => print_halved(mantissa, EXPONENT_OF_INTEGERS - exponent),
    };
    if number.is_negative() && digits != "0" { format!("-{digits}") } else { digits }
}

fn print_doubled(mantissa: u64, doublings: u32) -> String {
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

fn print_halved(mantissa: u64, halvings: u32) -> String {
    const ONE: u128 = 10_u128.pow(DECIMALS as u32);
    let (scaled, halvings) = (u128::from(mantissa) * ONE, halvings.min(127));
    // To the nearest, and from the middle to the even one.
    let is_odd = (scaled >> halvings) & 1;
    let rounded = (scaled + (1 << (halvings - 1)) - 1 + is_odd) >> halvings;
    let text = format!("{}.{:0DECIMALS$}", rounded / ONE, rounded % ONE);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}
