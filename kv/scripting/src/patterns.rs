//! A metered matcher for Lua patterns. Lua's own matcher backtracks without counting its work, and
//! can recurse until the stack overflows.

use std::ops::Range;

use super::budget::{BYTES_PER_STEP, Budget, VALUE_PRICE};
use super::native::{MAX_DEPTH, NativeResult};

const MAX_CAPTURES: usize = 32;

/// A capture, which is the result of a pair of parentheses in a pattern.
#[derive(Clone, Copy, Debug)]
pub enum Capture<'a> {
    /// The capture begins here, and has not ended yet.
    Open(usize),
    Text(&'a [u8]),
    Position(usize),
}

/// The search ran out of steps, or hit the error stored in [`Matcher::problem`].
struct Stopped;

type MatchResult<T> = Result<T, Stopped>;

/// Searches one text for one pattern.
pub struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    budget: &'a Budget,
    /// The steps that the search may still use. The budget is charged once, when the search ends.
    steps_left: i64,
    /// The error message, if the pattern is invalid or too complex.
    problem: &'static str,
    pub is_anchored: bool,
    captures: Vec<Capture<'a>>,
    /// The entire text of the last match.
    whole: Capture<'a>,
}

impl<'a> Matcher<'a> {
    /// Creates a matcher. If `may_anchor` is false, a leading `^` is a literal character.
    #[inline]
    pub fn new(
        text: &'a [u8],
        pattern: &'a [u8],
        may_anchor: bool,
        budget: &'a Budget,
    ) -> Matcher<'a> {
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        Matcher {
            text,
            pattern: &pattern[usize::from(is_anchored)..],
            budget,
            steps_left: 0,
            problem: "",
            is_anchored,
            captures: Vec::new(),
            whole: Capture::Text(&[]),
        }
    }

    /// Returns the captures of the last match.
    pub fn captures(&self) -> &[Capture<'a>] {
        &self.captures
    }

    /// Returns the captures of the last match, or the whole match if the pattern has no captures.
    pub fn captures_or_whole(&self) -> &[Capture<'a>] {
        if self.captures.is_empty() { std::slice::from_ref(&self.whole) } else { &self.captures }
    }

    /// Returns the first match that begins at `from` or later.
    pub fn find(&mut self, from: usize) -> NativeResult<Option<Range<usize>>> {
        self.captures.clear();
        if from > self.text.len() {
            return Ok(None);
        }
        // Charge the first step immediately, which also deducts the steps that Lua has counted so
        // far.
        self.budget.spend(1)?;
        let granted = i64::from(self.budget.steps_left());
        self.steps_left = granted + 1;
        let found = self.search(from);
        self.budget.spend((granted - self.steps_left) as usize)?;
        found.map_err(|Stopped| self.problem.into())
    }

    fn search(&mut self, from: usize) -> MatchResult<Option<Range<usize>>> {
        let last = if self.is_anchored { from } else { self.text.len() };
        for start in from..last + 1 {
            if let Some(end) = self.matches(start, self.pattern, 0)? {
                self.whole = Capture::Text(&self.text[start..end]);
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    #[inline(always)]
    fn spend(&mut self, steps: usize) -> MatchResult<()> {
        self.steps_left -= steps as i64;
        if self.steps_left < 0 { Err(Stopped) } else { Ok(()) }
    }

    #[cold]
    fn stop<T>(&mut self, problem: &'static str) -> MatchResult<T> {
        self.problem = problem;
        Err(Stopped)
    }

    /// Returns the end of a match that begins at `at`. If there is no match, the captures are left
    /// unchanged.
    fn matches(
        &mut self,
        mut at: usize,
        mut pattern: &[u8],
        depth: usize,
    ) -> MatchResult<Option<usize>> {
        if depth > MAX_DEPTH {
            return self.stop("pattern too complex");
        }
        loop {
            self.spend(1)?;
            let (next, rest) = match pattern {
                [] | [0, ..] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', rest @ ..] => {
                    return self.open(Capture::Position(at), at, rest, depth);
                }
                [b'(', rest @ ..] => return self.open(Capture::Open(at), at, rest, depth),
                [b')', rest @ ..] => return self.close(at, rest, depth),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return self.stop("unbalanced pattern"),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = self.split_class(&pattern[2..])?;
                    let has = |at: usize| contains(set, self.text.get(at).copied().unwrap_or(0));
                    ((has(at) && !has(at.wrapping_sub(1))).then_some(at), rest)
                }
                [b'%', b'f', ..] => return self.stop("missing '[' after '%f' in pattern"),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.back_reference(at, *digit)?, rest),
                _ => match self.split_class(pattern)? {
                    (class, [kind @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repeat(at, class, *kind, rest, depth + 1);
                    }
                    (class, rest) => (self.class_matches_at(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    #[inline(always)]
    fn repeat(
        &mut self,
        at: usize,
        class: &[u8],
        kind: u8,
        rest: &[u8],
        depth: usize,
    ) -> MatchResult<Option<usize>> {
        let mut end = at;
        if kind == b'-' {
            loop {
                let found = self.matches(end, rest, depth)?;
                if found.is_some() || !self.class_matches_at(end, class)? {
                    return Ok(found);
                }
                end += 1;
            }
        }
        while (kind != b'?' || end == at) && self.class_matches_at(end, class)? {
            end += 1;
        }
        for end in (at + usize::from(kind == b'+')..=end).rev() {
            if let Some(found) = self.matches(end, rest, depth)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    fn open(
        &mut self,
        capture: Capture<'a>,
        at: usize,
        rest: &[u8],
        depth: usize,
    ) -> MatchResult<Option<usize>> {
        if self.captures.len() == MAX_CAPTURES {
            return self.stop("too many captures");
        }
        self.captures.push(capture);
        let found = self.matches(at, rest, depth + 1)?;
        self.captures.pop_if(|_| found.is_none());
        Ok(found)
    }

    fn close(&mut self, at: usize, rest: &[u8], depth: usize) -> MatchResult<Option<usize>> {
        for index in (0..self.captures.len()).rev() {
            let Capture::Open(start) = self.captures[index] else { continue };
            self.captures[index] = Capture::Text(&self.text[start..at]);
            let found = self.matches(at, rest, depth + 1)?;
            if found.is_none() {
                self.captures[index] = Capture::Open(start);
            }
            return Ok(found);
        }
        self.stop("invalid pattern capture")
    }

    /// Matches the text of an earlier capture.
    fn back_reference(&mut self, at: usize, digit: u8) -> MatchResult<Option<usize>> {
        match self.captures.get(usize::from(digit.wrapping_sub(b'1'))).copied() {
            Some(Capture::Text(text)) => {
                self.spend(VALUE_PRICE + text.len() / BYTES_PER_STEP)?;
                Ok(self.text[at..].starts_with(text).then_some(at + text.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => self.stop("invalid capture index"),
        }
    }

    fn balanced(&mut self, at: usize, open: u8, close: u8) -> MatchResult<Option<usize>> {
        let Some(inside) = self.text[at..].strip_prefix(&[open]) else { return Ok(None) };
        let mut unclosed = 1;
        let length = inside.iter().position(|&byte| {
            unclosed += if byte == close { -1 } else { i64::from(byte == open) };
            unclosed == 0
        });
        self.spend(length.unwrap_or(inside.len()))?;
        Ok(length.map(|length| at + length + 2))
    }

    #[inline(always)]
    fn class_matches_at(&mut self, at: usize, class: &[u8]) -> MatchResult<bool> {
        self.spend(1 + class.len() / 4)?;
        Ok(self.text.get(at).is_some_and(|byte| contains(class, *byte)))
    }

    /// Splits the pattern after its first character class, such as `a`, `%d` or `[a-z]`.
    #[inline(always)]
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> MatchResult<(&'p [u8], &'p [u8])> {
        let mut end = match pattern {
            [b'%'] => return self.stop("malformed pattern (ends with '%')"),
            [b'%', ..] => return Ok(pattern.split_at(2)),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(pattern.split_at(1)),
        };
        while let Some(member) = pattern.get(end) {
            self.spend(1)?;
            end += if *member == b'%' { 2 } else { 1 };
            if pattern.get(end) == Some(&b']') {
                return Ok(pattern.split_at(end + 1));
            }
        }
        self.stop("malformed pattern (missing ']')")
    }
}

#[inline(always)]
fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_in_class(*letter, byte),
        [b'[', b'^', members @ .., _] => !is_in_set(members, byte),
        [b'[', members @ .., _] => is_in_set(members, byte),
        own => own == [byte],
    }
}

fn is_in_set(mut members: &[u8], byte: u8) -> bool {
    let mut found = false;
    while !found {
        (found, members) = match members {
            [] => break,
            [b'%', letter, rest @ ..] => (is_in_class(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [own, rest @ ..] => (*own == byte, rest),
        };
    }
    found
}

/// For each character that can follow `%`, a bitmap of the bytes that it matches.
static CLASSES: [[u64; 4]; 256] = {
    let (mut classes, mut at) = ([[0; 4]; 256], 0);
    while at < 1 << 16 {
        let (letter, byte) = (at / 256, at % 256);
        classes[letter][byte / 64] |=
            (class_includes(letter as u8, byte as u8) as u64) << (byte % 64);
        at += 1;
    }
    classes
};

#[inline(always)]
fn is_in_class(letter: u8, byte: u8) -> bool {
    CLASSES[usize::from(letter)][usize::from(byte / 64)] >> (byte % 64) & 1 == 1
}

const fn class_includes(letter: u8, byte: u8) -> bool {
    let is_member = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_member == letter.is_ascii_lowercase()
}
