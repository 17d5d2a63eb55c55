//! One key of the configuration, and its names as a flag and as a variable.

use crate::document::{Value, quoted};
use crate::{Config, values};

/// A key of the configuration.
#[derive(Debug)]
pub struct Key {
    /// Section and name, such as `client.timeout`.
    pub name: &'static str,
    /// Name of the flag without dashes, such as `client-timeout`, from which that of the
    /// environment variable is made.
    pub short: &'static str,
    /// The key has no default and must be given.
    pub required: bool,
    /// Description in one line.
    pub comment: &'static str,
    /// Stores a value in the configuration, or returns a description of what was expected.
    pub(super) read: fn(&mut Config, &Value) -> Result<(), String>,
    /// Returns the value in force, as TOML.
    pub(super) show: fn(&Config) -> String,
}

/// Keys are equal if their names are.
impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.name == other.name
    }
}

impl Eq for Key {}

impl Key {
    /// The section.
    pub fn section(&self) -> &'static str {
        self.name.split('.').next().unwrap_or_default()
    }

    /// The name within the section.
    pub fn field(&self) -> &'static str {
        self.name.split('.').next_back().unwrap_or_default()
    }

    /// The name of the environment variable, such as `RAFT_CLIENT_TIMEOUT`.
    pub fn variable(&self) -> String {
        format!("RAFT_{}", self.short.to_uppercase().replace('-', "_"))
    }
}

/// The files that `raft init` wrote up to 0.5.0 have this key, with an empty value.
pub(crate) const RETIRED: &Key = &Key {
    name: "tls.public_key",
    short: "tls-public-key",
    required: false,
    comment: "",
    read: |_, value| match values::text(value) {
        Some("") => Ok(()),
        _ => Err("no value; rename this key to tls.public_certificate_key \
                  (RAFT_TLS_PUBLIC_CERTIFICATE_KEY)"
            .to_owned()),
    },
    show: |_| quoted(""),
};

/// Returns the keys that a file may have.
#[cfg(feature = "files")]
pub(crate) fn accepted() -> impl Iterator<Item = &'static Key> {
    crate::KEYS.iter().chain([RETIRED])
}
