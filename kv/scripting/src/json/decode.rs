//! `cjson.decode`.

use std::borrow::Cow;

use lua::{Value, canonicalize_nan};

use super::{ESCAPE_LETTERS, ESCAPED_BYTES, Switch, expect_one_argument};
use crate::budget::VALUE_PRICE;
use crate::native::{Call, MAX_DEPTH, NativeError, NativeResult};
use crate::numbers::price_of_parsing;

pub fn decode(call: &mut Call) -> NativeResult {
    expect_one_argument(call)?;
    let text = call.bytes(0)?;
    call.budget.spend(text.len() / 2)?;
    if matches!(text[..], [0, _, ..] | [_, 0, ..]) {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    let mut parser = Parser { call, text, at: 0, start: 0 };
    let first = parser.token()?;
    let value = parser.value(first, 1)?;
    match parser.token()? {
        Token::End => call.push(value),
        other => Err(parser.unexpected_token("the end", &other)),
    }
}

enum Token<'a> {
    Punctuation(u8),
    Scalar(Value<'a>),
    End,
    Invalid(&'static str),
}

struct Parser<'c, 'a> {
    call: &'c Call<'c, 'a>,
    text: &'a [u8],
    at: usize,
    /// The offset of the last token, or of the error within it.
    start: usize,
}

impl<'a> Parser<'_, 'a> {
    fn unexpected_token(&self, wanted: &str, found: &Token) -> NativeError {
        let found = match found {
            Token::Punctuation(b'{') => "T_OBJ_BEGIN",
            Token::Punctuation(b'}') => "T_OBJ_END",
            Token::Punctuation(b'[') => "T_ARR_BEGIN",
            Token::Punctuation(b']') => "T_ARR_END",
            Token::Punctuation(b':') => "T_COLON",
            Token::Punctuation(_) => "T_COMMA",
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(reason) => reason,
        };
        format!("Expected {wanted} but found {found} at character {}", self.start + 1).into()
    }

    fn value(&mut self, first: Token<'a>, depth: usize) -> NativeResult<Value<'a>> {
        let (end, separator) = match first {
            Token::Scalar(value) => return Ok(value),
            Token::Punctuation(b'[') => (b']', "comma or array end"),
            Token::Punctuation(b'{') => (b'}', "comma or object end"),
            other => return Err(self.unexpected_token("value", &other)),
        };
        if depth > self.call.settings.json.decode_depth.min(MAX_DEPTH) {
            let text =
                format!("Found too many nested data structures ({depth}) at character {}", self.at);
            return Err(text.into());
        }
        let table = self.call.new_table()?;
        for index in 1.. {
            let token = match self.token()? {
                Token::Punctuation(mark) if mark == end => break,
                token if index == 1 => token,
                Token::Punctuation(b',') => self.token()?,
                other => return Err(self.unexpected_token(separator, &other)),
            };
            if end == b']' {
                self.call.state.set_element(table, index, self.value(token, depth + 1)?);
            } else {
                let (key, token) = (self.key(token)?, self.token()?);
                self.call.set(table, key, self.value(token, depth + 1)?)?;
            }
        }
        Ok(Value::Table(table))
    }

    fn key(&mut self, token: Token<'a>) -> NativeResult<Value<'a>> {
        let Token::Scalar(key @ Value::String(_)) = token else {
            return Err(self.unexpected_token("object key string", &token));
        };
        match self.token()? {
            Token::Punctuation(b':') => Ok(key),
            other => Err(self.unexpected_token("colon", &other)),
        }
    }

    /// Returns the next byte, or 0 at the end.
    fn peek(&self) -> u8 {
        self.text.get(self.at).copied().unwrap_or(0)
    }

    fn skip(&mut self, word: &[u8]) -> bool {
        let is_next = self.text[self.at..].starts_with(word);
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Skips bytes while `wanted` returns true, and returns how many were skipped.
    fn skip_all(&mut self, wanted: impl Fn(&u8) -> bool) -> usize {
        let count = self.text[self.at..].iter().take_while(|byte| wanted(byte)).count();
        self.at += count;
        count
    }

    fn token(&mut self) -> NativeResult<Token<'a>> {
        self.call.budget.spend(VALUE_PRICE / 2)?;
        self.skip_all(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.start = self.at;
        Ok(match self.peek() {
            0 => Token::End,
            mark @ (b'{' | b'}' | b'[' | b']' | b':' | b',') => {
                self.at += 1;
                Token::Punctuation(mark)
            }
            _ if self.skip(b"\"") => match self.string() {
                Ok(string) => Token::Scalar(self.call.new_string(&string)?),
                Err(reason) => Token::Invalid(reason),
            },
            _ if self.skip(b"true") => Token::Scalar(Value::Boolean(true)),
            _ if self.skip(b"false") => Token::Scalar(Value::Boolean(false)),
            _ if self.skip(b"null") => Token::Scalar(Value::Null),
            first => match self.number().filter(|_| first != b'.') {
                Some(number) => Token::Scalar(Value::Number(number)),
                None if matches!(first, b'+' | b'-' | b'0'..=b'9') => {
                    Token::Invalid("invalid number")
                }
                None => Token::Invalid("invalid token"),
            },
        })
    }

    fn number(&mut self) -> Option<f64> {
        self.at += usize::from(matches!(self.peek(), b'+' | b'-'));
        let (sign, rest) = self.text[self.start..].split_at(self.at - self.start);
        let begins = |word: &&str| {
            rest.get(..word.len()).is_some_and(|own| own.eq_ignore_ascii_case(word.as_bytes()))
        };
        let word = ["infinity", "inf", "nan", "0x"].into_iter().find(begins);
        let is_proper = sign != b"+" && word.is_none() && !matches!(rest, [b'0', b'0'..=b'9', ..]);
        if !is_proper && self.call.settings.json.decodes_invalid == Switch::Off {
            return None;
        }
        self.at += word.map_or(0, str::len);
        if word == Some("0x") {
            let count = self.skip_all(u8::is_ascii_hexdigit);
            let number =
                u64::from_str_radix(str::from_utf8(&rest[2..2 + count]).ok()?, 16).ok()? as f64;
            return Some(if sign == b"-" { -number } else { number });
        }
        if word.is_none() {
            self.skip_all(u8::is_ascii_digit);
            self.skip(b".");
            self.skip_all(u8::is_ascii_digit);
            if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] =
                self.text[self.at..]
            {
                self.at += 2;
                self.skip_all(u8::is_ascii_digit);
            }
        }
        let text = &self.text[self.start..self.at];
        if self.call.budget.is_strict() {
            self.call.budget.spend(price_of_parsing(text)).ok()?;
        }
        str::from_utf8(text).ok()?.parse().ok().map(canonicalize_nan)
    }

    /// Consumes string bytes up to the next quote, backslash or NUL.
    fn take_unescaped(&mut self) -> &'a [u8] {
        let rest = &self.text[self.at..];
        let length = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    fn string(&mut self) -> Result<Cow<'a, [u8]>, &'static str> {
        let (start, mut string) = (self.start, Cow::Borrowed(self.take_unescaped()));
        while !self.skip(b"\"") {
            let string = string.to_mut();
            self.start = self.at;
            match self.text[self.at..] {
                [b'\\', b'u', ..] => {
                    let decoded =
                        char::decode_utf16(std::iter::from_fn(|| self.code_unit())).next();
                    let character =
                        decoded.and_then(Result::ok).ok_or("invalid unicode escape code")?;
                    string.extend(character.encode_utf8(&mut [0; 4]).bytes());
                }
                [b'\\', ref rest @ ..] => {
                    let known =
                        ESCAPE_LETTERS.iter().position(|letter| rest.first() == Some(letter));
                    string.push(ESCAPED_BYTES[known.ok_or("invalid escape code")?]);
                    self.at += 2;
                }
                _ => return Err("unexpected end of string"),
            }
            string.extend_from_slice(self.take_unescaped());
        }
        self.start = start;
        Ok(string)
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.text[self.at..].strip_prefix(b"\\u")?.get(..4)?;
        self.at += 6;
        digits
            .iter()
            .try_fold(0, |unit, digit| Some(unit * 16 + char::from(*digit).to_digit(16)? as u16))
    }
}
