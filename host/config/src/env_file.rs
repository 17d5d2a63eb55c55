//! Reads a file of variables, as people write them for systemd, Docker or a shell. Must never repeat
//! a line in an error, since it may hold a password.

use std::collections::BTreeMap;

use console::split;

use crate::document::{Document, Found, Value};
use crate::{
    ConfigError, KEYS, MEMBERS_VARIABLE, file, misspelled_variables, strangers, systemd, unquoted,
};

/// The value and the line of each variable, by name.
pub type Variables = BTreeMap<String, (String, usize)>;

/// Returns whether a text sets variables of this program, and has no section of TOML.
pub fn is_one(text: &str) -> bool {
    let lines = || file::lines(text).map(|(_, line)| exported(line).unwrap_or(line));
    lines().any(|line| misspelled_variables::has_prefix(line) && line.contains('='))
        && !lines().any(|line| line.starts_with('['))
}

/// Returns the rest of a line that begins with `export`.
pub fn exported(line: &str) -> Option<&str> {
    line.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace)).map(str::trim)
}

/// Returns the variables. The last assignment counts.
fn variables(file: &str, text: &str) -> Result<Variables, ConfigError> {
    let mut variables = BTreeMap::new();
    for (number, line) in file::lines(text).filter(|(_, line)| !line.starts_with(';')) {
        let wrong = |why| ConfigError::new(format!("{file}:{number}"), why);
        for assignment in assignments(line).map_err(wrong)? {
            let (name, value) = name_and_value(&assignment).map_err(wrong)?;
            variables.insert(name.to_owned(), (value.to_owned(), number));
        }
    }
    Ok(variables)
}

/// Parses the text.
pub fn parse(file: &str, text: &str) -> Result<Document, ConfigError> {
    let variables = variables(file, text)?;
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
        systemd_differences: systemd::differences(text, &variables),
        variables,
    })
}

/// Only a shell takes several assignments in a line, or a comment after them.
fn assignments(line: &str) -> Result<Vec<String>, &'static str> {
    if line.ends_with('\\') {
        return Err("expected one variable per line, without a trailing backslash");
    }
    let shell = exported(line).map(without_comment);
    let expands = |part: &str| match shell {
        Some(_) => part.contains(['$', '`']),
        None => ["$(", "${", "=$", "=\"$", "=`"].iter().any(|begin| part.contains(begin)),
    };
    if line.contains("RAFT_") && shell.unwrap_or(line).split('\'').step_by(2).any(expands) {
        return Err(
            "variables and commands are not expanded; write the value itself, in single quotes if \
             it contains a $",
        );
    }
    let Some(shell) = shell else { return Ok(vec![line.to_owned()]) };
    let words = split::words(shell.as_bytes(), |byte| byte.is_ascii_whitespace(), |_| true)?;
    Ok(words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect())
}

fn without_comment(line: &str) -> &str {
    let mut quote = None;
    for (at, letter) in line.char_indices() {
        match (letter, quote) {
            ('#', None) if line[..at].ends_with(char::is_whitespace) => return &line[..at],
            ('"' | '\'', None) => quote = Some(letter),
            _ if quote == Some(letter) => quote = None,
            _ => {}
        }
    }
    line
}

/// Splits one `NAME=VALUE`.
pub fn name_and_value(assignment: &str) -> Result<(&str, &str), &'static str> {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    match assignment.split_once('=') {
        Some((_, value)) if value.contains(" RAFT_") => Err("expected one variable per line"),
        Some((name, value)) if is_name(name.trim()) => Ok((name.trim(), value.trim())),
        _ => Err("expected NAME=VALUE, with a name such as RAFT_CLIENT_PASSWORD"),
    }
}
