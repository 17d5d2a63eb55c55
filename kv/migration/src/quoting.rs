//! Shows keys and other words from outside in messages.

use console::text::quoted;

/// Quotes a word, or its beginning.
pub fn shown(word: &[u8]) -> String {
    const LONGEST: usize = 200;
    quoted(&word[..word.len().min(LONGEST)]) + if word.len() > LONGEST { "..." } else { "" }
}
