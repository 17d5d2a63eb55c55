//! Splits a line into words with quotes, as Redis does: for prompts and for inline requests.

/// Splits a line into words. Bytes for which `is_space` holds are skipped before a word and may
/// follow a closing quote. Those of them for which `ends_word` holds also end a word without
/// quotes.
pub fn words(
    mut line: &[u8],
    is_space: impl Fn(u8) -> bool,
    ends_word: impl Fn(u8) -> bool,
) -> Result<Vec<Vec<u8>>, &'static str> {
    let is_bare = |byte| !(matches!(byte, b'"' | b'\'') || is_space(byte) && ends_word(byte));
    let mut words = Vec::new();
    loop {
        take_while(&mut line, &is_space);
        if line.is_empty() {
            return Ok(words);
        }
        let mut word = take_while(&mut line, is_bare).to_vec();
        if let [quote @ (b'"' | b'\''), after @ ..] = line {
            line = after;
            quoted(*quote, &mut line, &mut word).ok_or("a closing quote is missing")?;
            if line.first().is_some_and(|&byte| !is_space(byte)) {
                return Err("a space is missing after a closing quote");
            }
        }
        words.push(word);
    }
}

fn take_while<'a>(rest: &mut &'a [u8], belongs: impl Fn(u8) -> bool) -> &'a [u8] {
    let (taken, after) = rest.split_at(rest.iter().take_while(|&&byte| belongs(byte)).count());
    *rest = after;
    taken
}

/// Reads up to the closing quote. Double quotes allow many escapes, single quotes only `\'`.
fn quoted(quote: u8, rest: &mut &[u8], word: &mut Vec<u8>) -> Option<()> {
    loop {
        let (byte, length) = match **rest {
            [] => return None,
            [first, ..] if first == quote => {
                *rest = &rest[1..];
                return Some(());
            }
            [b'\\', b'x', high, low, ..]
                if quote == b'"' && high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex(high) << 4 | hex(low), 4)
            }
            [b'\\', escaped, ..] if quote == b'"' => (unescape(escaped), 2),
            [b'\\', b'\'', ..] => (b'\'', 2),
            [byte, ..] => (byte, 1),
        };
        word.push(byte);
        *rest = &rest[length..];
    }
}

fn hex(digit: u8) -> u8 {
    char::from(digit).to_digit(16).unwrap_or(0) as u8
}

fn unescape(escaped: u8) -> u8 {
    match escaped {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}
