//! Formats untrusted bytes as text that cannot control the terminal.

use std::fmt::Write;

/// Returns the bytes between quotes, with everything but printable ASCII escaped.
pub fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for &byte in bytes {
        match byte {
            b'"' => text.push_str("\\\""),
            b'\\' => text.push_str("\\\\"),
            b'\n' => text.push_str("\\n"),
            b'\r' => text.push_str("\\r"),
            b'\t' => text.push_str("\\t"),
            0x07 => text.push_str("\\a"),
            0x08 => text.push_str("\\b"),
            0x20..0x7f => text.push(char::from(byte)),
            _ => write!(text, "\\x{byte:02x}").expect("a string takes everything"),
        }
    }
    text.push('"');
    text
}

/// Escapes control characters, for statuses and errors, which are printed without quotes.
pub fn plain(text: &str) -> String {
    text.chars().flat_map(escape_control).collect()
}

/// Returns whether a character may control a terminal, or end a line.
pub(crate) fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}')
}

fn escape_control(c: char) -> Vec<char> {
    if is_unsafe(c) { c.escape_default().collect() } else { vec![c] }
}
