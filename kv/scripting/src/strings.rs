//! The functions that search or build strings, whose work their arguments' sizes do not bound.

use std::ops::Range;

use lua::Value;

use super::budget::{BYTES_A_STEP, VALUE};
use super::native::{Call, Failure, Library, Outcome, buffer};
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
    let Value::Table(list) = call.value(0) else { return Err(call.expected(0, "table")) };
    let separator = (!call.value(1).is_nil()).then(|| call.bytes(1)).transpose()?;
    let (last, mut out) = (call.integer_or(3, list.length() as i64)?, buffer());
    for index in call.integer_or(2, 1)?..=last {
        let value = list.element(index);
        let invalid = || {
            format!("invalid value ({}) at index {index} in table for 'concat'", value.type_name())
        };
        call.append(&mut out, call.text_of(value)?.ok_or_else(invalid)?)?;
        if let Some(separator) = separator.filter(|_| index < last) {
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

fn value_of<'a>(call: &Call<'_, 'a>, capture: Capture) -> Outcome<Value<'a>> {
    match capture {
        Capture::Open(_) => Err("unfinished capture".into()),
        Capture::Text(text) => call.new_string(text),
        Capture::Position(at) => Ok(Value::Number(at as f64 + 1.0)),
    }
}

fn push_captures(call: &mut Call, captures: &[Capture]) -> Outcome {
    captures.iter().try_for_each(|capture| call.push(value_of(call, *capture)?))
}

/// Returns where the search goes on behind a match.
fn behind(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn find(call: &mut Call) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let from = start(call, text)?;
    call.budget.spend(pattern.len())?;
    let is_plain = !matches!(call.value(3), Value::Nil | Value::Boolean(false))
        || !pattern.iter().any(|byte| {
            matches!(byte, b'^' | b'$' | b'*' | b'+' | b'?' | b'.' | b'(' | b'[' | b'%' | b'-')
        });
    let mut matcher = Matcher::new(text, pattern, true, call.budget);
    let found =
        if is_plain { find_plain(call, text, pattern, from)? } else { matcher.find(from)? };
    let Some(found) = found else { return call.push(Value::Nil) };
    call.push_number((found.start + 1) as f64)?;
    call.push_number(found.end as f64)?;
    push_captures(call, matcher.captures())
}

fn find_plain(
    call: &Call,
    text: &[u8],
    wanted: &[u8],
    from: usize,
) -> Outcome<Option<Range<usize>>> {
    let rest = &text[from..];
    // Preparing a full search takes longer than finding the first byte, which is often enough.
    let first = wanted.first().map_or(Some(0), |first| memchr::memchr(*first, rest));
    let found = first.and_then(|at| match rest[at..].starts_with(wanted) {
        true => Some(at),
        false => Some(at + memchr::memmem::find(&rest[at..], wanted)?),
    });
    let places = found.unwrap_or(rest.len()) + 1;
    let price = match call.budget.is_direct() {
        true => (places + wanted.len()) / BYTES_A_STEP,
        false => places.saturating_mul(1 + wanted.len() / 64),
    };
    call.budget.spend(price)?;
    Ok(found.map(|at| from + at..from + at + wanted.len()))
}

fn first_match(call: &mut Call) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(text, pattern, true, call.budget);
    match matcher.find(start(call, text)?)? {
        Some(_) => push_captures(call, matcher.captures_or_whole()),
        None => call.push(Value::Nil),
    }
}

/// One round of `string.gmatch`, from an offset: returns the next offset and the captures.
pub fn gmatch(call: &mut Call) -> Outcome {
    let from = |call: &Call| Ok(call.integer(2)? as usize);
    round(call, from, |call, next| call.push_number(next as f64))
}

/// Like [`gmatch`], from level 14 on. The offset is the element of a table, and is replaced there.
pub fn next_match(call: &mut Call) -> Outcome {
    let Value::Table(cursor) = call.value(2) else { return Err(call.expected(2, "table")) };
    let from = if let Value::Number(from) = cursor.element(1) { from as usize } else { 0 };
    round(
        call,
        |_| Ok(from),
        |call, next| {
            call.state.set_element(cursor, 1, Value::Number(next as f64));
            Ok(())
        },
    )
}

fn round<'c, 'a>(
    call: &mut Call<'c, 'a>,
    from: impl FnOnce(&Call) -> Outcome<usize>,
    advance: impl FnOnce(&mut Call<'c, 'a>, usize) -> Outcome,
) -> Outcome {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(text, pattern, false, call.budget);
    let Some(found) = matcher.find(from(call)?)? else { return Ok(()) };
    advance(call, behind(&found))?;
    push_captures(call, matcher.captures_or_whole())
}

/// Visits each match of `string.gsub` with the text before it, its own text and its captures.
/// Returns their number and the text behind the last.
fn each_match<'a>(
    call: &Call,
    text: &'a [u8],
    mut visit: impl FnMut(&[u8], &[u8], &[Capture]) -> Outcome,
) -> Outcome<(i64, &'a [u8])> {
    let pattern = call.bytes(1)?;
    let mut matcher = Matcher::new(text, pattern, true, call.budget);
    let limit = call.integer_or(3, i64::MAX)?.min(if matcher.is_anchored { 1 } else { i64::MAX });
    let (mut count, mut done, mut from) = (0, 0, 0);
    while count < limit
        && let Some(found) = matcher.find(from)?
    {
        visit(&text[done..found.start], &text[found.clone()], matcher.captures_or_whole())?;
        (count, done, from) = (count + 1, found.end, behind(&found));
    }
    Ok((count, &text[done..]))
}

/// `string.gsub` with a string as the replacement.
pub fn gsub(call: &mut Call) -> Outcome {
    let (text, mut out) = (call.bytes(0)?, buffer());
    let wrong = |_| Failure::Argument(2, "string/function/table expected".into());
    let template = call.bytes(2).map_err(wrong)?;
    let (count, rest) = each_match(call, text, |before, whole, captures| {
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
                    call.append(&mut out, text.unwrap_or_default())?;
                }
                escaped => out.push(escaped.unwrap_or(byte)),
            }
        }
        Ok(())
    })?;
    call.append(&mut out, rest)?;
    call.push_bytes(&out)?;
    call.push_number(count as f64)
}

/// Returns a list in which the texts between matches alternate with lists of a match and its
/// captures, and the number of matches.
pub fn cut(call: &mut Call) -> Outcome {
    let (text, pieces) = (call.bytes(0)?, call.new_table()?);
    let state = call.state;
    let append = |list, value| state.set_element(list, list.length() + 1, value);
    let (count, rest) = each_match(call, text, |before, whole, captures| {
        let found = call.new_table()?;
        for capture in [Capture::Text(whole)].iter().chain(captures) {
            append(found, value_of(call, *capture)?);
        }
        call.budget.spend(captures.len() * VALUE)?;
        append(pieces, call.new_string(before)?);
        append(pieces, Value::Table(found));
        Ok(())
    })?;
    append(pieces, call.new_string(rest)?);
    call.push(Value::Table(pieces))?;
    call.push_number(count as f64)
}

/// Takes the place of [`cut`] from level 14 on. Returns one list with the start, the end and the
/// captures of each match, the number of matches, and the number of values for each.
pub fn split(call: &mut Call) -> Outcome {
    let (text, mut values, mut end) = (call.bytes(0)?, Vec::with_capacity(16), 0);
    let (count, _) = each_match(call, text, |before, whole, captures| {
        let start = end + before.len();
        end = start + whole.len();
        values.extend([start, end].map(|offset| Value::Number(offset as f64)));
        for capture in captures {
            values.push(value_of(call, *capture)?);
        }
        call.budget.spend((1 + captures.len()) * VALUE)?;
        Ok(call.budget.hold(size_of_val(&values[..]))?)
    })?;
    let list = call.state.table(values.len(), 0);
    (1..).zip(&values).for_each(|(index, value)| call.state.set_element(list, index, *value));
    call.push(Value::Table(list))?;
    call.push_number(count as f64)?;
    call.push_number(values.len().checked_div(count as usize).unwrap_or(1) as f64)
}

/// Takes a text, the list of [`split`], and the number of values for each match. Returns the text
/// with each match replaced by the value in the place of its first capture, unless that is false.
pub fn join(call: &mut Call) -> Outcome {
    let Value::Table(list) = call.value(1) else { return Err(call.expected(1, "table")) };
    let (text, width) = (call.bytes(0)?, call.integer(2)?.max(1) as usize);
    let (mut out, mut done) = (buffer(), 0);
    for at in (1..=list.length() as i64).step_by(width) {
        if let [
            Value::Number(start),
            Value::Number(end),
            value @ (Value::String(_) | Value::Number(_)),
        ] = [0, 1, 2].map(|offset| list.element(at + offset))
        {
            call.append(&mut out, &text[done..start as usize])?;
            call.append(&mut out, call.text_of(value)?.unwrap_or_default())?;
            done = end as usize;
        }
    }
    call.append(&mut out, &text[done..])?;
    call.push_bytes(&out)
}
