//! Takes a node's settings from an env file. Must never repeat a value in an error, since it may be
//! a password.

use std::collections::BTreeMap;

use crate::document::{Document, Found, Value};
use crate::misspelled_variables::has_prefix;
use crate::protective_variables::is_credential;
use crate::systemd::{self, Assignment};
use crate::{ConfigError, MEMBERS_VARIABLE, file, key, strangers, unquoted};

/// The value and the line of each variable, by name.
pub type Variables = BTreeMap<String, (String, usize)>;

/// Returns whether a text is meant to set variables of this program, and has no section of TOML.
pub fn is_one(text: &str) -> bool {
    let lines = || file::lines(text).map(|(_, line)| systemd::exported(line).unwrap_or(line));
    lines().any(|line| has_prefix(line) && line.contains('='))
        && !lines().any(|line| line.starts_with('['))
}

/// Parses the text. The last assignment to a variable counts.
pub fn parse(file: &str, text: &str) -> Result<Document, ConfigError> {
    let mut variables = Variables::new();
    for assignment in systemd::parse(file, text.trim_start_matches('\u{feff}'))? {
        let Assignment { line, name, .. } = assignment;
        if has_prefix(name)
            && let Some(why) = ambiguity(&assignment)
        {
            return Err(ConfigError::new(format!("{file}:{line}"), format!("{name}: {why}")));
        }
        variables.insert(name.to_owned(), (assignment.value, line));
    }
    let value_of = |name: &str| {
        let (value, line) = variables.get(name)?;
        Some((unquoted(value)?, *line))
    };
    let settings = key::accepted().filter_map(|key| {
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
        variables,
    })
}

/// Describes a value that a shell or Docker would read differently. Nodes that got their secret
/// from the same line in different ways would not accept each other.
fn ambiguity(Assignment { name, value, written, .. }: &Assignment) -> Option<&'static str> {
    let expands = value.starts_with(['$', '`']) || value.contains("$(") || value.contains("${");
    // Credentials may be random text, and have a check of their own for every source.
    if expands && !is_credential(name) && !written.starts_with('\'') {
        Some(
            "variables and commands are not expanded; write the value itself, in single quotes if \
             it contains a $",
        )
    } else if unquoted(written) != unquoted(value) {
        Some(
            "its backslashes or quotes are ambiguous; put the whole value in single quotes, and \
             any comment on its own line",
        )
    } else {
        None
    }
}
