//! The grammar of env files, which is that of `EnvironmentFile=` in systemd.exec(5). systemd skips
//! what it does not understand, so a node could start without its password; this parser refuses
//! such lines. Messages never repeat a value.

use std::fmt::Display;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::str::Chars;

use crate::local_node::CONFIG_VARIABLE;
use crate::protective_variables::is_credential;
use crate::{ConfigError, KEYS, MEMBERS_VARIABLE, file, misspelled_variables};

/// The variable with the flags that the package's unit passes to `raft serve`.
pub(crate) const OPTIONS: &str = "OPTIONS";
/// The prefixes of the variables that the package's units use, besides this program's own.
const OTHER_PREFIXES: [&str; 7] =
    [OPTIONS, "ARCHIVE_", "AWS_", "BACKUP_", "FOLLOW_", "RCLONE_", "REDIS_"];
const LINE_ENDS: [char; 2] = ['\n', '\r'];
const BLANKS: [char; 2] = [' ', '\t'];
const COMMENTS: [char; 2] = ['#', ';'];

const ONE_PER_LINE: &str =
    "write one NAME=VALUE on each line, with a name such as RAFT_CLIENT_PASSWORD";
const COMMENT_IN_VALUE: &str = "a comment would become part of the value; put the comment on its \
                                own line. To keep it in the value, put the whole value in single quotes";
const NOT_UTF_8: &str = "the value is not UTF-8, so systemd would ignore the whole file; save it as \
                         plain text in UTF-8";
const ODD_BLANK: &str = "a no-break space does not separate options; replace it with a plain one";
const AMBIGUOUS_BACKSLASH: &str =
    "some versions of systemd remove a backslash within quotes; put the value into a file, and set";
const CONTINUED: &str =
    "it continues an earlier line, which has an open quote or ends with a backslash";

/// A variable as systemd passes it to a service.
#[derive(Debug)]
pub(crate) struct Assignment<'a> {
    pub line: usize,
    pub name: &'a str,
    pub value: String,
    /// The value with its quotes and backslashes.
    pub written: &'a str,
    /// The words after the quoted parts that begin after a blank, as a comment would.
    later_words: Vec<&'a str>,
    /// Whether a backslash within quotes escapes nothing.
    has_literal_backslash: bool,
}

impl Assignment<'_> {
    /// Returns whether this is a credential with a backslash that systemd 239 removes, but later
    /// versions keep.
    fn is_ambiguous_credential(&self) -> bool {
        is_credential(self.name) && self.has_literal_backslash
    }

    /// Describes a value that the service would not get as it was meant.
    fn mistake(&self) -> Option<&'static str> {
        // A semicolon may separate members.
        let comments: &[char] = if is_credential(self.name) { &COMMENTS } else { &['#'] };
        let is_odd_blank = |letter: char| letter.is_whitespace() && !letter.is_ascii();
        if self.value.contains(is_unreadable) {
            Some(NOT_UTF_8)
        } else if is_setting(self.name)
            && self.later_words.iter().any(|it| it.starts_with(comments))
        {
            Some(COMMENT_IN_VALUE)
        } else if self.name.ends_with("OPTIONS") && self.value.contains(is_odd_blank) {
            Some(ODD_BLANK)
        } else {
            None
        }
    }
}

/// Returns whether a character stands for bytes that are not UTF-8, or is one that systemd refuses
/// likewise: zero, and Unicode's noncharacters.
fn is_unreadable(letter: char) -> bool {
    matches!(letter, '\0' | char::REPLACEMENT_CHARACTER | '\u{fdd0}'..='\u{fdef}')
        || u32::from(letter) & 0xfffe == 0xfffe
}

/// Fails if systemd would drop this file or one of its lines, make a comment part of a setting, or
/// give a credential that depends on its version. The unit decides whether the file must exist.
pub fn require_no_dropped_line(path: &Path) -> Result<(), ConfigError> {
    match fs::read(path) {
        // systemd accepts comments in any 8-bit encoding. Elsewhere the parser finds the replacements.
        Ok(bytes) => {
            let text = String::from_utf8_lossy(&bytes);
            match parse(path.display(), &text)?.iter().find(|it| it.is_ambiguous_credential()) {
                Some(Assignment { line, name, .. }) => Err(ConfigError::new(
                    format!("{}:{line}", path.display()),
                    format!("{name}: {AMBIGUOUS_BACKSLASH} {name}_FILE"),
                )),
                None => Ok(()),
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(ConfigError::new(path.display(), format!("cannot be read: {error}"))),
    }
}

/// Returns whether a text is the env file of a service that runs no node, such as `backup.env`.
pub fn is_for_other_service(text: &str) -> bool {
    let lines = || file::lines(text).map(|(_, line)| exported(line).unwrap_or(line));
    let has =
        |prefixes: &[&str]| lines().any(|it| prefixes.iter().any(|name| it.starts_with(name)));
    let of_a_node = [
        "RAFT_CLIENT_",
        "RAFT_DATA",
        "RAFT_NAME",
        "RAFT_STANDALONE",
        "RAFT_STANDBY",
        "RAFT_WITNESS",
    ];
    has(&OTHER_PREFIXES)
        && !has(&["[", OPTIONS, MEMBERS_VARIABLE, CONFIG_VARIABLE])
        && !has(&of_a_node)
}

/// Returns the assignments of a text in their order, or an error for the first line that is misread.
pub(crate) fn parse(file: impl Display, text: &str) -> Result<Vec<Assignment<'_>>, ConfigError> {
    let lost = |line: usize, name: Option<&str>, why: &str| {
        let text = format!("systemd would ignore {}: {why}", name.unwrap_or("this line"));
        ConfigError::new(format!("{file}:{line}"), text)
    };
    let mut scanner = Scanner { rest: text.chars(), line: 1 };
    let mut assignments = Vec::new();
    while let Some(start) = scanner.next_statement() {
        let line = scanner.line;
        let first_line = start.split(LINE_ENDS).next().unwrap_or_default();
        let is_comment = start.trim_start_matches('\u{feff}').starts_with(COMMENTS);
        if is_comment {
            // Before systemd 254, a backslash also continues a comment.
            if scanner.bare_value().contains('\0') {
                return Err(lost(line, Some("the rest of the file"), "this line has a zero byte"));
            }
        } else if first_line.trim_start_matches('\u{feff}').is_empty() {
            scanner.next();
        } else {
            let Some(assignment) = scanner.assignment() else {
                return Err(lost(line, settings_in(first_line).next(), advice(first_line)));
            };
            if let Some(second) = assigned_in(assignment.written.lines().next().unwrap_or("")) {
                return Err(lost(line, Some(second), ONE_PER_LINE));
            }
            // The line was copied from a unit file.
            if assignment.name == "Environment" {
                return Err(lost(line, settings_in(assignment.written).next(), ONE_PER_LINE));
            }
            if let Some(why) = assignment.mistake() {
                let text = format!("{}: {why}", assignment.name);
                return Err(ConfigError::new(format!("{file}:{line}"), text));
            }
            assignments.push(assignment);
        }
        for (line, continued) in (line..).zip(scanner.read_since(start).lines()).skip(1) {
            let continued = continued.trim();
            let name = settings_in(continued).next();
            let is_remark = continued.is_empty() || continued.starts_with(COMMENTS);
            if !is_remark && (is_comment || name.is_some()) {
                return Err(lost(line, name, CONTINUED));
            }
        }
    }
    Ok(assignments)
}

/// Returns the rest of a line that begins with `export`.
pub(crate) fn exported(line: &str) -> Option<&str> {
    line.strip_prefix("export").filter(|rest| rest.starts_with(BLANKS)).map(str::trim)
}

fn advice(line: &str) -> &'static str {
    if line.starts_with('\u{feff}') {
        "save the file as UTF-8 without a byte order mark"
    } else if exported(line).is_some() {
        "remove `export`, and write one NAME=VALUE on each line"
    } else {
        ONE_PER_LINE
    }
}

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

fn is_setting(name: &str) -> bool {
    misspelled_variables::has_prefix(name)
        || OTHER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || KEYS.iter().any(|key| key.name == name)
}

/// Returns the names of settings before the first `=` of a line. Other words may be a password.
fn settings_in(line: &str) -> impl Iterator<Item = &str> {
    let names = line.split('=').next().unwrap_or_default();
    names.split(|letter| !is_in_name(letter) && letter != '.').filter(|name| is_setting(name))
}

/// Returns a setting that is assigned after the first word of a value, as a shell allows.
fn assigned_in(value: &str) -> Option<&str> {
    let mut names = value.split(BLANKS).skip(1).filter_map(|word| Some(word.split_once('=')?.0));
    names.find(|name| is_setting(name))
}

struct Scanner<'a> {
    rest: Chars<'a>,
    line: usize,
}

impl<'a> Scanner<'a> {
    fn next(&mut self) -> Option<char> {
        let letter = self.rest.next()?;
        self.line += usize::from(letter == '\n');
        Some(letter)
    }

    fn next_of(&mut self, letters: &[char]) -> Option<char> {
        if self.rest.as_str().starts_with(letters) { self.next() } else { None }
    }

    /// Returns the next letter, unless it is one of `ends`, which is skipped.
    fn next_before(&mut self, ends: &[char]) -> Option<char> {
        self.next().filter(|letter| !ends.contains(letter))
    }

    /// Returns what was read since the rest of the text was `start`.
    fn read_since(&self, start: &'a str) -> &'a str {
        &start[..start.len() - self.rest.as_str().len()]
    }

    /// Skips blank space, and returns the rest of the text if there is any.
    fn next_statement(&mut self) -> Option<&'a str> {
        while self.next_of(&BLANKS).or_else(|| self.next_of(&LINE_ENDS)).is_some() {}
        Some(self.rest.as_str()).filter(|rest| !rest.is_empty())
    }

    fn assignment(&mut self) -> Option<Assignment<'a>> {
        let (name, start) = self.rest.as_str().split_once('=')?;
        let name = name.trim_end_matches(BLANKS);
        let begins_well = name.starts_with(|first: char| !first.is_ascii_digit());
        if !begins_well || !name.chars().all(is_in_name) {
            return None;
        }
        self.rest = start.chars();
        // A value is any number of quoted parts, and then the rest of the line.
        let (line, (quoted, has_literal_backslash)) = (self.line, self.quoted_parts());
        let (follows_blank, rest) = (self.read_since(start).ends_with(BLANKS), self.rest.as_str());
        let value = quoted + &self.bare_value();
        let words = self.read_since(rest).split(BLANKS).skip(usize::from(!follows_blank));
        let (written, later_words) = (self.read_since(start).trim(), words.collect());
        Some(Assignment { line, name, value, written, later_words, has_literal_backslash })
    }

    /// Returns their text, and whether it has a backslash that escapes nothing.
    fn quoted_parts(&mut self) -> (String, bool) {
        let (mut value, mut has_literal_backslash) = (String::new(), false);
        while let Some(opening) = self.next_of(&[' ', '\t', '\'', '"']) {
            if BLANKS.contains(&opening) {
                continue;
            }
            while let Some(letter) = self.next_before(&[opening]) {
                match (opening, letter) {
                    ('"', '\\') => match self.next() {
                        None | Some('\n') => {}
                        Some(escaped @ ('"' | '\\' | '`' | '$')) => value.push(escaped),
                        Some(other) => {
                            value.extend(['\\', other]);
                            has_literal_backslash = true;
                        }
                    },
                    _ => {
                        value.push(letter);
                        has_literal_backslash |= letter == '\\';
                    }
                }
            }
        }
        (value, has_literal_backslash)
    }

    fn bare_value(&mut self) -> String {
        let (mut value, mut length) = (String::new(), 0);
        while let Some(letter) = self.next_before(&LINE_ENDS) {
            value.extend(if letter == '\\' { self.next_before(&LINE_ENDS) } else { Some(letter) });
            if !BLANKS.contains(&letter) {
                length = value.len();
            }
        }
        value.truncate(length);
        value
    }
}
