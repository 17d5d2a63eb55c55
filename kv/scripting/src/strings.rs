//! Metered versions of the string functions whose work is not bounded by the size of their
//! arguments.

use std::ops::Range;

use lua::Value;

use super::budget::{BYTES_PER_STEP, VALUE_PRICE};
use super::native::{Call, Library, NativeError, NativeResult, new_buffer};
use super::patterns::{Capture, Matcher};

pub const STRING: Library = &[("find", find), ("match", first_match), ("rep", rep)];

fn rep(call: &mut Call) -> NativeResult {
    let (text, times) = (call.bytes(0)?, call.integer(1)?.max(0) as usize);
    call.budget.check_buffer(text.len().saturating_mul(times))?;
    call.budget.spend_bytes(text.len().saturating_mul(times))?;
    call.push_bytes(&text.repeat(times))
}

/// `table.concat`.
pub fn concat(call: &mut Call) -> NativeResult {
    let Value::Table(list) = call.value(0) else { return Err(call.type_error(0, "table")) };
    let separator = (!call.value(1).is_nil()).then(|| call.bytes(1)).transpose()?;
    let (last, mut out) = (call.integer_or(3, list.length() as i64)?, new_buffer());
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
fn start_offset(call: &Call, text: &[u8]) -> NativeResult<usize> {
    let (given, length) = (call.integer_or(2, 1)?, text.len() as i64);
    Ok((if given < 0 { length + given } else { given - 1 }).clamp(0, length) as usize)
}

fn value_of<'a>(call: &Call<'_, 'a>, capture: Capture) -> NativeResult<Value<'a>> {
    match capture {
        Capture::Open(_) => Err("unfinished capture".into()),
        Capture::Text(text) => call.new_string(text),
        Capture::Position(at) => Ok(Value::Number(at as f64 + 1.0)),
    }
}

fn push_captures(call: &mut Call, captures: &[Capture]) -> NativeResult {
    captures.iter().try_for_each(|capture| call.push(value_of(call, *capture)?))
}

/// Returns the offset at which the search continues after a match.
fn next_search_offset(found: &Range<usize>) -> usize {
    found.end + usize::from(found.is_empty())
}

fn find(call: &mut Call) -> NativeResult {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let from = start_offset(call, text)?;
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
) -> NativeResult<Option<Range<usize>>> {
    let rest = &text[from..];
    // Look for the first byte before setting up a full substring search. This is faster, and often
    // finds the match.
    let first = wanted.first().map_or(Some(0), |first| memchr::memchr(*first, rest));
    let found = first.and_then(|at| match rest[at..].starts_with(wanted) {
        true => Some(at),
        false => Some(at + memchr::memmem::find(&rest[at..], wanted)?),
    });
    let places = found.unwrap_or(rest.len()) + 1;
    let price = match call.budget.is_direct() {
        true => (places + wanted.len()) / BYTES_PER_STEP,
        false => places.saturating_mul(1 + wanted.len() / 64),
    };
    call.budget.spend(price)?;
    Ok(found.map(|at| from + at..from + at + wanted.len()))
}

fn first_match(call: &mut Call) -> NativeResult {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(text, pattern, true, call.budget);
    match matcher.find(start_offset(call, text)?)? {
        Some(_) => push_captures(call, matcher.captures_or_whole()),
        None => call.push(Value::Nil),
    }
}

/// One iteration of `string.gmatch`, starting at an offset. Returns the next offset and the
/// captures.
pub fn gmatch(call: &mut Call) -> NativeResult {
    let from = |call: &Call| Ok(call.integer(2)? as usize);
    gmatch_step(call, from, |call, next| call.push_number(next as f64))
}

/// Like [`gmatch`], from level 14 on. The offset is stored in a table and updated in place.
pub fn next_match(call: &mut Call) -> NativeResult {
    let Value::Table(cursor) = call.value(2) else { return Err(call.type_error(2, "table")) };
    let from = if let Value::Number(from) = cursor.element(1) { from as usize } else { 0 };
    gmatch_step(
        call,
        |_| Ok(from),
        |call, next| {
            call.state.set_element(cursor, 1, Value::Number(next as f64));
            Ok(())
        },
    )
}

fn gmatch_step<'c, 'a>(
    call: &mut Call<'c, 'a>,
    from: impl FnOnce(&Call) -> NativeResult<usize>,
    advance: impl FnOnce(&mut Call<'c, 'a>, usize) -> NativeResult,
) -> NativeResult {
    let (text, pattern) = (call.bytes(0)?, call.bytes(1)?);
    let mut matcher = Matcher::new(text, pattern, false, call.budget);
    let Some(found) = matcher.find(from(call)?)? else { return Ok(()) };
    advance(call, next_search_offset(&found))?;
    push_captures(call, matcher.captures_or_whole())
}

/// Calls `visit` for each match of `string.gsub` with the preceding text, the matched text and the
/// captures. Returns the number of matches and the text after the last one.
fn each_match<'a>(
    call: &Call,
    text: &'a [u8],
    mut visit: impl FnMut(&[u8], &[u8], &[Capture]) -> NativeResult,
) -> NativeResult<(i64, &'a [u8])> {
    let pattern = call.bytes(1)?;
    let mut matcher = Matcher::new(text, pattern, true, call.budget);
    let limit = call.integer_or(3, i64::MAX)?.min(if matcher.is_anchored { 1 } else { i64::MAX });
    let (mut count, mut done, mut from) = (0, 0, 0);
    while count < limit
        && let Some(found) = matcher.find(from)?
    {
        visit(&text[done..found.start], &text[found.clone()], matcher.captures_or_whole())?;
        (count, done, from) = (count + 1, found.end, next_search_offset(&found));
    }
    Ok((count, &text[done..]))
}

/// `string.gsub` with a string as the replacement.
pub fn gsub(call: &mut Call) -> NativeResult {
    let (text, mut out) = (call.bytes(0)?, new_buffer());
    let wrong = |_| NativeError::Argument(2, "string/function/table expected".into());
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

/// Supports `string.gsub` with a function or table as the replacement. Returns a list that
/// alternates between unmatched text and a list of a match and its captures, followed by the number
/// of matches.
pub fn cut(call: &mut Call) -> NativeResult {
    let (text, pieces) = (call.bytes(0)?, call.new_table()?);
    let state = call.state;
    let append = |list, value| state.set_element(list, list.length() + 1, value);
    let (count, rest) = each_match(call, text, |before, whole, captures| {
        let found = call.new_table()?;
        for capture in [Capture::Text(whole)].iter().chain(captures) {
            append(found, value_of(call, *capture)?);
        }
        call.budget.spend(captures.len() * VALUE_PRICE)?;
        append(pieces, call.new_string(before)?);
        append(pieces, Value::Table(found));
        Ok(())
    })?;
    append(pieces, call.new_string(rest)?);
    call.push(Value::Table(pieces))?;
    call.push_number(count as f64)
}

/// Replaces [`cut`] from level 14 on. Returns one flat list with the start, end and captures of
/// each match, then the number of matches, and the number of values per match.
pub fn split(call: &mut Call) -> NativeResult {
    let (text, mut values, mut end) = (call.bytes(0)?, Vec::with_capacity(16), 0);
    let (count, _) = each_match(call, text, |before, whole, captures| {
        let start = end + before.len();
        end = start + whole.len();
        values.extend([start, end].map(|offset| Value::Number(offset as f64)));
        for capture in captures {
            values.push(value_of(call, *capture)?);
        }
        call.budget.spend((1 + captures.len()) * VALUE_PRICE)?;
        Ok(call.budget.check_buffer(size_of_val(&values[..]))?)
    })?;
    let list = call.state.table(values.len(), 0);
    (1..).zip(&values).for_each(|(index, value)| call.state.set_element(list, index, *value));
    call.push(Value::Table(list))?;
    call.push_number(count as f64)?;
    call.push_number(values.len().checked_div(count as usize).unwrap_or(1) as f64)
}

/// Takes a text, the list that [`split`] returned, and the number of values per match. Returns the
/// text with each match replaced by the value that now stands in its first capture's position,
/// unless that value is false.
pub fn join(call: &mut Call) -> NativeResult {
    let Value::Table(list) = call.value(1) else { return Err(call.type_error(1, "table")) };
    let (text, width) = (call.bytes(0)?, call.integer(2)?.max(1) as usize);
    let (mut out, mut done) = (new_buffer(), 0);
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
