//! Quotes keys and other untrusted words for messages.

use console::text::quoted;

/// Quotes a word, truncated if it is long.
pub fn quote_word(word: &[u8]) -> String {
    const MAX_SHOWN_BYTES: usize = 200;
    quoted(&word[..word.len().min(MAX_SHOWN_BYTES)])
        + if word.len() > MAX_SHOWN_BYTES { "..." } else { "" }
}
