//! The secret that the nodes of a cluster share, and the second one that a node accepts while it is
//! changed. Must never be shown, and must never be missing silently where a file is named.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::document::Value;
use super::{Password, file, password, unquoted};

/// The keys of the secret: that of its text, and that of its file.
pub const FIRST: [&str; 2] = ["cluster.secret", "cluster.secret_file"];
/// The same for the second secret.
pub const SECOND: [&str; 2] = ["cluster.second_secret", "cluster.second_secret_file"];
/// The second secret with which nodes are let in that have none.
const NONE: &str = "none";
/// Minimum number of characters, and of different ones. Whoever has seen the beginning of one
/// connection can try guesses on a machine of their own.
const LEAST: (usize, usize) = (20, 6);

/// A secret, if there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secret {
    pub(crate) value: Option<Password>,
    /// The file that holds it.
    pub file: Option<PathBuf>,
}

impl From<Option<Password>> for Secret {
    fn from(value: Option<Password>) -> Secret {
        Secret { value, file: None }
    }
}

impl Secret {
    /// Returns the secret itself.
    pub fn get(&self) -> Option<&Password> {
        self.value.as_ref().filter(|_| !self.says_none())
    }

    /// Returns whether it is the word that stands for nodes without a secret.
    pub fn says_none(&self) -> bool {
        self.value.as_ref().is_some_and(|word| word.expose().eq_ignore_ascii_case(NONE.as_bytes()))
    }

    /// Takes the value of its key. The error says what was expected.
    pub(crate) fn read(&mut self, value: &Value) -> Result<(), String> {
        let (Value::Text(text) | Value::Given(text)) = value else {
            return Err("a quoted string".to_owned());
        };
        self.value = without_layout(text);
        Ok(())
    }

    pub(crate) fn show(&self) -> String {
        password::show(self.value.as_ref().filter(|_| self.file.is_none()))
    }

    /// Reads its file, and checks it. The error has the key to blame, and what was expected.
    pub(crate) fn complete(
        &mut self,
        keys @ [of_text, of_file]: [&'static str; 2],
    ) -> Result<(), (&'static str, String)> {
        if let Some(path) = &self.file {
            if self.value.is_some() {
                return Err((of_file, format!("\"\", since {of_text} is set")));
            }
            let text = file::read(path).map_err(|why| (of_file, format!("a file; it {why}")))?;
            let value = without_layout(&text);
            self.value = Some(
                value.ok_or((of_file, "a file that contains a secret; it is empty".to_owned()))?,
            );
        }
        let Some(value) = self.value.as_ref().filter(|_| keys == FIRST || !self.says_none()) else {
            return Ok(());
        };
        let text = String::from_utf8_lossy(value.expose());
        if text.chars().count() >= LEAST.0 && BTreeSet::from_iter(text.chars()).len() >= LEAST.1 {
            return Ok(());
        }
        let expected = format!(
            "a secret that nobody can guess, of at least {} characters; `openssl rand -hex 32` \
             generates one",
            LEAST.0
        );
        Err((if self.file.is_some() { of_file } else { of_text }, expected))
    }
}

/// Drops what depends on where a secret is kept, so that it is the same in a variable and in any
/// file: a byte order mark, line ends, and the blanks and quotes around it. This must never change,
/// or the nodes of two versions would not accept each other during an upgrade.
fn without_layout(text: &str) -> Option<Password> {
    let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim);
    Password::new(unquoted(&lines.collect::<String>())?.trim())
}
