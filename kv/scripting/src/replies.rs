//! Converts between RESP replies and Lua values, following the rules of Redis. Replies are encoded
//! as RESP3, extended with RESP2's two null types and with `&` for an array of pairs. A script sees
//! them in the protocol version that it has selected.

use lua::{Scalar, Stack, State, Table, Value};

use super::budget::{Budget, Rules, VALUE_PRICE};
use super::native::{Call, MAX_DEPTH, NativeResult, count_keys, fields};
use super::{calls, float_format, numbers};

const UNREADABLE: &str = "the reply of the command is not RESP";

/// From this nesting depth on, plain lists in a result cost as much as other tables.
const MAX_LIST_DEPTH: usize = 36;

/// Returns a table with one field, as for a status or an error.
pub fn tagged_table<'a>(state: State<'a>, tag: &str, value: Value<'a>) -> Value<'a> {
    table_of_fields(state, &[(tag, value)])
}

fn table_of_fields<'a>(state: State<'a>, fields: &[(&str, Value<'a>)]) -> Value<'a> {
    let table = state.table(0, fields.len() as u8);
    for (name, value) in fields {
        state.set(table, state.string(name.as_bytes()), *value);
    }
    Value::Table(table)
}

/// Returns the bytes before the first NUL, which is all that C code would see.
pub fn until_nul(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

pub fn without_line_end(mut text: &[u8]) -> &[u8] {
    while let [rest @ .., b'\r' | b'\n'] = text {
        text = rest;
    }
    text
}

/// Appends a reply of one line. Line breaks in it become spaces.
pub fn put_line(kind: u8, text: &[u8], out: &mut Vec<u8>) {
    out.push(kind);
    out.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend(b"\r\n");
}

/// Consumes one reply from the front of `rest` and converts it to a Lua value.
pub fn read<'a>(call: &Call<'_, 'a>, rest: &mut &[u8]) -> NativeResult<Value<'a>> {
    call.budget.spend(VALUE_PRICE)?;
    let (kind, text) = take_line(rest).ok_or(UNREADABLE)?;
    let number = || parse(text).ok_or(UNREADABLE);
    let tag = |tag, value| Ok(tagged_table(call.state, tag, value));
    match (kind, call.settings.is_resp3) {
        (b'$' | b'*', true) if text == b"-1" => Ok(Value::Nil),
        (b'$' | b'*', false) if text == b"-1" => Ok(Value::Boolean(false)),
        (b':', _) => Ok(Value::Number(number()?)),
        (b'+', _) => tag("ok", call.new_string(text)?),
        (b'-', _) => tag("err", call.new_string(text)?),
        (b'#', true) => Ok(Value::Boolean(text == b"t")),
        (b'#', false) => Ok(Value::Number((text == b"t").into())),
        (b',', true) => tag("double", Value::Number(number()?)),
        (b'(', true) => tag("big_number", call.new_string(text)?),
        (b',' | b'(', false) => call.new_string(text),
        (b'$', _) => call.new_string(take_body(rest, number()?)?),
        (b'=', is_resp3) => {
            let (format, string) =
                take_body(rest, number()?)?.split_at_checked(4).ok_or(UNREADABLE)?;
            if !is_resp3 {
                return call.new_string(string);
            }
            let parts =
                [("string", call.new_string(string)?), ("format", call.new_string(&format[..3])?)];
            tag("verbatim_string", table_of_fields(call.state, &parts))
        }
        (b'%' | b'~', true) => {
            let table = call.new_table()?;
            for _ in 0..number()? as usize {
                let key = read(call, rest)?;
                let value = if *kind == b'%' { read(call, rest)? } else { Value::Boolean(true) };
                call.set(table, key, value)?;
            }
            tag(if *kind == b'%' { "map" } else { "set" }, Value::Table(table))
        }
        (b'^', true) => {
            let table = call.new_table()?;
            for _ in 0..number()? as usize {
                *rest = rest.strip_prefix(b"*2\r\n").ok_or(UNREADABLE)?;
                call.set(table, read(call, rest)?, read(call, rest)?)?;
            }
            tag("map", Value::Table(table))
        }
        (b'&', true) => {
            let table = call.new_table()?;
            for index in 1..=number()? as usize {
                let pair = call.new_table()?;
                call.state.set_element(pair, 1, read(call, rest)?);
                call.state.set_element(pair, 2, read(call, rest)?);
                call.state.set_element(table, index, Value::Table(pair));
            }
            Ok(Value::Table(table))
        }
        (b'*' | b'%' | b'~' | b'&' | b'^', _) => {
            let table = call.new_table()?;
            for index in 1..=flat_length(*kind, number()?) {
                call.state.set_element(table, index, read(call, rest)?);
            }
            Ok(Value::Table(table))
        }
        _ => Err(UNREADABLE.into()),
    }
}

/// The fast path of [`read`] for common RESP2 replies. Returns `None` for errors and all other
/// replies.
pub fn push(stack: &mut Stack, budget: &Budget, rest: &mut &[u8]) -> Option<()> {
    let scalar = match take_line(rest)? {
        (b'$' | b'*', b"-1") => Scalar::Boolean(false),
        (b'$', length) => Scalar::String(take_body(rest, parse(length)?).ok()?),
        (b':', digits) => Scalar::Number(parse(digits)?),
        (b',', digits) => Scalar::String(digits),
        (b'+', status) => {
            calls::push_table(stack, budget, 0, 1)?;
            stack.push(Scalar::String(b"ok"))?;
            calls::push(stack, budget, Scalar::String(status))?;
            return stack.set_field();
        }
        (kind @ (b'*' | b'%' | b'~' | b'&' | b'^'), count) => {
            let length = flat_length(*kind, parse(count)?);
            calls::push_table(stack, budget, length, 0)?;
            return (1..=length).try_for_each(|index| {
                push(stack, budget, rest)?;
                stack.set_element(index)
            });
        }
        _ => return None,
    };
    calls::push(stack, budget, scalar)
}

/// Returns the number of elements that a collection has in RESP2.
fn flat_length(kind: u8, count: f64) -> usize {
    count as usize * if matches!(kind, b'%' | b'&') { 2 } else { 1 }
}

/// Returns the first byte of a line, and its text.
fn take_line<'a>(rest: &mut &'a [u8]) -> Option<(&'a u8, &'a [u8])> {
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    let [kind, text @ .., _, _] = rest.split_off(..=end)? else { return None };
    Some((kind, text))
}

fn parse(number: &[u8]) -> Option<f64> {
    str::from_utf8(number).ok()?.parse().ok()
}

fn take_body<'a>(rest: &mut &'a [u8], length: f64) -> NativeResult<&'a [u8]> {
    Ok(&rest.split_off(..length as usize + 2).ok_or(UNREADABLE)?[..length as usize])
}

/// Appends the result of a script.
pub fn write<'a>(
    state: State<'a>,
    value: Value<'a>,
    is_resp3: bool,
    budget: &Budget,
    out: &mut Vec<u8>,
) -> NativeResult {
    let mut writer = Writer { state, is_resp3, budget, begin: out.len(), out };
    if budget.rules() >= Rules::Level11 { writer.list(value, 0) } else { writer.value(value, 0) }
}

struct Writer<'w, 'a> {
    state: State<'a>,
    is_resp3: bool,
    budget: &'w Budget,
    out: &'w mut Vec<u8>,
    /// Where the reply begins in `out`.
    begin: usize,
}

impl<'a> Writer<'_, 'a> {
    /// Like [`value`](Writer::value), at a lower price for plain lists.
    fn list(&mut self, value: Value<'a>, depth: usize) -> NativeResult {
        let table = match value {
            Value::Table(table) if depth < MAX_LIST_DEPTH && table.has_no_string_keys() => table,
            other => return self.value(other, depth),
        };
        let count = table.elements().count();
        self.budget.spend(count)?;
        self.header(b'*', count)?;
        (1..=count as i64).try_for_each(|index| self.list(table.element(index), depth + 1))
    }

    fn value(&mut self, value: Value<'a>, depth: usize) -> NativeResult {
        match value {
            Value::String(string) => self.bulk(b'$', b"", string.bytes()),
            Value::Boolean(yes) if self.is_resp3 => self.line(b'#', if yes { b"t" } else { b"f" }),
            Value::Boolean(true) => self.line(b':', b"1"),
            Value::Table(_) if depth == MAX_DEPTH => {
                self.line(b'-', b"ERR reached lua stack limit")
            }
            Value::Table(table) if self.tagged_scalar(table)? => Ok(()),
            Value::Table(table) => self.collection(table, depth + 1),
            Value::Number(number) => {
                self.line(b':', numbers::truncate(number).to_string().as_bytes())
            }
            _ => self.line(b'$', b"-1"),
        }
    }

    fn field(&self, table: Table<'a>, name: &str) -> Value<'a> {
        table.get(self.state.string(name.as_bytes()))
    }

    fn line(&mut self, kind: u8, text: &[u8]) -> NativeResult {
        self.budget.spend(VALUE_PRICE + text.len())?;
        self.budget.check_buffer(self.out.len() - self.begin)?;
        self.reserve(text)?;
        put_line(kind, text, self.out);
        Ok(())
    }

    /// Checks that there is memory to append `more`. The existing reply counts twice, because the
    /// buffer may be copied when it grows.
    fn reserve(&self, more: &[u8]) -> NativeResult {
        Ok(self.budget.reserve(2 * (self.out.len() - self.begin) + more.len())?)
    }

    fn header(&mut self, kind: u8, count: usize) -> NativeResult {
        self.line(kind, count.to_string().as_bytes())
    }

    fn double(&mut self, number: f64) -> NativeResult {
        let text = if self.budget.rules() >= Rules::Level14 {
            self.budget.spend(float_format::price(number))?;
            float_format::print_double(number)
        } else {
            numbers::print(number, numbers::ROUND_TRIP_DIGITS, self.budget)?
        };
        self.line(b',', text.as_bytes())
    }

    fn bulk(&mut self, kind: u8, prefix: &[u8], body: &[u8]) -> NativeResult {
        self.budget.spend_bytes(body.len())?;
        self.header(kind, prefix.len() + body.len())?;
        self.reserve(body)?;
        self.out.reserve(prefix.len() + body.len() + 2);
        [prefix, body, b"\r\n"].into_iter().for_each(|part| self.out.extend(part));
        Ok(())
    }

    /// If the table represents an error, status, double, big number or verbatim string, appends
    /// that reply and returns true.
    fn tagged_scalar(&mut self, table: Table<'a>) -> NativeResult<bool> {
        self.budget.spend(7 * VALUE_PRICE)?;
        if let Value::String(text) = self.field(table, "err") {
            self.budget.spend(text.bytes().len())?;
            self.line(b'-', without_line_end(until_nul(text.bytes())))?;
        } else if let Value::String(text) = self.field(table, "ok") {
            self.line(b'+', until_nul(text.bytes()))?;
        } else if let Value::Number(number) = self.field(table, "double") {
            self.double(number)?;
        } else if let Value::String(digits) = self.field(table, "big_number") {
            self.line(b'(', digits.bytes())?;
        } else if let Value::Table(verbatim) = self.field(table, "verbatim_string")
            && let Value::String(format) = self.field(verbatim, "format")
            && let Value::String(string) = self.field(verbatim, "string")
        {
            let mut prefix = *b"   :";
            prefix[..3].iter_mut().zip(format.bytes()).for_each(|(to, from)| *to = *from);
            self.bulk(b'=', &prefix, string.bytes())?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn collection(&mut self, table: Table<'a>, depth: usize) -> NativeResult {
        for (tag, kind) in [("map", b'%'), ("set", b'~')] {
            let Value::Table(inner) = self.field(table, tag) else { continue };
            self.header(kind, count_keys(self.state, inner, self.budget)?.0)?;
            for field in fields(self.state, inner, self.budget) {
                let (key, value) = field?;
                self.value(key, depth)?;
                if kind == b'%' {
                    self.value(value, depth)?;
                }
            }
            return Ok(());
        }
        let count = table.elements().count();
        self.budget.spend(count * VALUE_PRICE)?;
        self.header(b'*', count)?;
        for index in 1..=count {
            self.value(table.element(index as i64), depth)?;
        }
        Ok(())
    }
}
