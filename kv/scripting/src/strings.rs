//! The functions that search or build strings, whose work their arguments' sizes do not bound.

use std::ops::Range;

use mlua::Value;

use super::budget::VALUE;
use super::native::{Call, Failure, Library, Outcome, type_name};
use super::patterns::{Capture, Matcher};

pub const STRING: Library = &[("find", find), ("match", first_match), ("rep", rep)];

fn rep(call: &mut Call) -> Outcome {
    let (text, times) = (call.bytes(0)?, call.integer(1)?.max(0) as usize);
    call.budget.hold(text.len().saturating_mul(times))?;
    call.budget.spend_bytes(text.len().saturating_mul(times))?;
    call.push_bytes(&text.repeat(times))
}

/// `table.concat`.
pub fn concat(call: &mut Call) -> Outcome {
    let Value::Table(list) = call.value(0)? else { return Err(call.expected(0, "table")) };
    let separator = (!call.value(1)?.is_nil()).then(|| call.bytes(1)).transpose()?;
    let (last, mut out) = (call.integer_or(3, list.raw_len() as i64)?, Vec::new());
    for index in call.integer_or(2, 1)?..=last {
        let value = list.raw_get(index)?;
        let kind = type_name(&value);
        let invalid = || format!("invalid value ({kind}) at index {index} in table for 'concat'");
        call.append(&mut out, &call.text_of(value)?.ok_or_else(invalid)?)?;
        if let Some(separator) = separator.as_ref().filter(|_| index < last) {
            call.append(&mut out, separator)?;
        }
    }
    call.push_bytes(&out)
}

/// Returns the offset at which `find` and `match` begin.
fn start(call: &Call, text: &[u8]) -> Outcome<usize> {
    let (given, length) = (call.integer_or(2, 1)?, text.len() as i64);
    Ok((if given < 0 { length + given } else { given - 1 }).clamp(0, length) as usize)
}

fn value_of(call: &Call, capture: Capture) -> Outcome<Value> {
    match capture {
        Capture::Open(_) => Err("unfinished capture".into()),
        Capture::Text(text) => call.new_string(text),
        Capture::Position(at) => Ok(Value::Number(at as f64 + 1.0)),
    }
}

fn push_captures(call: &mut Call, captures: &[Capture]) -> Outcome {
    captures.iter().try_for_each(|capture| call.push(value_of(call, *capture)?))
}

/// Finds a match. If the pattern has no captures, the whole match is one.
fn capture<'a>(
    matcher: &mut Matcher<'a>,
    text: &'a [u8],
    from: usize,
) -> Outcome<Option<Range<usize>>> {
    let found = matcher.find(from)?;
    if matcher.captures.is_empty() {
        matcher.captures.extend(found.clone().map(|found| Capture::Text(&text[found])));
    }
    Ok(found)
}

/// Returns where the search goes on behind a match.
fn behind(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn find(call: &mut Call) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let from = start(call, &text)?;
    call.budget.spend(pattern.len())?;
    let is_plain = !matches!(call.value(3)?, Value::Nil | Value::Boolean(false))
        || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let mut matcher = Matcher::new(&text, &pattern, true, call.budget);
    let found =
        if is_plain { find_plain(call, &text, &pattern, from)? } else { matcher.find(from)? };
    let Some(found) = found else { return call.push(Value::Nil) };
    call.push(found.start + 1)?;
    call.push(found.end)?;
    push_captures(call, &matcher.captures)
}

fn find_plain(
    call: &Call,
    text: &[u8],
    wanted: &[u8],
    from: usize,
) -> Outcome<Option<Range<usize>>> {
    for at in from..=text.len() {
        call.budget.spend(1 + wanted.len() / 64)?;
        if text[at..].starts_with(wanted) {
            return Ok(Some(at..at + wanted.len()));
        }
    }
    Ok(None)
}

fn first_match(call: &mut Call) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(&text, &pattern, true, call.budget);
    match capture(&mut matcher, &text, start(call, &text)?)? {
        Some(_) => push_captures(call, &matcher.captures),
        None => call.push(Value::Nil),
    }
}

/// One round of `string.gmatch`, from an offset: returns the next offset and the captures.
pub fn gmatch(call: &mut Call) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(&text, &pattern, false, call.budget);
    let Some(found) = capture(&mut matcher, &text, call.integer(2)? as usize)? else {
        return Ok(());
    };
    call.push(behind(&found))?;
    push_captures(call, &matcher.captures)
}

/// Visits each match of `string.gsub` with the text before it, its own text and its captures.
/// Returns their number and the text behind the last.
fn each_match<'a>(
    call: &Call,
    text: &'a [u8],
    mut visit: impl FnMut(&[u8], &[u8], &[Capture]) -> Outcome,
) -> Outcome<(i64, &'a [u8])> {
    let pattern = call.bytes(1)?;
    let mut matcher = Matcher::new(text, &pattern, true, call.budget);
    let limit = call.integer_or(3, i64::MAX)?.min(if matcher.is_anchored { 1 } else { i64::MAX });
    let (mut count, mut done, mut from) = (0, 0, 0);
    while count < limit
        && let Some(found) = capture(&mut matcher, text, from)?
    {
        visit(&text[done..found.start], &text[found.clone()], &matcher.captures)?;
        (count, done, from) = (count + 1, found.end, behind(&found));
    }
    Ok((count, &text[done..]))
}

/// `string.gsub` with a string as the replacement.
pub fn gsub(call: &mut Call) -> Outcome {
    let (text, mut out) = (call.bytes(0)?, Vec::new());
    let wrong = |_| Failure::Argument(2, "string/function/table expected".into());
    let template = call.bytes(2).map_err(wrong)?;
    let (count, rest) = each_match(call, &text, |before, whole, captures| {
        call.append(&mut out, before)?;
        call.budget.spend(template.len())?;
        let mut bytes = template.iter().copied();
        while let Some(byte) = bytes.next() {
            match (byte == b'%').then(|| bytes.next().unwrap_or(0)) {
                Some(b'0') => call.append(&mut out, whole)?,
                Some(digit @ b'1'..=b'9') => {
                    let capture =
                        captures.get(usize::from(digit - b'1')).ok_or("invalid capture index")?;
                    let text = call.text_of(value_of(call, *capture)?)?;
                    call.append(&mut out, text.as_deref().unwrap_or_default())?;
                }
                escaped => out.push(escaped.unwrap_or(byte)),
            }
        }
        Ok(())
    })?;
    call.append(&mut out, rest)?;
    call.push_bytes(&out)?;
    call.push(count)
}

/// Returns a list in which the texts between matches alternate with lists of a match and its
/// captures, and the number of matches.
pub fn cut(call: &mut Call) -> Outcome {
    let (text, pieces) = (call.bytes(0)?, call.new_table()?);
    let (count, rest) = each_match(call, &text, |before, whole, captures| {
        let found = call.new_table()?;
        for capture in [Capture::Text(whole)].iter().chain(captures) {
            found.raw_push(value_of(call, *capture)?)?;
        }
        call.budget.spend(captures.len() * VALUE)?;
        pieces.raw_push(call.new_string(before)?)?;
        Ok(pieces.raw_push(found)?)
    })?;
    pieces.raw_push(call.new_string(rest)?)?;
    call.push(pieces)?;
    call.push(count)
}
