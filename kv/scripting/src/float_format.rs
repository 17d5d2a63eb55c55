//! Formats floating-point numbers exactly as Redis 8 and Valkey do. This is used for doubles in
//! replies and, from level 12 on, for numbers that a script passes to a command.
//!
//! Both servers use Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with
//! Integers", 2010). For about one number in a thousand it does not produce the shortest digits, so
//! Rust's own formatting would differ.

use std::sync::OnceLock;

use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended;

use super::budget::{Budget, FLOAT_PRINT_PRICE, VALUE_PRICE};
use super::native::NativeResult;

/// The magnitude up to which a whole number is printed with all its digits.
const MAX_WHOLE: f64 = (1_u64 << 62) as f64;

/// The table of powers of ten used for scaling: the first exponent, and the step between exponents.
const FIRST_POWER: i32 = -348;
const POWER_STEP: i32 = 8;

/// The maximum number of fractional bits in a scaled number.
const MAX_FRACTION_BITS: i32 = 60;

/// Formats a number and charges the budget for it.
pub fn print(number: f64, budget: &Budget) -> NativeResult<String> {
    budget.spend(price(number))?;
    Ok(print_shortest(number))
}

/// Returns the price of a number's text, in steps.
pub fn price(number: f64) -> usize {
    if is_whole(number) { VALUE_PRICE } else { FLOAT_PRINT_PRICE }
}

/// Formats a double for a reply. Unlike in a command argument, negative zero keeps its sign and NaN
/// has none.
pub fn print_double(number: f64) -> String {
    match number {
        _ if number.is_nan() => "nan".to_owned(),
        0.0 if number.is_sign_negative() => "-0".to_owned(),
        _ => print_shortest(number),
    }
}

fn is_whole(number: f64) -> bool {
    number.abs() <= MAX_WHOLE && number as i64 as f64 == number
}

/// Prints a number with just enough digits to identify it. Zero has no sign.
fn print_shortest(number: f64) -> String {
    if is_whole(number) {
        return (number as i64).to_string();
    }
    // The sign of a NaN differs between processors. Use the sign that 0/0 has on x86-64.
    let sign = if number > 0.0 { "" } else { "-" };
    if !number.is_finite() {
        return format!("{sign}{}", if number.is_nan() { "nan" } else { "inf" });
    }
    let (digits, last) = grisu2_digits(number.abs());
    format!("{sign}{}", place_decimal_point(&digits.to_string(), last))
}

/// Formats `digits` times 10 to the power of `last`, in fixed or scientific notation.
fn place_decimal_point(digits: &str, last: i32) -> String {
    let (count, decimals) = (digits.len() as i32, last.unsigned_abs() as usize);
    let first = last + count - 1;
    if (0..8).contains(&last) {
        format!("{digits}{}", "0".repeat(decimals))
    } else if last < 0 && (last > -7 || first.abs() < 4) {
        let padded = format!("{digits:0>width$}", width = decimals + 1);
        let (whole, fraction) = padded.split_at(padded.len() - decimals);
        format!("{whole}.{fraction}")
    } else {
        let point = if count > 1 { "." } else { "" };
        format!("{}{point}{}e{first:+}", &digits[..1], &digits[1..])
    }
}

/// Returns a power of ten as 64 bits, and the exponent of two by which they are multiplied.
fn power_of_ten(index: usize) -> (u128, i32) {
    static POWERS: [OnceLock<(u128, i32)>; 87] = [const { OnceLock::new() }; 87];
    *POWERS[index].get_or_init(|| {
        let text = format!("1e{}", FIRST_POWER + POWER_STEP * index as i32);
        let power: X87DoubleExtended = text.parse().expect("a number");
        (u128::from(power.to_bits() as u64), power.ilogb() - 63)
    })
}

/// Returns `(digits, exponent)` such that the positive `number` is `digits * 10^exponent`.
fn grisu2_digits(number: f64) -> (u128, i32) {
    const IMPLICIT_BIT: u64 = 1 << 52;
    let (stored, biased) =
        (number.to_bits() % IMPLICIT_BIT, (number.to_bits() / IMPLICIT_BIT) as i32);
    let mantissa = if biased == 0 { stored } else { stored + IMPLICIT_BIT };
    // The number and the bounds of the interval that rounds to it, in quarters of the last bit.
    let below = if mantissa == IMPLICIT_BIT { 1 } else { 2 };
    let bounds = [4 * mantissa - below, 4 * mantissa, 4 * mantissa + 2];
    let shift = bounds[2].leading_zeros();
    let exponent = biased.max(1) - 1075 - 2 - shift as i32;

    let fraction_with = |index| -(exponent + power_of_ten(index).1 + 64);
    // Each power has 26 or 27 bits more than the one before.
    let mut index = ((1090 - exponent) / 27) as usize;
    while fraction_with(index) > MAX_FRACTION_BITS {
        index += 1;
    }
    let scaled =
        |bound: u64| (u128::from(bound << shift) * power_of_ten(index).0 + (1 << 63)) >> 64;
    let ([low, exact, high], one) = (bounds.map(scaled), 1_u128 << fraction_with(index));

    // Generate digits of the upper bound until the result lies above the lower bound.
    let (mut rest, mut width, mut distance) = (high - 1, high - low - 2, high - 1 - exact);
    let (mut digits, mut unit) = (0, one * 1_000_000_000);
    let mut last = 9 - FIRST_POWER - POWER_STEP * index as i32;
    loop {
        (digits, rest) = (10 * digits + rest / unit, rest % unit);
        if rest <= width {
            break;
        } else if unit > one {
            unit /= 10;
        } else {
            (rest, width, distance) = (10 * rest, 10 * width, 10 * distance);
        }
        last -= 1;
    }
    while rest + unit <= width && 2 * rest + unit < 2 * distance {
        (digits, rest) = (digits - 1, rest + unit);
    }
    (digits, last)
}
