//! Helpers for the messages that this package and its callers show to users.

use console::exit::Failure;
use console::text;

const UNCHANGED: &str = ". Nothing was changed";

/// Appends "Nothing was changed" to the message of a failure.
pub fn with_unchanged_note(failure: Failure) -> Failure {
    Failure::new(failure.code(), format!("{}{UNCHANGED}", without_unchanged_note(failure)))
}

/// Removes what [`with_unchanged_note`] adds, so that the failure can be part of another message.
pub(crate) fn without_unchanged_note(failure: Failure) -> Failure {
    Failure::new(failure.code(), failure.to_string().trim_end_matches(UNCHANGED))
}

/// Formats a number with a noun, in the singular or plural.
pub fn count_with_noun(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// Formats a key or an argument as people would type it.
pub fn quote_word(bytes: &[u8]) -> String {
    let is_simple =
        |it: char| it.is_alphanumeric() || (it.is_ascii_graphic() && !"\"'\\".contains(it));
    match str::from_utf8(bytes) {
        Ok(word) if !word.is_empty() && word.chars().all(is_simple) => word.to_owned(),
        _ => text::quoted(bytes),
    }
}

/// Appends a sentence to the message of a failure.
pub(crate) fn with_sentence(failure: Failure, sentence: &str) -> Failure {
    let text = failure.to_string();
    Failure::new(failure.code(), format!("{}. {sentence}", text.trim_end_matches('.')))
}
