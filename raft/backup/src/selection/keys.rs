//! The option `--keys`.

use std::ffi::OsString;
use std::fmt;

use console::text;
use store::glob;

/// Patterns as in `KEYS`, of which a key must match one.
#[derive(Clone, Copy)]
pub struct Patterns<'a>(&'a [OsString]);

impl Patterns<'_> {
    /// Returns `None` if the option was not given.
    pub fn of(given: &[OsString]) -> Option<Patterns<'_>> {
        (!given.is_empty()).then_some(Patterns(given))
    }

    /// Returns whether any of the patterns matches a key.
    pub fn matches(self, key: &[u8]) -> bool {
        // Only the pattern `*` finds the key with the empty name.
        self.0.iter().any(|it| it == "*" || glob::matches(it.as_encoded_bytes(), key))
    }
}

impl fmt::Display for Patterns<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quoted = self.0.iter().map(|pattern| text::quoted(pattern.as_encoded_bytes()));
        f.write_str(&Vec::from_iter(quoted).join(" or "))
    }
}
