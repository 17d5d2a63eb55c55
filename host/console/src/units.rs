//! Durations and sizes as people write them: `50ms`, `2.5 s`, `64MiB`, `1048576`. A duration
//! without a unit is refused, except zero.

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
    let micros = (seconds * 1e6).round();
    if micros > (1_u64 << 53) as f64 {
        return Err("a shorter duration".into());
    }
    Ok(Duration::from_micros(micros as u64))
}

/// Reads `64MiB`, `512 kb`, `4Gi`, `1M` or a number of bytes.
pub fn size(text: &str) -> Result<u64, String> {
    let (bytes, _) = quantity(text.trim(), SIZES)
        .filter(|(_, behind)| behind.is_empty())
        .ok_or("a size such as \"64MiB\" or \"512KiB\"")?;
    if bytes.fract() != 0.0 || bytes > (1_u64 << 53) as f64 {
        return Err("a whole number of bytes".into());
    }
    Ok(bytes as u64)
}

/// Reads a size as Redis does, for which `1k` is 1,000 bytes and `1kb` 1,024.
#[doc(hidden)]
pub fn size_in_redis(text: &[u8]) -> Option<i64> {
    let (digits, unit) = text.split_at(text.iter().take_while(|c| c.is_ascii_digit()).count());
    let number = str::from_utf8(digits).ok().filter(|it| *it == "0" || !it.starts_with('0'))?;
    number.parse::<i64>().ok()?.checked_mul(match &unit.to_ascii_lowercase()[..] {
        b"" | b"b" => 1,
        b"k" => 1_000,
        b"kb" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" => 1 << 30,
        _ => return None,
    })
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
