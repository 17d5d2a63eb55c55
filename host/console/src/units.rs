//! Durations and sizes as people write them: `50ms`, `2.5 s`, `64MiB`, `1048576`. A duration
//! without a unit is refused, except zero, and so is one with the unit `M`.

use std::time::Duration;

/// Names of units, each with its factor.
type Units = [(&'static [&'static str], f64)];

const TIMES: &Units = &[
    (&["us", "µs", "μs", "usec", "usecs", "microsecond", "microseconds"], 1e-6),
    (&["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"], 1e-3),
    (&["s", "sec", "secs", "second", "seconds"], 1.0),
    (&["m", "min", "mins", "minute", "minutes"], 60.0),
    (&["h", "hr", "hrs", "hour", "hours"], 3600.0),
    (&["d", "day", "days"], 86_400.0),
];

/// Powers of 1024 under all names, as in the configuration files of PostgreSQL, nginx and systemd,
/// and for `kb`, `mb` and `gb` also in those of Redis.
const SIZES: &Units = &[
    (&["", "b", "byte", "bytes"], 1.0),
    (&["k", "kb", "ki", "kib"], (1_u64 << 10) as f64),
    (&["m", "mb", "mi", "mib"], (1_u64 << 20) as f64),
    (&["g", "gb", "gi", "gib"], (1_u64 << 30) as f64),
    (&["t", "tb", "ti", "tib"], (1_u64 << 40) as f64),
];

/// What is expected in place of the unit `M`, which systemd and rclone take for months.
pub const UNAMBIGUOUS_UNIT: &str =
    "min for minutes, or days such as 30d, since M could mean minutes or months";

/// Reads `50ms`, `2.5 s`, `1m30s`, `250us` or `0`; rounds to microseconds, which is what
/// [`duration_text`] prints.
pub fn duration(text: &str) -> Result<Duration, String> {
    let (mut rest, mut seconds) = (text.trim(), 0.0);
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    loop {
        let part = quantity(rest, TIMES).ok_or("a duration such as \"50ms\" or \"2.5s\"")?;
        (seconds, rest) = (seconds + part.0, part.1);
        if rest.is_empty() {
            break;
        }
    }
    if text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M") {
        return Err(UNAMBIGUOUS_UNIT.into());
    }
    let micros = (seconds * 1e6).round();
    if micros > (1_u64 << 53) as f64 {
        return Err("a shorter duration".into());
    }
    Ok(Duration::from_micros(micros as u64))
}

/// Reads `64MiB`, `512 kb`, `0.1GB`, `4Gi`, `1M` or a number of bytes; rounds down to bytes.
pub fn size(text: &str) -> Result<u64, String> {
    size_by(text, SIZES)
}

fn size_by(text: &str, units: &Units) -> Result<u64, String> {
    let (bytes, _) = quantity(text.trim(), units)
        .filter(|(_, behind)| behind.is_empty())
        .ok_or("a size such as \"64MiB\" or \"512KiB\"")?;
    let lacks_unit = || quantity(text.trim(), &SIZES[..1]).is_some();
    // For many keys, 0 means no limit.
    if (bytes.fract() != 0.0 && (bytes < 1.0 || lacks_unit())) || bytes > (1_u64 << 53) as f64 {
        return Err("a whole number of bytes".into());
    }
    Ok(bytes as u64)
}

/// Like [`size`], but `1k`, `1m` and `1g` are powers of 1,000, as in Redis.
pub fn size_in_redis(text: &[u8]) -> Option<i64> {
    const DECIMAL: &Units = &[(&["k"], 1e3), (&["m"], 1e6), (&["g"], 1e9)];
    let text = str::from_utf8(text).ok()?;
    // Redis takes whole numbers that a float cannot hold.
    let (digits, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let read = |text: &str| size_by(text, DECIMAL).or_else(|_| size(text)).ok().map(|it| it as i64);
    match (digits.parse::<i64>(), unit.starts_with('.')) {
        (Ok(number), false) => number.checked_mul(read(&format!("1{unit}"))?),
        _ => read(text),
    }
}

/// Reads a [`duration`] as a number of `unit`s, rounded up.
pub fn duration_in(unit: Duration, text: &[u8]) -> Option<i64> {
    let text = str::from_utf8(text).ok()?;
    let duration = duration(text).ok()?;
    duration.as_micros().div_ceil(unit.as_micros()).try_into().ok()
}

/// Prints a duration so that [`duration`] reads it back: `50ms`, `2.5s`.
pub fn duration_text(duration: Duration) -> String {
    let micros = duration.as_micros();
    if micros == 0 {
        "0".into()
    } else if !micros.is_multiple_of(1_000) {
        format!("{micros}us")
    } else if micros < 1_000_000 {
        format!("{}ms", micros / 1_000)
    } else {
        format!("{}s", duration.as_secs_f64())
    }
}

/// Prints a size so that [`size`] reads it back: `64MiB`, `100B`.
pub fn size_text(bytes: u64) -> String {
    let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let fitting = units.iter().find(|(_, shift)| bytes > 0 && bytes.is_multiple_of(1 << shift));
    match fitting {
        Some((unit, shift)) => format!("{}{unit}", bytes >> shift),
        None => format!("{bytes}B"),
    }
}

/// Prints a size for people: `812 B`, `12.3 MiB`. Rounded: not to be read back.
pub fn rounded_size(bytes: u64) -> String {
    let units = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match units.iter().find(|(_, shift)| bytes >= 1 << shift) {
        Some((unit, shift)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// Parses a number and a unit. Returns the quantity in the base unit, and the rest of the text.
/// Negative and malformed numbers are refused.
fn quantity<'t>(text: &'t str, units: &Units) -> Option<(f64, &'t str)> {
    let is_number = |c: char| c.is_ascii_digit() || c == '.';
    let (number, rest) = text.split_at(text.find(|c| !is_number(c)).unwrap_or(text.len()));
    let rest = rest.trim_start();
    let end = rest.find(|c: char| is_number(c) || c.is_whitespace()).unwrap_or(rest.len());
    let (unit, rest) = rest.split_at(end);
    let unit = unit.to_lowercase();
    let (_, factor) = units.iter().find(|(names, _)| names.contains(&&*unit))?;
    Some((number.parse::<f64>().ok()? * factor, rest.trim_start()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_durations_are_the_sum_of_their_parts_and_only_a_capital_m_is_ambiguous() {
        let names =
            TIMES.iter().flat_map(|(names, factor)| names.iter().map(move |it| (*it, *factor)));
        let ascii = names.filter(|(name, _)| name.is_ascii());
        let units = Vec::from_iter(
            ascii.flat_map(|(it, factor)| [(it.to_owned(), factor), (it.to_uppercase(), factor)]),
        );
        for ((first, one), (second, other)) in
            units.iter().flat_map(|a| units.iter().map(move |b| (a, b)))
        {
            for text in [format!("2{first}3{second}"), format!(" 2 {first} 3.0 {second}\n")] {
                let micros = ((2.0 * one + 3.0 * other) * 1e6).round() as u64;
                let expected = match first == "M" || second == "M" {
                    true => Err(UNAMBIGUOUS_UNIT.to_owned()),
                    false => Ok(Duration::from_micros(micros)),
                };
                assert_eq!(duration(&text), expected, "{text}");
                for stray in [" ago", " 5", " -1h", " month", "!"] {
                    assert!(duration(&format!("{text}{stray}")).is_err(), "{text}{stray}");
                }
            }
        }
    }

    #[test]
    fn both_readings_take_all_spellings_and_keep_their_meanings() {
        for (text, own, in_redis) in [
            ("2g", 2 << 30, 2_000_000_000),
            ("1.5 G", 3 << 29, 1_500_000_000),
            ("2gb", 2 << 30, 2 << 30),
            ("2 GiB", 2 << 30, 2 << 30),
            ("0.1GB", 107_374_182, 107_374_182),
            ("1Ti", 1 << 40, 1 << 40),
        ] {
            assert_eq!((size(text), size_in_redis(text.as_bytes())), (Ok(own), Some(in_redis)));
        }
        for text in ["", "gb", "-1", "1.5", "1.5b", "0.0001kb", "1,5gb", "1 2", "1gb 1mb", "1e3"] {
            assert_eq!((size(text).ok(), size_in_redis(text.as_bytes())), (None, None), "{text}");
        }
        assert_eq!(size_in_redis(b"9223372036854775807"), Some(i64::MAX));
        assert_eq!(size_in_redis(b"9223372036854775807kb"), None);
    }
}
