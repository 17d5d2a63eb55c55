//! Reads the kinds of values that keys have. An error says what was expected.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use console::units;
use log::LevelFilter;

use super::address::Address;
use super::document::{Value, quoted};

/// The value of `client.sentinel` and `http.listen` with which a node does not listen there.
pub const OFF: &str = "off";

/// Stores a value that was read.
pub(super) fn set<T>(field: &mut T, read: Result<T, impl Into<String>>) -> Result<(), String> {
    read.map(|value| *field = value).map_err(Into::into)
}

/// Returns a value that is text, without surrounding blanks.
pub(super) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) | Value::Given(text) => Some(text.trim()),
        Value::Integer(_) | Value::Source(_) => None,
    }
}

/// Description of a valid name, for errors.
pub(super) const NAME: &str = "1 to 32 letters, digits, '-', '_' or '.'";

/// Parses the name of a node: short and without spaces, so that it fits in a log line.
pub(super) fn name(value: &Value) -> Result<String, String> {
    let fits = |name: &&str| {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        (1..=32).contains(&name.len()) && name.chars().all(allowed)
    };
    let name = text(value).filter(fits);
    Ok(name.ok_or_else(|| format!("{NAME}, in quotes"))?.to_owned())
}

/// Parses the id of a cluster, as `raft init` writes it.
pub(super) fn cluster_id(value: &Value) -> Result<u64, String> {
    let digits = text(value)
        .filter(|digits| digits.len() == 16 && digits.bytes().all(|b| b.is_ascii_hexdigit()));
    let id = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok());
    id.ok_or_else(|| "16 hexadecimal digits in quotes, as raft init writes them".into())
}

/// Parses the address of a member, with this port if it has none.
pub(super) fn address(value: &Value, port: u16) -> Result<Address, String> {
    Address::read_at(text(value).unwrap_or_default(), port)
}

/// Checks an address to listen at. A host alone gets its port when the members are known.
pub(super) fn listen_address(value: &Value) -> Result<String, String> {
    let text = text(value).unwrap_or_default();
    Address::read(text).map(|address| address.to_string()).or_else(|expected| {
        let is_word =
            named(text, &TRUTHS).or(named(text, &[("none", false), ("disabled", false)])).is_some();
        let host = address(value, Address::DEFAULT_PORT).ok().filter(|_| !is_word);
        host.map(|address| address.host().to_owned()).ok_or(expected)
    })
}

pub(super) fn listen_address_or_off(value: &Value) -> Result<String, String> {
    let is_off = text(value).is_some_and(|text| text.eq_ignore_ascii_case(OFF));
    if is_off { Ok(OFF.to_owned()) } else { listen_address(value) }
}

pub(super) fn duration(value: &Value, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    let duration = units::duration(text(value).unwrap_or_default());
    if duration.as_ref().is_err_and(|expected| expected == units::UNAMBIGUOUS_UNIT) {
        return duration;
    }
    duration.ok().filter(|duration| range.contains(duration)).ok_or_else(|| {
        let [least, most] = [*range.start(), *range.end()].map(units::duration_text);
        let is_number = value.to_string().trim_matches('"').parse::<f64>().is_ok();
        let lacks = if is_number { ", with its unit" } else { "" };
        format!("a duration from \"{least}\" to \"{most}\"{lacks}")
    })
}

pub(super) const NEVER: &str = "never";

pub(super) fn duration_or_never(value: &Value) -> Result<Option<Duration>, String> {
    let range = Duration::from_secs(1)..=Duration::from_hours(8760);
    let time = choice(value, &[(NEVER, None)]).or_else(|_| duration(value, range).map(Some));
    time.map_err(|times| format!("{times}, or \"{NEVER}\""))
}

/// The first name of each level is the one that is shown.
const LEVELS: [(&str, LevelFilter); 7] = [
    ("error", LevelFilter::Error),
    ("warn", LevelFilter::Warn),
    ("info", LevelFilter::Info),
    ("debug", LevelFilter::Debug),
    ("trace", LevelFilter::Trace),
    ("off", LevelFilter::Off),
    ("warning", LevelFilter::Warn),
];

pub(super) fn log_level(value: &Value) -> Result<LevelFilter, String> {
    choice(value, &LEVELS)
}

pub(super) fn size(value: &Value, range: RangeInclusive<u64>) -> Result<u64, String> {
    let size = match value {
        Value::Integer(bytes) => u64::try_from(*bytes).ok(),
        _ => text(value).and_then(|text| units::size(text).ok()),
    };
    size.filter(|size| range.contains(size)).ok_or_else(|| {
        let [least, most] = [*range.start(), *range.end()].map(units::size_text);
        format!("a size from \"{least}\" to \"{most}\"")
    })
}

pub(super) fn whole_number(value: &Value, range: RangeInclusive<u64>) -> Result<u64, String> {
    let number = match value {
        Value::Integer(number) => u64::try_from(*number).ok(),
        _ => text(value).and_then(|text| text.parse().ok()),
    };
    let (least, most) = (range.start(), range.end());
    let number = number.filter(|number| range.contains(number));
    number.ok_or_else(|| format!("a whole number from {least} to {most}"))
}

#[rustfmt::skip]
const TRUTHS: [(&str, bool); 8] = [
    ("true", true), ("yes", true), ("on", true), ("1", true),
    ("false", false), ("no", false), ("off", false), ("0", false),
];

pub(super) fn yes_or_no(value: &Value) -> Result<bool, String> {
    let text = match value {
        Value::Source(text) | Value::Text(text) | Value::Given(text) => text.as_str(),
        Value::Integer(_) => "",
    };
    named(text, &TRUTHS).ok_or_else(|| "true or false".to_owned())
}

pub(super) fn choice<T: Copy + PartialEq>(
    value: &Value,
    choices: &[(&str, T)],
) -> Result<T, String> {
    text(value).and_then(|text| named(text, choices)).ok_or_else(|| {
        let first = |(name, meaning): &&(&str, T)| named_first(choices, *meaning) == Some(*name);
        let names: Vec<String> =
            choices.iter().filter(first).map(|(name, _)| format!("\"{name}\"")).collect();
        let one_of = if names.len() > 1 { "one of " } else { "" };
        format!("{one_of}{}", names.join(", "))
    })
}

/// Returns the choice with this name, in any case.
pub(super) fn named<T: Copy>(text: &str, choices: &[(&str, T)]) -> Option<T> {
    let is_named = |(name, _): &&(&str, T)| name.eq_ignore_ascii_case(text.trim());
    choices.iter().find(is_named).map(|(_, meaning)| *meaning)
}

fn named_first<'n, T: PartialEq>(choices: &[(&'n str, T)], wanted: T) -> Option<&'n str> {
    choices.iter().find(|(_, meaning)| *meaning == wanted).map(|(name, _)| *name)
}

pub(super) fn show_duration(duration: Duration) -> String {
    quoted(&units::duration_text(duration))
}

/// Returns a path, unless the value is empty or no text. Blanks may belong to it.
pub(super) fn path(value: &Value) -> Option<PathBuf> {
    let (Value::Text(path) | Value::Given(path)) = value else { return None };
    (!path.trim().is_empty() && !path.contains('\0')).then(|| path.into())
}

pub(super) fn optional_file(value: &Value) -> Result<Option<PathBuf>, String> {
    match path(value) {
        None if text(value) != Some("") => Err("the path of a file".to_owned()),
        path => Ok(path),
    }
}

pub(super) fn show_file(path: Option<&PathBuf>) -> String {
    quoted(&path.map(|path| path.to_string_lossy()).unwrap_or_default())
}
