//! Width of the output: that of the terminal, or 80 columns if it is unknown.

use rustix::termios::tcgetwinsize;

/// Width to use if stdout is not a terminal, or does not report its width.
const DEFAULT_WIDTH: usize = 80;
/// Minimum width. Narrower text could not be read.
const MIN_WIDTH: usize = 40;

/// Returns the width of stdout, in columns.
pub fn width() -> usize {
    let size = tcgetwinsize(std::io::stdout()).ok();
    let columns = size.map(|size| usize::from(size.ws_col)).filter(|columns| *columns > 0);
    columns.unwrap_or(DEFAULT_WIDTH).max(MIN_WIDTH)
}

/// Breaks lines that are too wide at a space, and indents what follows.
pub fn wrapped(text: &str, width: usize) -> String {
    // Paths, addresses and flags must stay whole, so that they can be copied.
    let options = textwrap::Options::new(width)
        .subsequent_indent("  ")
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    Vec::from_iter(text.split('\n').map(|line| textwrap::fill(line, &options))).join("\n")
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
            ("a --dry-run", "a\n  --dry-run"),
            ("", ""),
        ] {
            assert_eq!(wrapped(text, 8), expected, "{text:?}");
        }
    }
}
