//! Time zones in dates. All zones that a date names must agree on one offset.

use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

/// The abbreviations of the IANA time zone database, by their minutes east of Greenwich.
#[rustfmt::skip]
const ABBREVIATIONS: &[(i32, &str)] = &[
    (-660, "SST"), (-600, "HST"), (-540, "AKST HDT"), (-480, "AKDT PST"), (-420, "MST PDT"),
    (-360, "CST MDT"), (-300, "CDT CST EST"), (-240, "AST CDT EDT"), (-210, "NST"), (-180, "ADT"),
    (-150, "NDT"), (0, "Z UT UTC GMT WET"), (60, "BST CET IST MET WAT WEST"),
    (120, "CAT CEST EET IST MEST SAST"), (180, "EAT EEST IDT MSK"), (300, "PKT"), (330, "IST"),
    (420, "WIB"), (480, "AWST CST HKT PST WITA"), (540, "JST KST WIT"), (570, "ACST"),
    (600, "AEST CHST"), (630, "ACDT"), (660, "AEDT"), (720, "NZST"), (780, "NZDT"),
];

/// Abbreviations and meanings that only other sources use. They can confirm an offset, but not
/// replace it.
#[rustfmt::skip]
const INFORMAL: &[(i32, &str)] = &[
    (-480, "PT"), (-420, "MT PT"), (-360, "CT MT"), (-300, "COT CT ECT ET PET"),
    (-240, "BOT CLT ET PYT VET"), (-180, "ART BRT CLST PYT UYT"), (-120, "BRST"), (60, "MEZ"),
    (120, "MESZ"), (180, "AST TRT"), (210, "IRST"), (240, "AMT AZT GET GST"), (270, "AFT"),
    (300, "UZT"), (330, "SLST"), (345, "NPT"), (360, "BST"), (390, "MMT"), (420, "ICT"),
    (480, "MYT PHT SGT SST"), (600, "PGT"), (720, "FJT"),
];

/// The word for "time" in the long names of zones, in common languages.
const TIME_WORDS: &str =
    "time zeit heure hora horário ora tijd tid aika czas čas saati время час 时间 時 시";

/// The English long names whose offsets are checked, with their abbreviations.
#[rustfmt::skip]
const LONG_NAMES: [(&str, &str); 12] = [
    ("coordinated universal", "UTC"), ("greenwich mean", "GMT"), ("central european standard", "CET"),
    ("central european summer", "CEST"), ("eastern standard", "EST"), ("eastern daylight", "EDT"),
    ("central standard", "CST"), ("central daylight", "CDT"), ("mountain standard", "MST"),
    ("mountain daylight", "MDT"), ("pacific standard", "PST"), ("pacific daylight", "PDT"),
];

/// What a word of a date says about its zone.
pub enum Zone {
    /// Minutes east of Greenwich.
    Offset(i32),
    /// In upper case.
    Abbreviation(String),
    /// Such as `Europe/Berlin`.
    Region(TimeZone),
}

impl Zone {
    /// Reads a word such as `+01`, `+01:00`, `GMT+0100`, `CET` or `Europe/Berlin`.
    pub fn parse(word: &str) -> Option<Zone> {
        let upper = word.to_uppercase();
        let signed = ["GMT", "UTC"].iter().find_map(|it| upper.strip_prefix(it)).unwrap_or(&upper);
        if let Some(minutes) = offset(signed) {
            Some(Zone::Offset(minutes))
        } else if word.contains('/') {
            TimeZone::get(word).ok().map(Zone::Region)
        } else {
            let is_known =
                [ABBREVIATIONS, INFORMAL].iter().any(|it| !meanings(it, &upper).is_empty());
            is_known.then_some(Zone::Abbreviation(upper))
        }
    }

    /// Reads what JavaScript and e-mail put in parentheses after an offset. The inner result is `None` for
    /// the long name of a zone whose offset is not known here.
    pub fn parse_comment(comment: &str) -> Option<Option<Zone>> {
        let lower = comment.to_lowercase();
        let known = LONG_NAMES.iter().find(|(name, _)| lower.strip_suffix(" time") == Some(name));
        if let Some(zone) = Zone::parse(known.map_or(comment, |(_, abbreviation)| abbreviation)) {
            return Some(Some(zone));
        }
        let is_name = !comment.contains(|it: char| it.is_ascii_digit() || it == '(')
            && lower.split(' ').any(|word| TIME_WORDS.split(' ').any(|it| word.ends_with(it)));
        is_name.then_some(None)
    }

    /// Returns the offsets in minutes that it may stand for at a time of day.
    fn offsets(&self, civil: DateTime, is_informal_allowed: bool) -> Vec<i32> {
        match self {
            Zone::Offset(minutes) => vec![*minutes],
            Zone::Abbreviation(name) if is_informal_allowed => {
                [meanings(ABBREVIATIONS, name), meanings(INFORMAL, name)].concat()
            }
            Zone::Abbreviation(name) => meanings(ABBREVIATIONS, name),
            Zone::Region(region) => {
                let offsets = match region.to_ambiguous_timestamp(civil).offset() {
                    AmbiguousOffset::Unambiguous { offset } => vec![offset],
                    AmbiguousOffset::Gap { before, after }
                    | AmbiguousOffset::Fold { before, after } => vec![before, after],
                };
                offsets.into_iter().map(|offset| offset.seconds() / 60).collect()
            }
        }
    }

    fn name(&self) -> &str {
        match self {
            Zone::Offset(_) => "the offset",
            Zone::Abbreviation(name) => name,
            Zone::Region(region) => region.iana_name().unwrap_or_default(),
        }
    }
}

fn meanings(table: &[(i32, &str)], name: &str) -> Vec<i32> {
    let rows = table.iter().filter(|(_, names)| names.split(' ').any(|it| it == name));
    rows.map(|(minutes, _)| *minutes).collect()
}

/// Reads `+01`, `+0100` or `+01:00`.
fn offset(word: &str) -> Option<i32> {
    let (hours, rest) = word.strip_prefix(['+', '-'])?.split_at_checked(2)?;
    let minutes = if rest.is_empty() { "00" } else { rest.strip_prefix(':').unwrap_or(rest) };
    let number = |digits: &str| {
        let is_valid = digits.len() == 2 && digits.bytes().all(|it| it.is_ascii_digit());
        digits.parse::<i32>().ok().filter(|_| is_valid)
    };
    let (hours, minutes) = (number(hours)?, number(minutes)?);
    let sign = if word.starts_with('-') { -1 } else { 1 };
    (hours < 24 && minutes < 60).then_some(sign * (hours * 60 + minutes))
}

/// Returns the one offset that all zones of a date allow.
pub fn resolve(zones: &[Zone], civil: DateTime) -> Result<Offset, String> {
    let advice = format!("such as {civil}Z for UTC, or {civil}+01:00");
    let first = zones.first().ok_or(format!("the time needs a time zone, {advice}"))?;
    let has_offset = zones.iter().any(|zone| matches!(zone, Zone::Offset(_)));
    let mut common = first.offsets(civil, has_offset);
    for zone in zones {
        let (offsets, name) = (zone.offsets(civil, has_offset), zone.name());
        common.retain(|minutes| offsets.contains(minutes));
        if offsets.is_empty() {
            return Err(format!("the zone {name} needs an offset, {advice}"));
        } else if common.is_empty() {
            return Err(format!(
                "{} and {name} contradict each other; specify only one time zone",
                first.name()
            ));
        }
    }
    match common[..] {
        [minutes] => Ok(Offset::from_seconds(minutes * 60).expect("it is less than a day")),
        _ => Err(format!("the zone {} is ambiguous; specify an offset, {advice}", first.name())),
    }
}
