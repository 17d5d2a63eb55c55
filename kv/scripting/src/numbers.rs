//! Number formatting, the `bit` library, and deterministic versions of the `math` functions whose
//! results differ between C libraries.

use lua::canonicalize_nan;

use super::budget::{Budget, FLOAT_PRINT_PRICE, VALUE_PRICE};
use super::native::{Call, Library, NativeError, NativeResult};

/// The number of significant digits with which every `f64` parses back to the same value.
pub const ROUND_TRIP_DIGITS: usize = 17;

pub const MATH: Library = &[
    ("acos", |call| unary(call, libm::acos)),
    ("asin", |call| unary(call, libm::asin)),
    ("atan", |call| unary(call, libm::atan)),
    ("cos", |call| unary(call, libm::cos)),
    ("cosh", |call| unary(call, libm::cosh)),
    ("exp", |call| unary(call, libm::exp)),
    ("log", |call| unary(call, libm::log)),
    ("log10", |call| unary(call, libm::log10)),
    ("sin", |call| unary(call, libm::sin)),
    ("sinh", |call| unary(call, libm::sinh)),
    ("tan", |call| unary(call, libm::tan)),
    ("tanh", |call| unary(call, libm::tanh)),
    ("atan2", |call| binary(call, libm::atan2)),
    ("pow", |call| binary(call, |base, exponent| lua::power(base, exponent))),
    ("random", random),
    ("randomseed", randomseed),
];

pub const BIT: Library = &[
    ("tobit", |call| call.push_number(int32_argument(call, 0)?)),
    ("bnot", |call| call.push_number(!int32_argument(call, 0)?)),
    ("bswap", |call| call.push_number(int32_argument(call, 0)?.swap_bytes())),
    ("band", |call| combine(call, |one, other| one & other)),
    ("bor", |call| combine(call, |one, other| one | other)),
    ("bxor", |call| combine(call, |one, other| one ^ other)),
    ("lshift", |call| shift(call, i32::wrapping_shl)),
    ("rshift", |call| shift(call, |bits, by| (bits as u32).wrapping_shr(by) as i32)),
    ("arshift", |call| shift(call, i32::wrapping_shr)),
    ("rol", |call| shift(call, i32::rotate_left)),
    ("ror", |call| shift(call, i32::rotate_right)),
    ("tohex", tohex),
];

/// Prints a number as `%g` of C does, with `digits` significant digits, from 1 to
/// [`ROUND_TRIP_DIGITS`].
pub fn print(number: f64, digits: usize, budget: &Budget) -> NativeResult<String> {
    budget.spend(if is_whole(number, digits) { VALUE_PRICE } else { FLOAT_PRINT_PRICE })?;
    Ok(format_general(number, digits))
}

/// Prints a number as `%.17g` of C does.
pub fn print_round_trip(number: f64) -> String {
    format_general(number, ROUND_TRIP_DIGITS)
}

/// Returns the price in steps of formatting a number, excluding its bytes. For extreme exponents,
/// Rust may fall back to arbitrary-precision arithmetic.
pub fn price_of_printing(number: f64) -> usize {
    match number.abs() {
        _ if is_whole(number, ROUND_TRIP_DIGITS) => 0,
        1e-40..1e40 => FLOAT_PRINT_PRICE / 2,
        _ => 4 * FLOAT_PRINT_PRICE,
    }
}

/// Returns the price in steps of parsing a number, excluding its bytes. Arbitrary-precision
/// arithmetic is only needed beyond 19 digits.
#[inline]
pub fn price_of_parsing(text: &[u8]) -> usize {
    const DECISIVE_DIGITS: usize = 800;
    let is_numeral = || text.iter().all(|byte| byte.is_ascii_digit() || b"+-.eE ".contains(byte));
    let is_extreme = || text.len() > 40 || text.iter().any(|byte| matches!(byte, b'e' | b'E'));
    match text.len() > 19 && is_numeral() && is_extreme() {
        true => 400 + 8 * text.len().min(DECISIVE_DIGITS),
        false => 0,
    }
}

fn is_whole(number: f64, digits: usize) -> bool {
    let whole = number as i64;
    (whole as f64).to_bits() == number.to_bits() && whole.unsigned_abs() < 10_u64.pow(digits as u32)
}

fn format_general(number: f64, digits: usize) -> String {
    if is_whole(number, digits) {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.*e}", digits - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..digits as i32).contains(&exponent) {
        trim_trailing_zeros(&format!("{number:.*}", (digits as i32 - 1 - exponent) as usize))
            .to_owned()
    } else {
        format!("{}e{exponent:+03}", trim_trailing_zeros(mantissa))
    }
}

fn trim_trailing_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

/// Truncates towards zero. Out-of-range values become `i64::MIN`, as they do in Redis on x86-64.
pub fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

fn unary(call: &mut Call, function: fn(f64) -> f64) -> NativeResult {
    call.push_number(canonicalize_nan(function(call.number(0)?)))
}

fn binary(call: &mut Call, function: fn(f64, f64) -> f64) -> NativeResult {
    call.push_number(canonicalize_nan(function(call.number(0)?, call.number(1)?)))
}

/// Implements `math.random` with POSIX's `lrand48` generator, so that a seed gives the same
/// sequence as in Redis.
fn random(call: &mut Call) -> NativeResult {
    let state = &mut call.settings.random;
    *state = state.wrapping_mul(0x5_deec_e66d).wrapping_add(11) % (1 << 48);
    let fraction = f64::from((*state >> 17) as i32 % i32::MAX) / f64::from(i32::MAX);
    let (lowest, highest) = match call.count {
        0 => return call.push_number(fraction),
        1 => (1, call.integer(0)?),
        2 => (call.integer(0)?, call.integer(1)?),
        _ => return Err("wrong number of arguments".into()),
    };
    if lowest > highest {
        return Err(NativeError::Argument(call.count - 1, "interval is empty".into()));
    }
    call.push_number((lowest + (fraction * (highest - lowest + 1) as f64) as i64) as f64)
}

fn randomseed(call: &mut Call) -> NativeResult {
    call.settings.random = (u64::from(truncate(call.number(0)?) as u32) << 16) | 0x330e;
    Ok(())
}

#[inline(always)]
fn int32_argument(call: &Call, at: usize) -> NativeResult<i32> {
    let number = call.number(at)?;
    // Skip the rounding for integers, because it calls the C library.
    let whole = if number as i64 as f64 == number { number } else { number.round_ties_even() };
    Ok(truncate(whole) as i32)
}

fn combine(call: &mut Call, operation: fn(i32, i32) -> i32) -> NativeResult {
    let all = (1..call.count).try_fold(int32_argument(call, 0)?, |all, at| {
        int32_argument(call, at).map(|next| operation(all, next))
    })?;
    call.push_number(all)
}

fn shift(call: &mut Call, operation: fn(i32, u32) -> i32) -> NativeResult {
    call.push_number(operation(int32_argument(call, 0)?, int32_argument(call, 1)? as u32))
}

fn tohex(call: &mut Call) -> NativeResult {
    let (number, width) =
        (int32_argument(call, 0)?, if call.count > 1 { int32_argument(call, 1)? } else { 8 });
    let letters = if width < 0 { b"0123456789ABCDEF" } else { b"0123456789abcdef" };
    let digits: [u8; 8] =
        std::array::from_fn(|at| letters[(number >> (28 - 4 * at)) as usize & 15]);
    call.push_bytes(&digits[8 - width.unsigned_abs().min(8) as usize..])
}
