//! Parses Redis requests, inline or arrays of bulk strings, from bytes that arrive in chunks of any
//! size. Must never start a request over when more bytes arrive, never accept nested arrays, and
//! never hold more than the limit of a request, whatever length a client claims.
//!
//! Arguments are encoded at once as in the log ([`store::arguments`]), so no later step has to
//! encode them again.

mod inline;
mod other_protocols;
#[cfg(test)]
mod tests;

use store::arguments::{Arguments, number_size, put_number};
use store::reply::parse_decimal;

pub use crate::protocol::ProtocolError;

/// Maximum size in bytes of an inline request, and of a line with a count or a length, as in Redis.
pub const MAX_LINE: usize = 64 << 10;

/// Maximum number of arguments of a request, as in Redis.
pub const MAX_ARGUMENTS: i64 = 1 << 22;

/// Maximum size of an argument in Redis, in bytes. A longer one counts as malformed.
const REDIS_MAX_ARGUMENT_BYTES: usize = 512 << 20;

/// Maximum number of arguments before a client has logged in, as in Redis.
const UNAUTHENTICATED_ARGUMENTS: i64 = 10;
/// Maximum size of an argument before a client has logged in, in bytes. It exceeds every length
/// that [`parse_short_number_line`] accepts, so the fast path need not check it.
const UNAUTHENTICATED_LENGTH: usize = 16 << 10;

/// Number of arguments that may follow a long value, as in `SET key value NX GET EX 60`.
const MAX_TRAILING_ARGUMENTS: usize = 4;
/// Memory reserved for each of those trailing arguments, in bytes.
const TRAILING_ARGUMENT_BYTES: usize = 8;

/// Maximum number of digits in a valid count or length.
const MAX_DIGITS: usize = 20;

/// Parser of one connection's requests. Resumes an incomplete request when the next chunk arrives.
#[derive(Debug)]
pub struct Parser {
    state: ParserState,
    /// Maximum size of a request in bytes, as encoded in the log.
    max_request: usize,
    is_unauthenticated: bool,
    /// Number of arguments of the current request that are not complete yet.
    remaining_arguments: usize,
    /// Size of the current request so far, including the announced length of the argument being
    /// read.
    size: usize,
    /// Beginning of an inline request.
    line: Vec<u8>,
    /// Beginning of a count or a length.
    number: Number,
    /// Beginning of a request of another protocol.
    foreign: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ParserState {
    /// The first byte of a request.
    Request,
    /// The rest of an inline request.
    Line,
    /// The rest of `*N`.
    Count,
    /// The byte after `*N\r`.
    CountEnd,
    /// The `$` of an argument.
    Dollar,
    /// The rest of `$len`.
    Length,
    /// The byte after `$len\r`.
    LengthEnd,
    /// This number of bytes of an argument.
    Body(usize),
    /// This number of bytes of the line end after an argument.
    BodyEnd(usize),
}

/// Result of parsing a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The output ends with a complete request. The rest of the input was not read.
    Request,
    /// All input was read, and the request is incomplete.
    Partial,
}

/// Digits of a count or a length. Beyond `MAX_DIGITS` they are counted, but not kept.
#[derive(Debug, Default)]
struct Number {
    digits: [u8; MAX_DIGITS],
    length: usize,
}

impl Number {
    fn push(&mut self, bytes: &[u8]) {
        for (digit, &byte) in self.digits.iter_mut().skip(self.length).zip(bytes) {
            *digit = byte;
        }
        self.length += bytes.len();
    }

    fn take(&mut self) -> Option<i64> {
        let number = self.digits.get(..self.length).and_then(parse_decimal);
        self.length = 0;
        number
    }
}

impl Parser {
    /// Creates a parser for requests of up to `max_request` bytes.
    pub fn new(max_request: usize) -> Parser {
        Parser {
            state: ParserState::Request,
            max_request,
            is_unauthenticated: false,
            remaining_arguments: 0,
            size: 0,
            line: Vec::new(),
            number: Number::default(),
            foreign: Vec::new(),
        }
    }

    /// Sets whether the lower limits apply for a client that still has to log in.
    pub(crate) fn set_unauthenticated(&mut self, is_unauthenticated: bool) {
        self.is_unauthenticated = is_unauthenticated;
    }

    /// Returns the size of an incomplete line.
    pub(crate) fn buffered(&self) -> usize {
        self.line.len()
    }

    /// Returns whether the present request is well-formed so far, but exceeds the limit.
    pub(crate) fn is_oversized(&self) -> bool {
        self.size > self.max_request
    }

    /// Returns whether the parser is between two requests.
    pub fn is_between_requests(&self) -> bool {
        self.state == ParserState::Request
    }

    /// Returns the beginning of the request that caused [`ProtocolError::Foreign`].
    pub fn foreign_prefix(&self) -> &[u8] {
        &self.foreign
    }

    /// Reads `input` up to the end of a request or of the input, removes what was read from its
    /// front, and appends the encoded arguments to `output`. Must not be called again after an
    /// error.
    pub fn read(
        &mut self,
        input: &mut &[u8],
        output: &mut Vec<u8>,
    ) -> Result<Progress, ProtocolError> {
        while let Some(&first) = input.first() {
            let before = input.len();
            self.try_read_count(input, output);
            while let Some(ended) = self.try_read_argument(input, output) {
                if ended {
                    return self.end(output);
                }
            }
            if input.len() < before {
                continue;
            }
            let ended = match self.state {
                ParserState::Request => {
                    self.begin(first, input)?;
                    false
                }
                ParserState::Line => self.on_line(input, output)?,
                ParserState::Count => {
                    self.on_number(input, ParserState::CountEnd, ProtocolError::CountTooLong)?
                }
                ParserState::CountEnd => self.on_count(input, output)?,
                ParserState::Dollar => self.on_dollar(first, input)?,
                ParserState::Length => {
                    self.on_number(input, ParserState::LengthEnd, ProtocolError::LengthTooLong)?
                }
                ParserState::LengthEnd => self.on_length(input, output)?,
                ParserState::Body(left) => self.on_body(left, input, output),
                ParserState::BodyEnd(left) => self.on_body_end(left, input),
            };
            if ended {
                return self.end(output);
            }
        }
        Ok(Progress::Partial)
    }

    /// Ends a request, whose encoding is at the end of `output`.
    fn end(&mut self, output: &[u8]) -> Result<Progress, ProtocolError> {
        self.state = ParserState::Request;
        let name = Arguments::decode_unchecked(&output[output.len() - self.size..]).shift();
        if other_protocols::is_http_keyword(name) {
            return Err(self.refuse("HTTP", name));
        }
        Ok(Progress::Request)
    }

    /// Saves the start of a request in another protocol for the log, and returns its error.
    fn refuse(&mut self, protocol: &'static str, request: &[u8]) -> ProtocolError {
        self.foreign = request[..request.len().min(other_protocols::MAX_LOGGED_BYTES)].to_vec();
        ProtocolError::Foreign(protocol)
    }

    /// Fast path: reads a request's argument count in one step, if it comes next, is short, and is
    /// complete in `input`.
    fn try_read_count(&mut self, input: &mut &[u8], output: &mut Vec<u8>) {
        if self.state == ParserState::Request
            && !self.is_unauthenticated
            && let Some((count, rest)) = parse_short_number_line(input, b'*')
        {
            (self.state, self.remaining_arguments, self.size) =
                (ParserState::Dollar, count, number_size(count));
            put_number(output, count);
            *input = rest;
        }
    }

    /// Fast path: reads an argument in one step, if it comes next and `input` contains all of it.
    /// Returns whether it was the last argument. Returns `None` in all other cases, including
    /// errors, which the state machine in `read` handles.
    fn try_read_argument(&mut self, input: &mut &[u8], output: &mut Vec<u8>) -> Option<bool> {
        if self.state != ParserState::Dollar {
            return None;
        }
        let (length, rest) = parse_short_number_line(input, b'$')?;
        let (argument, rest) = rest.split_at_checked(length)?;
        let rest = rest.get(2..)?; // like Redis, ignores the content of the line end
        let size = self.size + number_size(length) + length;
        if size > self.max_request {
            return None;
        }
        self.size = size;
        put_number(output, length);
        output.extend_from_slice(argument);
        *input = rest;
        self.remaining_arguments -= 1;
        Some(self.remaining_arguments == 0)
    }

    /// Starts a request, whose first byte tells an array from an inline request.
    fn begin(&mut self, first: u8, input: &mut &[u8]) -> Result<(), ProtocolError> {
        self.size = 0;
        if let Some(protocol) = other_protocols::detect_by_first_byte(first) {
            return Err(self.refuse(protocol, input));
        }
        if first == b'*' {
            skip(input, 1);
            self.state = ParserState::Count;
        } else {
            self.state = ParserState::Line;
        }
        Ok(())
    }

    /// Reads an inline request, which ends with its line. Returns whether that completes a request.
    /// Empty lines are ignored.
    fn on_line(&mut self, input: &mut &[u8], output: &mut Vec<u8>) -> Result<bool, ProtocolError> {
        let window = &input[..input.len().min(MAX_LINE + 1 - self.line.len())];
        let Some(end) = window.iter().position(|&byte| byte == b'\n') else {
            self.line.extend_from_slice(window);
            skip(input, window.len());
            return if self.line.len() > MAX_LINE {
                Err(ProtocolError::LineTooLong)
            } else {
                Ok(false)
            };
        };
        let part = &input[..end];
        skip(input, end + 1);
        self.state = ParserState::Request;
        if self.line.is_empty() {
            return self.parse_inline(part, output);
        }
        self.line.extend_from_slice(part);
        let line = std::mem::take(&mut self.line);
        self.parse_inline(&line, output)
    }

    fn parse_inline(&mut self, line: &[u8], output: &mut Vec<u8>) -> Result<bool, ProtocolError> {
        if let Some(protocol) = other_protocols::detect_by_line(line) {
            return Err(self.refuse(protocol, line));
        }
        let begin = output.len();
        let is_request = inline::read(line, self.max_request, output)?;
        self.size = output.len() - begin;
        Ok(is_request)
    }

    /// Collects the digits of a count or a length, up to the `\r` after them.
    fn on_number(
        &mut self,
        input: &mut &[u8],
        then: ParserState,
        too_long: ProtocolError,
    ) -> Result<bool, ProtocolError> {
        let window = &input[..input.len().min(MAX_LINE + 1 - self.number.length)];
        let end = window.iter().position(|&byte| byte == b'\r');
        let digits = &window[..end.unwrap_or(window.len())];
        self.number.push(digits);
        skip(input, digits.len());
        if end.is_some() {
            skip(input, 1);
            self.state = then;
        } else if self.number.length > MAX_LINE {
            return Err(too_long);
        }
        Ok(false)
    }

    fn on_count(&mut self, input: &mut &[u8], output: &mut Vec<u8>) -> Result<bool, ProtocolError> {
        skip(input, 1);
        let count = self.number.take().ok_or(ProtocolError::InvalidCount)?;
        if count > MAX_ARGUMENTS {
            return Err(ProtocolError::InvalidCount);
        }
        if self.is_unauthenticated && count > UNAUTHENTICATED_ARGUMENTS {
            return Err(ProtocolError::UnauthenticatedCount);
        }
        // As in Redis, an array without arguments, or with a negative count, is ignored.
        self.state = if count > 0 { ParserState::Dollar } else { ParserState::Request };
        self.remaining_arguments = usize::try_from(count).unwrap_or(0);
        if self.remaining_arguments > 0 {
            self.size = number_size(self.remaining_arguments);
            put_number(output, self.remaining_arguments);
        }
        Ok(false)
    }

    fn on_dollar(&mut self, first: u8, input: &mut &[u8]) -> Result<bool, ProtocolError> {
        if first != b'$' {
            return Err(ProtocolError::ExpectedDollar(first));
        }
        skip(input, 1);
        self.state = ParserState::Length;
        Ok(false)
    }

    fn on_length(
        &mut self,
        input: &mut &[u8],
        output: &mut Vec<u8>,
    ) -> Result<bool, ProtocolError> {
        skip(input, 1);
        let length = self.number.take().and_then(|length| usize::try_from(length).ok());
        if self.is_unauthenticated && length > Some(UNAUTHENTICATED_LENGTH) {
            return Err(ProtocolError::UnauthenticatedLength);
        }
        let length = length
            .filter(|&length| length <= self.max_request.max(REDIS_MAX_ARGUMENT_BYTES))
            .ok_or(ProtocolError::InvalidLength)?;
        self.size += number_size(length) + length;
        if length > self.max_request {
            return Err(ProtocolError::InvalidLength);
        } else if self.is_oversized() {
            return Err(ProtocolError::RequestTooLong);
        }
        put_number(output, length);
        self.state = if length > 0 { ParserState::Body(length) } else { ParserState::BodyEnd(2) };
        Ok(false)
    }

    fn on_body(&mut self, left: usize, input: &mut &[u8], output: &mut Vec<u8>) -> bool {
        let part = &input[..input.len().min(left)];
        // The buffer doubles as bytes arrive. The last growth reserves only what is needed, so that
        // the log can keep the buffer without wasting memory.
        let is_last_step = left <= output.len() + 2 * part.len();
        let is_only_value =
            self.remaining_arguments <= 1 + MAX_TRAILING_ARGUMENTS && output.len() < self.size;
        if output.capacity() - output.len() < part.len() && is_last_step && is_only_value {
            output.reserve_exact(left + MAX_TRAILING_ARGUMENTS * TRAILING_ARGUMENT_BYTES);
        }
        output.extend_from_slice(part);
        skip(input, part.len());
        self.state = match left - part.len() {
            0 => ParserState::BodyEnd(2),
            left => ParserState::Body(left),
        };
        false
    }

    /// Skips the line end after an argument. Like Redis, ignores its content.
    fn on_body_end(&mut self, left: usize, input: &mut &[u8]) -> bool {
        let skipped = input.len().min(left);
        skip(input, skipped);
        if skipped < left {
            self.state = ParserState::BodyEnd(left - skipped);
            return false;
        }
        self.remaining_arguments -= 1;
        self.state = ParserState::Dollar;
        self.remaining_arguments == 0
    }
}

/// Returns the number on a line that begins with `sign`, and the bytes after the line. Returns
/// `None` if the line is incomplete, or is not a number from 1 to 9,999 in its usual form.
fn parse_short_number_line(input: &[u8], sign: u8) -> Option<(usize, &[u8])> {
    let digits = input.strip_prefix(&[sign])?;
    let mut number = 0;
    for (place, byte) in digits.iter().take(5).enumerate() {
        match byte {
            b'1'..=b'9' => number = number * 10 + usize::from(byte - b'0'),
            b'0' if number > 0 => number *= 10,
            b'\r' if place > 0 => return Some((number, digits.get(place + 2..)?)),
            _ => return None,
        }
    }
    None
}

fn skip(input: &mut &[u8], bytes: usize) {
    *input = &input[bytes..];
}
