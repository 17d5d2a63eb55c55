//! The point in time, or the log position, up to which a log is replayed.

use std::fmt;
use std::str::FromStr;

use console::exit::Failure;
use console::{logging, print, units};
use jiff::Timestamp;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{Disambiguation, TimeZone};
use messages::{LogIndex, LogPosition, Term};
use servers::os::clock;
use states::WallTime;

/// The last entry that is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The entry at this index, which must be of this term if one is given.
    Position(LogIndex, Option<Term>),
    /// The last entry up to this time.
    Time(WallTime),
}

impl Until {
    /// Returns whether this point comes before the entry with the given position and time.
    pub fn is_before(self, (position, at): (LogPosition, WallTime)) -> bool {
        match self {
            Until::Position(index, _) => index < position.index,
            Until::Time(time) => time < at,
        }
    }

    /// Returns whether `last` is the requested entry. Any entry satisfies a time, assuming that no
    /// other lies between the two.
    pub fn is_met_by(self, last: LogPosition) -> bool {
        match self {
            Until::Position(index, term) => {
                index == last.index && term.is_none_or(|term| term == last.term)
            }
            Until::Time(_) => true,
        }
    }

    /// Prints how a time given to `--until` was interpreted, before it is used. With `is_piped`, it
    /// prints to stderr, since standard output carries a backup.
    pub fn announce(until: Option<Until>, is_piped: bool) -> Result<(), Failure> {
        let Some(Until::Time(at)) = until else { return Ok(()) };
        let line = format!("--until is {}", time_with_local_zone(at));
        if is_piped {
            logging::say(&line);
            return Ok(());
        }
        print::line(line)
    }

    fn parse(text: &str, now: WallTime) -> Result<Until, String> {
        let text = text.trim().trim_matches(['"', '\'']).trim();
        let position = match text.split_once('@') {
            None => text.parse().ok().map(|index| (index, None)),
            Some((index, term)) => index.parse().ok().zip(term.parse().ok().map(Some)),
        };
        if let Some((index, term)) = position {
            return Ok(Until::Position(LogIndex(index), term.map(Term)));
        }
        let micros = if let Some(seconds) = text.strip_prefix('@') {
            let is_number = seconds.trim().bytes().all(|it| it.is_ascii_digit() || it == b'.');
            let since_1970 = units::duration(&format!("{seconds}s")).ok().filter(|_| is_number);
            since_1970.ok_or("expected a Unix timestamp in seconds after @")?.as_micros() as u64
        } else if let Some((span, suffix)) = text.split_at_checked(text.len().saturating_sub(3))
            && suffix.eq_ignore_ascii_case("ago")
        {
            let span = units::duration(span).map_err(|expected| {
                format!("expected a relative time such as 10 minutes ago, with {expected}")
            })?;
            now.0.saturating_sub(span.as_micros() as u64)
        } else {
            timestamp(text)?.as_microsecond().max(0).unsigned_abs()
        };
        Ok(Until::Time(WallTime(micros)))
    }
}

impl FromStr for Until {
    type Err = String;

    fn from_str(text: &str) -> Result<Until, String> {
        Until::parse(text, clock::wall())
    }
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Until::Position(index, None) => write!(f, "{index}"),
            Until::Position(index, Some(term)) => write!(f, "{index}@{term}"),
            Until::Time(at) => f.write_str(&time(at)),
        }
    }
}

/// Parses a time in ISO 8601, whose zone may also follow after a space. Abbreviations such as `CST`
/// are refused, since many have several meanings.
fn timestamp(text: &str) -> Result<Timestamp, String> {
    const PARSER: DateTimeParser = DateTimeParser::new().disambiguation(Disambiguation::Reject);
    const EXPECTED: &str = "expected a position such as 41@3 or 41, or a time with its zone, such as \
        2027-01-31T14:05:00Z, '2027-01-31 15:05 +0100', '2027-01-31 15:05 Europe/Berlin', the \
        output of `date -Iseconds`, @1801404300 or '10 minutes ago'";
    // Require a time of day: jiff would interpret a date with a region as midnight.
    if !text.contains(':') {
        return Err(EXPECTED.to_owned());
    }
    let text = match text.rsplit_once(' ') {
        Some((time, "UTC" | "utc")) => format!("{time}Z"),
        Some((time, offset)) if offset.starts_with(['+', '-']) => format!("{time}{offset}"),
        Some((time, region)) if region.contains('/') && !region.ends_with(']') => {
            format!("{time}[{region}]")
        }
        _ => text.to_owned(),
    };
    if text.ends_with(']') {
        // A timestamp would ignore the region, even if the offset contradicts it.
        let zoned = PARSER.parse_zoned(&text).map_err(|error| format!("{EXPECTED}: {error}"))?;
        return Ok(zoned.timestamp());
    }
    PARSER.parse_timestamp(&text).map_err(|_| match PARSER.parse_datetime(&text) {
        Ok(time) => format!("the time needs a time zone, such as {time}Z for UTC, or {time}+01:00"),
        Err(_) => EXPECTED.to_owned(),
    })
}

/// Formats a time as `--until` takes it.
pub fn time(at: WallTime) -> String {
    Timestamp::from_microsecond(at.0.cast_signed()).map_or("?".into(), |at| format!("{at:.6}"))
}

/// Formats a time in UTC, and in this host's time zone.
pub fn time_with_local_zone(at: WallTime) -> String {
    let Ok(instant) = Timestamp::from_microsecond(at.0.cast_signed()) else { return time(at) };
    let local = instant.to_zoned(TimeZone::system());
    format!("{} (local time {})", time(at), local.strftime("%Y-%m-%d %H:%M:%S %:z"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    use super::*;

    const NEW_YEAR: u64 = 1_767_225_600_000_000;

    fn parse(text: &str) -> Result<Until, String> {
        Until::parse(text, WallTime(NEW_YEAR + 5_400_000_000))
    }

    #[test]
    fn times_are_understood_as_people_type_them() {
        for text in [
            "2026-01-01T00:00:00Z",
            " '2026-01-01 00:00 utc'\r\n",
            "2026-01-01T01:00:00,000000000+01:00",
            "2026-01-01 01:00:00 +0100",
            "2025-12-31 19:00 -05:00",
            "2026-01-01 01:00:00+01:00",
            "2026-01-01 01:00 Europe/Berlin",
            "2026-01-01T01:00:00+01:00[Europe/Berlin]",
            "@1767225600",
            "@1767225600.000",
            "90 minutes ago",
            "1 Hour 30 min ago",
            "1.5h ago",
        ] {
            assert_eq!(parse(text), Ok(Until::Time(WallTime(NEW_YEAR))), "{text}");
        }
        assert_eq!(parse("1767225600"), Ok(Until::Position(LogIndex(1_767_225_600), None)));
    }

    #[test]
    fn doubtful_times_are_refused_with_the_cause() {
        for (text, cause) in [
            ("2026-01-01 00:00", "needs a time zone"),
            ("2026-01-01 Europe/Berlin", "with its zone"),
            ("2026-01-01 00:00 CST", "with its zone"),
            ("2026-07-01 00:00 CET", "with its zone"),
            ("Thu Jan  1 00:00:00 UTC 2026", "date -Iseconds"),
            ("2026-02-30 00:00 UTC", "expected a position"),
            ("01/02/2026 00:00 UTC", "expected a position"),
            ("2026-01-01 02:05 p.m. +0100", "expected a position"),
            ("2026-01-01 00:00 +0100 UTC", "expected a position"),
            ("2026-01-01T00:00+01:00[America/New_York]", "offset"),
            ("2026-10-25 02:30 Europe/Berlin", "ambiguous"),
            ("2026-03-29 02:30 Europe/Berlin", "ambiguous"),
            ("@1767225600000", "Unix timestamp"),
            ("@1767225600m", "Unix timestamp"),
            ("@1h30", "Unix timestamp"),
            ("10 ago", "such as 10 minutes ago"),
            ("1M ago", "minutes or months"),
            ("yesterday", "expected a position"),
        ] {
            assert!(parse(text).is_err_and(|it| it.contains(cause)), "{text}: {:?}", parse(text));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn a_generated_spelling_gives_its_moment_and_no_stray_word_is_dropped(
            minutes in 0..20_000_000_i64,
            (zone, offset) in select(&[
                ("UTC", 0), ("+0100", 60), ("-03:30", -210), ("+09", 540), ("Asia/Tokyo", 540),
            ][..]),
            clock in select(&["%H:%M", "%H:%M:%S", "%H:%M:%S.000"][..]),
            stray in select(&[
                "-1h", "+1", "yesterday", "tomorrow", "ago", "noon", "q", "x", "NZDT", "+0700", "(PM)",
                "(1 hour earlier)", "(yesterday)", "(", "17", "2020", "10:00", "pm am", "Asia/Kabul",
            ][..]),
            place in 0..4_usize,
        ) {
            let micros = NEW_YEAR + minutes.unsigned_abs() * 60_000_000;
            let local = Timestamp::from_microsecond(micros as i64 + offset * 60_000_000).unwrap();
            let mut words = Vec::from(["%Y-%m-%d", clock, zone].map(|it| local.strftime(it).to_string()));
            prop_assert_eq!(parse(&words.join(" ")), Ok(Until::Time(WallTime(micros))));
            words.insert(place, stray.to_owned());
            prop_assert!(parse(&words.join(" ")).is_err(), "{:?}", words);
        }

        #[test]
        fn what_is_understood_is_printed_as_the_same_moment(
            text in "(Jan|Thu|PM|UTC|GMT|ago|2026|2026-01-01|12:30|[0-9]{1,4}|[-+:@.,(T ]| |\\PC){0,12}",
            micros in 0..4_000_000_000_000_000_u64,
        ) {
            for until in parse(&text).into_iter().chain([Until::Time(WallTime(micros))]) {
                prop_assert_eq!(parse(&until.to_string()), Ok(until));
            }
        }
    }
}
