//! The contents of a configuration file, as a flat list of keys with their lines.

use std::fmt;

/// The keys of a member.
pub(super) const MEMBER_KEYS: [&str; 3] = ["name", "client", "peer"];

/// Contents of a configuration file.
#[derive(Default)]
pub(super) struct Document {
    pub file: String,
    pub settings: Vec<Found>,
    pub members: Vec<MemberTable>,
    /// The members as one text, and the number of its line.
    pub member_line: Option<(String, usize)>,
    /// The file has variables instead of TOML.
    pub is_env_file: bool,
    /// All variables of such a file.
    #[cfg(feature = "files")]
    pub variables: crate::env_file::Variables,
    pub warnings: Vec<String>,
}

/// One `[[cluster.members]]`.
pub(super) struct MemberTable {
    pub line: usize,
    pub fields: Vec<Found>,
}

/// A key with its value.
pub(super) struct Found {
    pub name: String,
    pub value: Value,
    pub line: usize,
}

/// The value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "files"), expect(dead_code, reason = "only files have some kinds"))]
pub(super) enum Value {
    /// A string of the file.
    Text(String),
    /// A whole number of the file.
    Integer(i64),
    /// The value of a flag or an environment variable: text that may mean a number.
    Given(String),
    /// Any other value, as it is written in the file.
    Source(String),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Text(text) | Value::Given(text) => f.write_str(&quoted(text)),
            Value::Integer(number) => number.fmt(f),
            Value::Source(text) => f.write_str(text),
        }
    }
}

/// Text as a TOML string.
pub(super) fn quoted(text: &str) -> String {
    #[cfg(feature = "files")]
    return toml::Value::String(text.to_owned()).to_string();
    #[cfg(not(feature = "files"))]
    format!("{text:?}")
}
