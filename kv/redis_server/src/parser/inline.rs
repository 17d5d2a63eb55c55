//! Parses requests as people type them into a plain connection: words with quotes, split as in
//! Redis. Must never read beyond the line.

use console::split;
use store::arguments::put_number;

use crate::protocol::ProtocolError;

/// Splits a line, given without its `\n`, and appends it to `output` as a request. Returns `false`
/// if the line has no words.
pub fn read(line: &[u8], limit: usize, output: &mut Vec<u8>) -> Result<bool, ProtocolError> {
    let words =
        split::words(line, is_space, ends_word).map_err(|_| ProtocolError::UnbalancedQuotes)?;
    if words.is_empty() {
        return Ok(false);
    }
    let begin = output.len();
    put_number(output, words.len());
    for word in &words {
        put_number(output, word.len());
        output.extend_from_slice(word);
    }
    if output.len() - begin > limit {
        output.truncate(begin);
        return Err(ProtocolError::RequestTooLong);
    }
    Ok(true)
}

/// Returns the same as C's `isspace`.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Returns whether a byte ends a word without quotes. Vertical tabs and form feeds do not, although
/// [`is_space`] accepts them before a word.
fn ends_word(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}
