//! Parses a TOML text into a flat list of keys with their lines. Refuses unknown keys, but does not
//! check values.

use std::ops::Range;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::document::{Document, Found, MEMBER_KEYS, MemberTable, Value};
use super::{Config, ConfigError, KEYS, Key, env_file, file, key};

/// Name of the members' tables.
const MEMBERS: &str = "cluster.members";

impl Document {
    /// Reads a file. Without one, the document is empty.
    pub fn open(path: Option<&Path>) -> Result<Document, ConfigError> {
        let Some(path) = path else {
            return Ok(Document { file: "environment".to_owned(), ..Document::default() });
        };
        let text = file::read(path).map_err(|why| ConfigError::new(path.display(), why))?;
        parse(&path.display().to_string(), &text)
    }
}

/// Parses a configuration file. Fails at the first mistake in the syntax, or else at the first
/// unknown key.
pub(super) fn parse(file: &str, text: &str) -> Result<Document, ConfigError> {
    if env_file::is_one(text) {
        return env_file::parse(file, text);
    }
    let table = DeTable::parse(text).map_err(|error| {
        let span = error.span().unwrap_or_default();
        let line = line_of(text, span.start);
        let written = text.lines().nth(line - 1).unwrap_or_default();
        let why = match (lookalike(written), text.get(span)) {
            (Some(odd), _) => format!("{}{odd}", error.message()),
            (None, Some(key)) if error.message() == "duplicate key" => duplicate(key, written),
            (None, _) => unquoted(written).unwrap_or_else(|| error.message().to_owned()),
        };
        ConfigError::new(format!("{file}:{line}"), format!("not TOML: {why}"))
    })?;
    let mut walk = Walk {
        text,
        unknown: Vec::new(),
        document: Document { file: file.into(), ..Document::default() },
    };
    walk.table(table.get_ref(), "");
    match walk.unknown.into_iter().min_by_key(|(at, _)| *at) {
        Some((at, text_of_error)) => {
            Err(ConfigError::new(format!("{file}:{}", line_of(text, at)), text_of_error))
        }
        None => Ok(walk.document),
    }
}

/// A traversal of the tables. They are sorted by key, so unknown keys are collected with their
/// positions, to report the first one in the file.
struct Walk<'t> {
    text: &'t str,
    unknown: Vec<(usize, String)>,
    document: Document,
}

impl Walk<'_> {
    fn table(&mut self, table: &DeTable, prefix: &str) {
        for (key, value) in table {
            let name = format!("{prefix}{}", key.get_ref());
            if name == MEMBERS {
                self.members(value);
            } else if key::accepted().any(|known| known.name == name) {
                let found = self.found(name, key.span(), value);
                self.document.settings.push(found);
            } else if let (DeValue::Table(inner), true) = (value.get_ref(), is_section(&name)) {
                self.table(inner, &format!("{name}."));
            } else if is_section(&name) {
                let text = format!("{name}: expected a section, which begins with [{name}]");
                self.unknown.push((key.span().start, text));
            } else {
                self.unknown.push((key.span().start, unknown(&name, value.get_ref())));
            }
        }
    }

    fn members(&mut self, value: &Spanned<DeValue>) {
        let texts: Option<Vec<&str>> = match value.get_ref() {
            DeValue::Array(items) => items.iter().map(|item| item.get_ref().as_str()).collect(),
            other => other.as_str().map(|text| vec![text]),
        };
        if let Some(texts) = texts.filter(|texts| !texts.is_empty()) {
            let line = line_of(self.text, value.span().start);
            self.document.member_line = Some((texts.join(","), line));
            return;
        }
        let tables: Option<Vec<(&DeTable, usize)>> = match value.get_ref() {
            DeValue::Array(items) => items
                .iter()
                .map(|item| Some((item.get_ref().as_table()?, item.span().start)))
                .collect(),
            _ => None,
        };
        let Some(tables) = tables else {
            let text = "cluster.members: expected a list of hosts, or one [[cluster.members]] for each node";
            self.unknown.push((value.span().start, text.into()));
            return;
        };
        for (table, at) in tables {
            let mut member = MemberTable { line: line_of(self.text, at), fields: Vec::new() };
            for (key, value) in table {
                if MEMBER_KEYS.contains(&key.get_ref().as_ref()) {
                    member.fields.push(self.found(key.to_string(), key.span(), value));
                } else {
                    let nearest = nearest(key.get_ref(), MEMBER_KEYS.into_iter());
                    let text = format!(
                        "unknown key {} of a member; the nearest known key is {nearest}",
                        key.get_ref()
                    );
                    self.unknown.push((key.span().start, text));
                }
            }
            self.document.members.push(member);
        }
    }

    fn found(&self, name: String, key: Range<usize>, value: &Spanned<DeValue>) -> Found {
        let line = line_of(self.text, key.start);
        let source = || Value::Source(first_line(&self.text[value.span()]));
        let value = match value.get_ref() {
            DeValue::String(text) => Value::Text(text.to_string()),
            DeValue::Integer(number) => {
                let digits = number.as_str();
                i64::from_str_radix(digits, number.radix())
                    .map_or_else(|_| source(), Value::Integer)
            }
            _ => source(),
        };
        Found { name, value, line }
    }
}

fn is_section(name: &str) -> bool {
    sections().any(|section| section == name)
}

fn sections() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|key| key.section())
}

fn unknown(name: &str, value: &DeValue) -> String {
    if value.is_table() && !name.contains('.') {
        let nearest = nearest(name, sections());
        return format!("unknown section [{name}]; the nearest known section is [{nearest}]");
    }
    let nearest = nearest(name, KEYS.iter().map(|key| key.name));
    format!("unknown key {name}; the nearest known key is {nearest}")
}

/// Returns the known name that is most similar to `name`.
fn nearest<'k>(name: &str, known: impl Iterator<Item = &'k str>) -> &'k str {
    known.min_by_key(|known| distance(name, known)).unwrap_or_default()
}

/// Returns how different two names are: first the lesser difference of the whole names and of their
/// last words, then that of the whole names.
pub(super) fn distance(name: &str, known: &str) -> (usize, usize) {
    let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
    let whole = strsim::damerau_levenshtein(name, known);
    (whole.min(strsim::damerau_levenshtein(&last(name), &last(known)) + 1), whole)
}

/// Describes a key or a section that this line states for the second time.
fn duplicate(key: &str, line: &str) -> String {
    let key = first_line(key);
    if line.trim_start().starts_with('[') {
        format!("duplicate key: there is a [{key}] above; move these lines into it")
    } else {
        format!("duplicate key: {key} is set above; keep one of the two")
    }
}

/// Describes a line of a known key whose value lacks quotes, or is a truth value as Redis and other
/// languages write it. The value is not repeated: it may be a password.
fn unquoted(line: &str) -> Option<String> {
    let (key, value) = line.split_once('=')?;
    let (key, value) = (key.trim(), value.split('#').next()?.trim());
    let is_known = |known: &&Key| known.field() == key || known.name == key;
    let known = KEYS.iter().find(is_known);
    let is_bare = !value.is_empty() && !value.starts_with(['"', '\'', '[', '{']);
    if !is_bare || DeValue::parse(value).is_ok() || (known.is_none() && !MEMBER_KEYS.contains(&key))
    {
        return None;
    }
    let default = known.map(|known| (known.show)(&Config::default()));
    Some(match default.as_deref() {
        Some("true" | "false") => format!("{key} is either true or false, in lower case"),
        Some(number) if number.parse::<u64>().is_ok() => format!("{key} is a whole number"),
        _ => format!("the value of {key} needs quotes, as in {key} = \"...\""),
    })
}

/// Finds a character that only looks like a blank or a quote of TOML, as word processors and web
/// pages write them.
fn lookalike(line: &str) -> Option<String> {
    let code = line.split('#').next()?;
    let odd = |c: &char| !c.is_ascii() && (c.is_whitespace() || "\u{200b}“”„‟″＂‘’".contains(*c));
    let odd = code.chars().find(odd)?;
    let wanted = if odd.is_whitespace() || odd == '\u{200b}' { "blank" } else { "quote" };
    Some(format!("; replace {odd:?} with a plain {wanted}"))
}

fn line_of(text: &str, at: usize) -> usize {
    text.as_bytes()[..at.min(text.len())].iter().filter(|byte| **byte == b'\n').count() + 1
}

fn first_line(source: &str) -> String {
    let line = source.lines().next().unwrap_or_default();
    let short: String = line.chars().filter(|c| !c.is_control()).take(40).collect();
    if short.len() < source.len() { format!("{short}...") } else { short }
}
