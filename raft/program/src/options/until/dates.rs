//! Dates as programs print them and people type them. Must never guess a zone, a year, or the order
//! of day and month.

use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::Offset;

const EXPECTED: &str = "expected a position such as 41@3 or 41, or a time such as \
                        2027-01-31T14:05:00Z, @1801404300 or '10 minutes ago'";

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// The abbreviations that have one meaning in the IANA time zone database, by their minutes east of
/// Greenwich.
#[rustfmt::skip]
const ZONES: &[(i32, &str)] = &[
    (-660, "SST"), (-600, "HST"), (-540, "AKST HDT"), (-480, "AKDT"), (-420, "MST PDT"),
    (-360, "MDT"), (-300, "EST"), (-240, "AST EDT"), (-210, "NST"), (-180, "ADT"), (-150, "NDT"),
    (0, "Z UT UTC GMT WET"), (60, "BST CET MET WAT WEST"), (120, "CAT CEST EET MEST SAST"),
    (180, "EAT EEST IDT MSK"), (300, "PKT"), (420, "WIB"), (480, "AWST HKT WITA"),
    (540, "JST KST WIT"), (570, "ACST"), (600, "AEST CHST"), (630, "ACDT"), (660, "AEDT"),
    (720, "NZST"), (780, "NZDT"),
];
/// Those that have several there.
const AMBIGUOUS: [&str; 4] = ["CDT", "CST", "IST", "PST"];

#[derive(Default)]
struct Parts<'a> {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    weekday: Option<i8>,
    time: Option<Time>,
    is_pm: Option<bool>,
    /// Minutes east of Greenwich. It goes before the name of a zone.
    offset: Option<i32>,
    zone: Option<&'a str>,
}

pub fn parse(text: &str) -> Result<Timestamp, String> {
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    let without_comment = text.split('(').next().unwrap_or_default();
    let mut parts = Parts::default();
    for (place, word) in without_comment.split_whitespace().enumerate() {
        parts.add(word.trim_end_matches([',', '.']), place == 0).ok_or(EXPECTED)?;
    }
    parts.timestamp()
}

/// Fills a part that is still empty.
fn once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

/// Returns the number, from 1, of the name that begins with a word.
fn number_in(names: &str, word: &str) -> Option<i8> {
    let found = names.split(' ').zip(1..).find(|(name, _)| name.starts_with(word));
    found.filter(|_| word.len() >= 3).map(|(_, number)| number)
}

/// Reads `+01`, `+0100` or `+01:00`.
fn offset(word: &str) -> Option<i32> {
    let digits = word.strip_prefix(['+', '-'])?.replacen(':', "", 1);
    let number = i32::from(digits.parse::<u16>().ok()?);
    let (hours, minutes) = match digits.len() {
        2 => (number, 0),
        4 => (number / 100, number % 100),
        _ => return None,
    };
    let sign = if word.starts_with('-') { -1 } else { 1 };
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

impl<'a> Parts<'a> {
    fn add(&mut self, word: &'a str, is_first: bool) -> Option<()> {
        let lower = word.to_lowercase();
        if word.starts_with(|first: char| first.is_ascii_digit()) {
            self.add_numbers(word)
        } else if let Some(minutes) =
            offset(lower.trim_start_matches("gmt").trim_start_matches("utc"))
        {
            once(&mut self.offset, minutes)
        } else if let Some(month) = number_in(MONTHS, &lower) {
            once(&mut self.month, month)
        } else if let Some(weekday) = number_in(WEEKDAYS, &lower) {
            once(&mut self.weekday, weekday)
        } else if lower == "am" || lower == "pm" {
            once(&mut self.is_pm, lower == "pm")
        } else if lower == "at" || (is_first && word.chars().count() <= 3) {
            Some(()) // the latter is a weekday in another language
        } else {
            once(&mut self.zone, word)
        }
    }

    fn add_numbers(&mut self, word: &'a str) -> Option<()> {
        if let Some(date) = word.get(..10).and_then(|it| it.replace('/', "-").parse::<Date>().ok())
        {
            once(&mut self.year, date.year())?;
            once(&mut self.month, date.month())?;
            once(&mut self.day, date.day())?;
            return match word[10..].strip_prefix(['T', 't']) {
                Some(time) => self.add_numbers(time),
                None => (word.len() == 10).then_some(()),
            };
        }
        if word.contains(':') {
            let end = word.find(|it: char| !it.is_ascii_digit() && !":.,".contains(it));
            let (time, rest) = word.split_at(end.unwrap_or(word.len()));
            let padding = if time.find(':') == Some(1) { "0" } else { "" };
            once(&mut self.time, format!("{padding}{time}").parse().ok()?)?;
            return if rest.is_empty() { Some(()) } else { self.add(rest, false) };
        }
        match word.len() {
            1 | 2 => once(&mut self.day, word.parse().ok()?),
            4 => once(&mut self.year, word.parse().ok()?),
            _ => None,
        }
    }

    fn timestamp(self) -> Result<Timestamp, String> {
        let (Some(year), Some(month), Some(day), Some(time)) =
            (self.year, self.month, self.day, self.time)
        else {
            return Err(EXPECTED.into());
        };
        let hour = match (self.is_pm, time.hour()) {
            (None, hour) => Some(hour),
            (Some(is_pm), hour @ 1..=12) => Some(hour % 12 + 12 * i8::from(is_pm)),
            (Some(_), _) => None,
        };
        let civil = Date::new(year, month, day).ok().zip(hour).map(|(date, hour)| {
            date.at(hour, time.minute(), time.second(), time.subsec_nanosecond())
        });
        let civil = civil.ok_or("there is no such date or time of day")?;
        if self.weekday.is_some_and(|given| given != civil.weekday().to_monday_one_offset()) {
            return Err(format!("{} is a {:?}", civil.date(), civil.weekday()));
        }
        let advice = format!("such as {civil}Z for UTC, or {civil}+01:00");
        let minutes = match (self.offset, self.zone.map(str::to_uppercase)) {
            (Some(minutes), _) => minutes,
            (None, None) => return Err(format!("the time needs its zone, {advice}")),
            (None, Some(zone)) if AMBIGUOUS.contains(&&*zone) => {
                return Err(format!("the zone {zone} is ambiguous; give an offset, {advice}"));
            }
            (None, Some(zone)) => {
                let known = ZONES.iter().find(|(_, names)| names.split(' ').any(|it| it == zone));
                known.ok_or(format!("{zone:?} is no known zone; give an offset, {advice}"))?.0
            }
        };
        let offset = Offset::from_seconds(minutes * 60).expect("it is less than a day");
        offset.to_timestamp(civil).map_err(|error| error.to_string())
    }
}
