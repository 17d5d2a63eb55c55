//! A password in the configuration or the environment. Must never be shown.

use std::fmt;
use std::path::Path;

use super::document::{Value, quoted};

/// The key of a node's password.
pub(super) const KEY: &str = "client.password";
/// The key of a file that holds it.
pub(super) const FILE_KEY: &str = "client.password_file";
/// What is shown in the place of a password.
pub(super) const HIDDEN: &str = "(hidden)";
/// Maximum size of a password, in bytes.
const LONGEST: usize = 512;

/// A password.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl Password {
    /// Takes a password without what an editor or `echo` adds when it is saved: a byte order mark
    /// and line ends. Returns `None` if nothing is left.
    pub fn new(text: &str) -> Option<Password> {
        let text = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        (!text.is_empty()).then(|| Password(text.to_owned()))
    }

    /// Reads a file that holds a password. The error says what was expected.
    pub fn from_file(path: &Path) -> Result<Password, String> {
        let text = crate::file::read(path).map_err(|why| format!("a file; it {why}"))?;
        read(&Value::Given(text))
            .map_err(|_| format!("a file with one line of at most {LONGEST} bytes"))?
            .ok_or_else(|| "a file that contains a password; it is empty".to_owned())
    }

    /// Returns the password itself.
    pub fn expose(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// Reads the key's value. The error says what was expected.
pub(super) fn read(value: &Value) -> Result<Option<Password>, String> {
    let expected = format!("one line of at most {LONGEST} bytes, in quotes");
    let (Value::Text(text) | Value::Given(text)) = value else { return Err(expected) };
    let is_odd = |c: char| c.is_control() || c == char::REPLACEMENT_CHARACTER;
    match Password::new(text) {
        Some(Password(text)) if text == HIDDEN => {
            Err("the real password, not the placeholder that raft check-config prints".to_owned())
        }
        Some(Password(text)) if text.len() > LONGEST || text.contains(is_odd) => Err(expected),
        password => Ok(password),
    }
}

/// Returns the key's value as TOML.
pub(super) fn show(password: Option<&Password>) -> String {
    quoted(password.map_or("", |_| HIDDEN))
}
