//! Dates as programs print them and people type them. Every word must be understood, and agree with
//! the others. Must never guess a zone, a year, or the order of day and month.

use jiff::civil::{Date, Time, Weekday};
use jiff::{Timestamp, Zoned};

use super::weekdays;
use super::zones::{self, Zone};

const EXPECTED: &str = "expected a position such as 41@3 or 41, or a time such as \
                        2027-01-31T14:05:00Z, @1801404300 or '10 minutes ago'";

const MONTHS: &str =
    "january february march april may june july august september october november december";

#[derive(Default)]
struct Parts<'a> {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// The days that the name of a weekday may stand for.
    weekdays: Option<Vec<Weekday>>,
    time: Option<Time>,
    is_pm: Option<bool>,
    zones: Vec<Zone>,
    /// The last word was `UTC` or `GMT`, to which an offset may be relative.
    follows_utc: bool,
    /// The first word that is none of these.
    unknown: Option<&'a str>,
}

pub fn parse(text: &str) -> Result<Timestamp, String> {
    if text.ends_with(']') {
        // Unlike a timestamp, this checks the offset against the zone in brackets.
        return text.parse::<Zoned>().map(|it| it.timestamp()).map_err(|error| error.to_string());
    }
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    let (words, comment) = match text.strip_suffix(')').and_then(|it| it.split_once('(')) {
        Some((words, comment)) => (words, Some(comment.trim())),
        None => (text, None),
    };
    let mut parts = Parts::default();
    for (place, word) in words.split_whitespace().enumerate() {
        parts.add(word.trim_end_matches([',', '.']), place == 0).ok_or(EXPECTED)?;
    }
    match comment.map(Zone::parse_comment) {
        Some(Some(zone)) => parts.zones.extend(zone),
        Some(None) => parts.unknown = parts.unknown.or(comment),
        None => {}
    }
    parts.timestamp()
}

/// Fills a part that is still empty.
fn once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

/// Returns the number of the month whose name begins with a word.
fn month(word: &str) -> Option<i8> {
    let found = MONTHS.split(' ').zip(1..).find(|(name, _)| name.starts_with(word));
    found.filter(|_| word.len() >= 3).map(|(_, number)| number)
}

impl<'a> Parts<'a> {
    /// Returns `None` for a malformed number, or a part that was already given.
    fn add(&mut self, word: &'a str, is_first: bool) -> Option<()> {
        let lower = word.to_lowercase();
        let follows_utc =
            std::mem::replace(&mut self.follows_utc, lower == "utc" || lower == "gmt");
        let mut days = weekdays::in_english(&lower);
        if is_first && days.is_empty() {
            days = weekdays::in_other_languages(&lower);
        }
        if word.starts_with(|first: char| first.is_ascii_digit()) {
            return self.add_numbers(word);
        } else if let Some(month) = month(&lower) {
            return once(&mut self.month, month);
        } else if !days.is_empty() {
            return once(&mut self.weekdays, days);
        } else if ["am", "a.m", "pm", "p.m"].contains(&&*lower) {
            return once(&mut self.is_pm, lower.starts_with('p'));
        } else if let Some(zone) = Zone::parse(word) {
            if follows_utc && word.starts_with(['+', '-']) {
                self.zones.pop();
            }
            self.zones.push(zone);
        } else if lower != "at" {
            self.unknown.get_or_insert(word);
        }
        Some(())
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
        if let Some(word) = self.unknown {
            return Err(format!(
                "{word:?} is not a known time zone or date component; use a time such as \
                 2027-01-31T14:05:00+01:00"
            ));
        }
        let hour = match (self.is_pm, time.hour()) {
            (None, hour) => Some(hour),
            (Some(is_pm), hour @ 1..=12) => Some(hour % 12 + 12 * i8::from(is_pm)),
            (Some(_), _) => None,
        };
        let civil = Date::new(year, month, day).ok().zip(hour).map(|(date, hour)| {
            date.at(hour, time.minute(), time.second(), time.subsec_nanosecond())
        });
        let civil = civil.ok_or("invalid date or time of day")?;
        if self.weekdays.is_some_and(|days| !days.contains(&civil.weekday())) {
            return Err(format!("{} is a {:?}", civil.date(), civil.weekday()));
        }
        zones::resolve(&self.zones, civil)?.to_timestamp(civil).map_err(|error| error.to_string())
    }
}
