//! Patterns as in Redis: `*`, `?`, `[a-c]`, `[^x]`, and `\` before a byte that is taken literally.
//! Patterns come from clients: matching must not recurse, nor take more steps than length of
//! pattern × length of text.

/// Returns whether `text` matches `pattern` as in Redis, oddities included: the pattern's end
/// closes an open `[`, and only the empty pattern matches an empty text.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    if text.is_empty() {
        return pattern.is_empty();
    }
    let (mut at, mut pattern_at) = (0, 0);
    // Positions from which to retry after a mismatch: the last star takes one byte more. Earlier
    // stars need no retry, since they would only leave less text for the last one.
    let mut retry: Option<(usize, usize)> = None;
    while at < text.len() {
        if pattern.get(pattern_at) == Some(&b'*') {
            pattern_at += 1;
            retry = Some((at, pattern_at));
            continue;
        }
        match element(pattern, pattern_at, text[at]) {
            Some(next) => {
                at += 1;
                pattern_at = next;
            }
            None => {
                let Some((star_at, after)) = retry else { return false };
                retry = Some((star_at + 1, after));
                at = star_at + 1;
                pattern_at = after;
            }
        }
    }
    pattern[pattern_at..].iter().all(|&byte| byte == b'*')
}

/// Matches one byte with the pattern's element at `at`. Returns the position of the next element,
/// or `None`.
fn element(pattern: &[u8], at: usize, byte: u8) -> Option<usize> {
    match *pattern.get(at)? {
        b'?' => Some(at + 1),
        b'[' => class(pattern, at + 1, byte),
        b'\\' if at + 1 < pattern.len() => (pattern[at + 1] == byte).then_some(at + 2),
        own => (own == byte).then_some(at + 1),
    }
}

/// Matches one byte with the class whose first member is at `at`. Returns the position after the
/// class, or `None`.
fn class(pattern: &[u8], mut at: usize, byte: u8) -> Option<usize> {
    let negated = pattern.get(at) == Some(&b'^');
    at += usize::from(negated);
    let mut found = false;
    loop {
        match pattern[at..] {
            [] => break,
            [b'\\', own, ..] => {
                found |= own == byte;
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [first, b'-', last, ..] => {
                found |= is_between(byte, first, last);
                at += 3;
            }
            [own, ..] => {
                found |= own == byte;
                at += 1;
            }
        }
    }
    (found != negated).then_some(at)
}

/// Returns whether `byte` lies between two bounds, given in any order. Bytes are compared as signed
/// numbers, as in Redis on most platforms.
fn is_between(byte: u8, one: u8, other: u8) -> bool {
    let (byte, one, other) = (byte as i8, one as i8, other as i8);
    (one.min(other)..=one.max(other)).contains(&byte)
}
