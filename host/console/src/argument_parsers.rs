//! Parsers for words of a command line.

use std::time::Duration;

use crate::units;

/// Parses a word whose case does not matter.
pub fn in_lower_case(text: &str) -> String {
    text.to_lowercase()
}

/// Parses a duration. The error quotes the word.
pub fn duration(text: &str) -> Result<Duration, String> {
    units::duration(text).map_err(|expected| format!("'{text}': expected {expected}"))
}
