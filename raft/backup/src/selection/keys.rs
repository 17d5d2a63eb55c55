//! The options `--keys` and `--db`.

use std::ffi::OsString;
use std::fmt;

use console::text;
use store::glob;

/// The keys that an operation covers.
#[derive(Clone, Copy)]
pub struct Selection<'a> {
    /// Glob patterns, as in `KEYS`. A key must match one of them, unless there are none.
    patterns: &'a [OsString],
    /// Database numbers. A key must be in one of them, unless there are none.
    databases: &'a [u8],
    /// Whether a copy of these keys also gets the users, with their password hashes.
    pub has_users: bool,
}

impl<'a> Selection<'a> {
    /// Returns the selection given by `--keys` and `--db`, or `None` if neither was given.
    pub fn of(patterns: &'a [OsString], databases: &'a [u8]) -> Option<Selection<'a>> {
        let is_given = !patterns.is_empty() || !databases.is_empty();
        is_given.then_some(Selection { patterns, databases, has_users: false })
    }

    /// Sets whether a copy of the selected keys includes the users.
    pub fn with_users(self, has_users: bool) -> Selection<'a> {
        Selection { has_users, ..self }
    }

    /// Returns whether a key is selected.
    pub fn contains(self, database: u8, key: &[u8]) -> bool {
        // Only the pattern `*` finds the key with the empty name.
        let matches = |it: &OsString| it == "*" || glob::matches(it.as_encoded_bytes(), key);
        (self.databases.is_empty() || self.databases.contains(&database))
            && (self.patterns.is_empty() || self.patterns.iter().any(matches))
    }

    /// Returns a note for the user if a partial copy omits the users.
    pub fn note(self) -> Option<String> {
        let text = "no users and no passwords: a partial copy has them only with --with-users";
        (!self.has_users).then(|| text.to_owned())
    }
}

/// Completes a sentence about a key, as in `matches "a*" in database 3`.
impl fmt::Display for Selection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = self.patterns.iter().map(|pattern| text::quoted(pattern.as_encoded_bytes()));
        match Vec::from_iter(quoted).join(" or ") {
            none if none.is_empty() => f.write_str("is")?,
            patterns => write!(f, "matches {patterns}")?,
        }
        match Vec::from_iter(self.databases.iter().map(u8::to_string)).join(" or ") {
            none if none.is_empty() => Ok(()),
            numbers => write!(f, " in database {numbers}"),
        }
    }
}
