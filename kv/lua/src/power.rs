//! Exponentiation with the same result on all processors. The `pow` functions of C libraries round
//! differently.

/// Returns `base ^ exponent`. From level 14 on, Lua's own instruction calls this.
#[unsafe(export_name = "raft_power")]
pub extern "C" fn power(base: f64, exponent: f64) -> f64 {
    let (whole_base, whole_exponent) = (base as u32, exponent as u8);
    let is_whole =
        base > 0.0 && f64::from(whole_base) == base && f64::from(whole_exponent) == exponent;
    match is_whole.then(|| u64::from(whole_base).checked_pow(whole_exponent.into())) {
        // libm also computes these results exactly, but more slowly.
        Some(Some(exact)) if exact <= 1 << f64::MANTISSA_DIGITS => exact as f64,
        _ => canonicalize_nan(libm::pow(base, exponent)),
    }
}

/// Replaces any NaN with one fixed bit pattern, because processors and compilers produce different
/// ones.
#[inline]
pub fn canonicalize_nan(number: f64) -> f64 {
    if number.is_nan() { f64::from_bits(0xfff8 << 48) } else { number }
}
