//! Width of the output: that of the terminal, or 80 columns if it is unknown.

use rustix::termios::tcgetwinsize;

/// Width if stdout is no terminal, or one that does not report its width.
const USUAL: usize = 80;
/// Minimum width. Narrower text could not be read.
const NARROWEST: usize = 40;

/// Returns the width of stdout, in columns.
pub fn width() -> usize {
    let size = tcgetwinsize(std::io::stdout()).ok();
    let columns = size.map(|size| usize::from(size.ws_col)).filter(|columns| *columns > 0);
    columns.unwrap_or(USUAL).max(NARROWEST)
}

/// Breaks lines that are too wide at a space, and indents what follows.
pub fn wrapped(text: &str, width: usize) -> String {
    let mut wrapped = String::new();
    for (number, line) in text.split('\n').enumerate() {
        if number > 0 {
            wrapped.push('\n');
        }
        let mut rest = line;
        let mut room = width;
        while rest.chars().count() > room {
            let blanks = rest.char_indices().filter(|(_, c)| *c == ' ').map(|(at, _)| at);
            let blanks = blanks.filter(|at| !rest[..*at].trim().is_empty());
            // A word that is longer than a line stays whole.
            let fits = |at: &usize| rest[..*at].chars().count() <= room;
            let Some(cut) = blanks.clone().take_while(fits).last().or(blanks.clone().next()) else {
                break;
            };
            wrapped.push_str(rest[..cut].trim_end());
            wrapped.push_str("\n  ");
            rest = rest[cut..].trim_start();
            room = width - 2;
        }
        wrapped.push_str(rest);
    }
    wrapped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_broken_at_blanks() {
        for (text, expected) in [
            ("one two three", "one two\n  three"),
            ("one two", "one two"),
            ("one twofour", "one\n  twofour"),
            ("longerthanall one", "longerthanall\n  one"),
            ("a\n\nb·b c·c d·d e", "a\n\nb·b c·c\n  d·d e"),
            ("", ""),
        ] {
            assert_eq!(wrapped(text, 8), expected, "{text:?}");
        }
    }
}
