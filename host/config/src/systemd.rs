//! Finds the lines of an env file that systemd reads differently from this program. The package's
//! units get their settings through `EnvironmentFile=`, and systemd skips what it does not
//! understand, so a node could otherwise start without its password. Messages never repeat a value.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;

use crate::{ConfigError, KEYS, env_file, file, misspelled_variables, unquoted};

/// The prefixes of the variables that the units use, besides this program's own.
const OTHER_PREFIXES: [&str; 7] =
    ["OPTIONS", "ARCHIVE_", "AWS_", "BACKUP_", "FOLLOW_", "RCLONE_", "REDIS_"];

/// A variable as systemd passes it to a service.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub line: usize,
    pub name: String,
    pub value: String,
}

/// Fails if systemd would drop a setting of this file. Anything else passes, so that a service which
/// starts with all its settings keeps starting. The unit decides whether the file must exist.
pub fn require_no_dropped_setting(path: &Path) -> Result<(), ConfigError> {
    let text = match (file::read(path), fs::read(path)) {
        (Ok(text), _) => text,
        (_, Err(error)) if error.kind() == ErrorKind::NotFound => return Ok(()),
        // systemd accepts comments in any 8-bit encoding.
        (_, Ok(bytes)) if !bytes.contains(&0) => String::from_utf8_lossy(&bytes).into_owned(),
        (Err(why), _) => return Err(ConfigError::new(path.display(), why)),
    };
    match dropped(&text).pop_first() {
        Some((line, why)) => Err(ConfigError::new(format!("{}:{line}", path.display()), why)),
        None => Ok(()),
    }
}

/// Returns a message for each line on which systemd disagrees with `variables`, this program's
/// reading of the text.
pub(crate) fn differences(text: &str, variables: &env_file::Variables) -> BTreeMap<usize, String> {
    let mut found = dropped(text);
    for Assignment { line, name, value } in assignments(text) {
        let Some((own, _)) = variables.get(&name).filter(|(_, last)| *last == line) else {
            continue;
        };
        if misspelled_variables::has_prefix(&name) && unquoted(own) != unquoted(&value) {
            let why = format!(
                "systemd reads a different value for {name}, because it interprets backslashes and \
                 quotes; put the whole value in single quotes, and any comment on its own line"
            );
            found.entry(line).or_insert(why);
        }
    }
    found
}

/// Returns a message for each line with a setting that systemd does not pass on.
fn dropped(text: &str) -> BTreeMap<usize, String> {
    let assigned = BTreeMap::from_iter(assignments(text).into_iter().map(|it| (it.line, it.name)));
    let reason = |(number, line): (usize, &str)| {
        let assigned = assigned.get(&number).map(String::as_str);
        let mut settings = settings_in(line).peekable();
        settings.next_if(|first| Some(*first) == assigned);
        let name = settings.next()?;
        let why = if number == 1 && text.starts_with('\u{feff}') {
            "save the file as UTF-8 without a byte order mark"
        } else if env_file::exported(line).is_some() {
            "remove `export`, and write one NAME=VALUE on each line"
        } else if assigned.is_none() && env_file::name_and_value(line).is_ok() {
            "it continues an earlier line, which has an open quote or ends with a backslash"
        } else {
            "write one NAME=VALUE on each line, with a name such as RAFT_CLIENT_PASSWORD"
        };
        Some((number, format!("systemd would ignore {name}: {why}")))
    };
    file::lines(text).filter(|(_, line)| !line.starts_with(';')).filter_map(reason).collect()
}

/// Returns the names that a line seems to set: its first word, and later words before a `=`.
fn settings_in(line: &str) -> impl Iterator<Item = &str> {
    let line = env_file::exported(line).unwrap_or(line);
    // A line that was copied from a unit file begins like this.
    let line = line.strip_prefix("Environment=").unwrap_or(line).trim_start_matches(['"', '\'']);
    let words = line.split_whitespace().enumerate();
    words.filter_map(|(position, word)| {
        let length = word.find(|it: char| !it.is_ascii_alphanumeric() && !"_.".contains(it));
        let (name, rest) = word.split_at(length.unwrap_or(word.len()));
        let is_setting = misspelled_variables::has_prefix(name)
            || OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || KEYS.iter().any(|key| key.name == name);
        (is_setting && (position == 0 || rest.starts_with('='))).then_some(name)
    })
}

/// Reads a text by the rules of `EnvironmentFile=` in systemd.exec(5).
pub(crate) fn assignments(text: &str) -> Vec<Assignment> {
    let mut scanner = Scanner { letters: text.chars().peekable(), line: 1 };
    let mut found = Vec::new();
    while let Some(first) = scanner.next() {
        match first {
            ' ' | '\t' | '\n' => {}
            // Before systemd 254, a backslash also continues a comment.
            '#' | ';' => drop(scanner.bare_value()),
            _ => found.extend(scanner.assignment(first)),
        }
    }
    found
}

struct Scanner<'a> {
    letters: Peekable<Chars<'a>>,
    line: usize,
}

impl Scanner<'_> {
    fn next(&mut self) -> Option<char> {
        let letter = self.letters.next()?;
        self.line += usize::from(letter == '\n');
        Some(letter)
    }

    /// Returns the next letter, unless it is `end`, which is skipped.
    fn next_before(&mut self, end: char) -> Option<char> {
        self.next().filter(|letter| *letter != end)
    }

    fn assignment(&mut self, first: char) -> Option<Assignment> {
        let (line, mut name) = (self.line, String::from(first));
        while let Some(letter) = Some(self.next_before('\n')?).filter(|letter| *letter != '=') {
            name.push(letter);
        }
        let (name, value) = (name.trim_end_matches([' ', '\t']), self.value());
        let is_valid = name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        (is_valid && !first.is_ascii_digit()).then(|| Assignment { line, name: name.into(), value })
    }

    /// A value is any number of quoted parts, and then the rest of the line.
    fn value(&mut self) -> String {
        let mut value = String::new();
        while let Some(opening) = self.letters.next_if(|letter| " \t'\"".contains(*letter)) {
            if opening.is_whitespace() {
                continue;
            }
            while let Some(letter) = self.next_before(opening) {
                match (opening, letter) {
                    ('"', '\\') => match self.next() {
                        None | Some('\n') => {}
                        Some(escaped @ ('"' | '\\' | '`' | '$')) => value.push(escaped),
                        Some(other) => value.extend(['\\', other]),
                    },
                    _ => value.push(letter),
                }
            }
        }
        value + &self.bare_value()
    }

    fn bare_value(&mut self) -> String {
        let (mut value, mut length) = (String::new(), 0);
        while let Some(letter) = self.next_before('\n') {
            value.extend(if letter == '\\' { self.next_before('\n') } else { Some(letter) });
            if !matches!(letter, ' ' | '\t') {
                length = value.len();
            }
        }
        value.truncate(length);
        value
    }
}
