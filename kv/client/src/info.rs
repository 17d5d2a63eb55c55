//! The fields of a reply to `INFO`.

use std::collections::BTreeMap;

use crate::{CallError, Client, Reply};

/// The fields of a reply to `INFO`.
#[derive(Clone, Debug)]
pub struct Info(BTreeMap<String, String>);

impl Info {
    /// Asks for a section, such as `raft` or `all`. Returns `None` if the reply is not a text.
    pub fn ask(client: &mut Client, section: &str) -> Result<Option<Info>, CallError> {
        Ok(Info::of(&client.call(&["INFO", section])?))
    }

    /// Reads a reply. Returns `None` if it is not a text.
    pub fn of(reply: &Reply) -> Option<Info> {
        let Reply::Bulk(text) = reply else { return None };
        let text = String::from_utf8_lossy(text);
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Some(Info(fields.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect()))
    }

    /// Returns a field.
    pub fn text(&self, field: &str) -> Option<&str> {
        self.0.get(field).map(String::as_str)
    }

    /// Returns a field that is a number.
    pub fn number(&self, field: &str) -> Option<u64> {
        self.text(field)?.parse().ok()
    }

    /// Returns all fields with their values, in the order of their names.
    pub fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}
