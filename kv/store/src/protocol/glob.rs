//! Patterns as in Redis: `*`, `?`, `[a-c]`, `[^x]`, and `\` before a byte that is taken literally.
//! Patterns come from clients: matching must not recurse, nor take more steps than length of
//! pattern × length of text.

/// Returns whether `text` matches `pattern` as in Redis, oddities included: the pattern's end
/// closes an open `[`, and only the empty pattern matches an empty text.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut unlimited = usize::MAX;
    matches_within(pattern, text, &mut unlimited) == Some(true)
}

/// Like [`matches()`], but decrements `left` for each pattern byte that it examines, and returns
/// `None` when that budget runs out.
pub fn matches_within(pattern: &[u8], text: &[u8], left: &mut usize) -> Option<bool> {
    if text.is_empty() {
        return Some(pattern.is_empty());
    }
    let (mut at, mut pattern_at) = (0, 0);
    // Positions from which to retry after a mismatch: the last star takes one byte more. Earlier
    // stars need no retry, since they would only leave less text for the last one.
    let mut retry: Option<(usize, usize)> = None;
    while at < text.len() {
        let (fits, next) = element(pattern, pattern_at, text[at]);
        *left = left.checked_sub(next - pattern_at)?;
        if pattern.get(pattern_at) == Some(&b'*') {
            pattern_at = next;
            retry = Some((at, pattern_at));
        } else if fits {
            (at, pattern_at) = (at + 1, next);
        } else {
            let Some((star_at, after)) = retry else { return Some(false) };
            retry = Some((star_at + 1, after));
            (at, pattern_at) = (star_at + 1, after);
        }
    }
    let stars = pattern[pattern_at..].iter().take_while(|&&byte| byte == b'*').count();
    *left = left.checked_sub(stars)?;
    Some(pattern_at + stars == pattern.len())
}

/// Returns whether one byte matches the pattern's element at `at`, and the position of the next
/// element.
fn element(pattern: &[u8], at: usize, byte: u8) -> (bool, usize) {
    match pattern[at..] {
        [] => (false, at + 1),
        [b'?', ..] => (true, at + 1),
        [b'[', ..] => class(pattern, at + 1, byte),
        [b'\\', own, ..] => (own == byte, at + 2),
        [own, ..] => (own == byte, at + 1),
    }
}

/// Like [`element`], for the character class whose first member is at `at`.
fn class(pattern: &[u8], mut at: usize, byte: u8) -> (bool, usize) {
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
    (found != negated, at)
}

/// Returns whether `byte` lies between two bounds, given in any order. Bytes are compared as signed
/// numbers, as in Redis on most platforms.
fn is_between(byte: u8, one: u8, other: u8) -> bool {
    let (byte, one, other) = (byte as i8, one as i8, other as i8);
    (one.min(other)..=one.max(other)).contains(&byte)
}
