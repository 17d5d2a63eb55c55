//! Reads a file of variables, as systemd, Docker and shells take them. Must never repeat a line in
//! an error, since it may hold a password.

use std::collections::BTreeMap;

use console::split;

use crate::document::{Document, Found, Value};
use crate::{ConfigError, KEYS, MEMBERS_VARIABLE, environment, file, strangers, unquoted};

/// Returns whether a text sets variables of this program, and has no section of TOML.
pub fn is_one(text: &str) -> bool {
    let lines = || file::lines(text).map(|(_, line)| exported(line).unwrap_or(line));
    lines().any(|line| environment::has_prefix(line) && line.contains('='))
        && !lines().any(|line| line.starts_with('['))
}

fn exported(line: &str) -> Option<&str> {
    line.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace)).map(str::trim)
}

/// Parses the text. The last assignment of a variable counts.
pub fn parse(file: &str, text: &str) -> Result<Document, ConfigError> {
    let mut variables = BTreeMap::new();
    for (number, line) in file::lines(text).filter(|(_, line)| !line.starts_with(';')) {
        let wrong = |why| ConfigError::new(format!("{file}:{number}"), why);
        for assignment in assignments(line).map_err(wrong)? {
            let (name, value) =
                assignment.split_once('=').ok_or_else(|| wrong("expected NAME=VALUE"))?;
            variables.insert(name.trim().to_owned(), (value.trim().to_owned(), number));
        }
    }
    let value_of = |name: &str| {
        let (value, line) = variables.get(name)?;
        Some((unquoted(value)?, *line))
    };
    let settings = KEYS.iter().filter_map(|key| {
        let (value, line) = value_of(&key.variable())?;
        Some(Found { name: key.name.to_owned(), value: Value::Given(value), line })
    });
    let all = variables.iter().map(|(name, (value, _))| (name.into(), value.into()));
    Ok(Document {
        file: file.to_owned(),
        settings: settings.collect(),
        members: Vec::new(),
        member_line: value_of(MEMBERS_VARIABLE),
        is_env_file: true,
        warnings: strangers(all).iter().map(|warning| format!("{file}: {warning}")).collect(),
    })
}

/// Only a shell takes several assignments in a line, or a comment after them.
fn assignments(line: &str) -> Result<Vec<String>, &'static str> {
    if line.ends_with('\\') {
        return Err("expected one line for each variable, without a backslash at its end");
    }
    let Some(rest) = exported(line) else { return Ok(vec![line.to_owned()]) };
    let words = split::words(rest.as_bytes(), |byte| byte.is_ascii_whitespace(), |_| true)?;
    let words = words.iter().map(|word| String::from_utf8_lossy(word).into_owned());
    Ok(words.take_while(|word| !word.starts_with('#')).collect())
}
