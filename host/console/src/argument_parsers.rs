//! Parsers for words of a command line.

use std::io::{self, Write};
use std::sync::Once;
use std::time::Duration;

use crate::units;

/// Parses a word whose case does not matter.
pub fn in_lower_case(text: &str) -> String {
    text.to_lowercase()
}

/// Parses a duration, and warns on stderr if its unit is ambiguous. The error quotes the word.
pub fn duration(text: &str) -> Result<Duration, String> {
    // clap parses each word twice.
    static WARNED: Once = Once::new();
    if let Some(warning) = units::duration_warning(text) {
        WARNED.call_once(|| drop(writeln!(io::stderr(), "raft: warning: {warning}")));
    }
    units::duration(text).map_err(|expected| format!("'{text}': expected {expected}"))
}
