//! Replies, with the error messages of Redis. Each function appends one reply or one part of it.
//!
//! Replies are replicated state, so they do not depend on a client's protocol. They are RESP3,
//! except that nil has the two forms of RESP2, and for [`pairs`] and `keyed`. So a server can make
//! both protocols of them.

use crate::protocol::arguments::Arguments;
use crate::protocol::error::Error;

pub use crate::protocol::error::quotable;

/// `-ERR syntax error`.
pub const SYNTAX_ERROR: &str = "ERR syntax error";
/// The error for an argument or a value that is not an integer.
pub const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
/// The nil of RESP2.
pub const NULL: &[u8] = b"$-1\r\n";

/// Appends `+OK`.
pub fn ok(reply: &mut Vec<u8>) {
    reply.extend_from_slice(b"+OK\r\n");
}

/// Appends a simple string. Line breaks in it become spaces.
pub fn status(reply: &mut Vec<u8>, text: &str) {
    line(reply, b'+', text.as_bytes());
}

/// Appends an error. Line breaks in it become spaces, as it may quote a client's bytes.
pub fn error(reply: &mut Vec<u8>, text: &str) {
    line(reply, b'-', text.as_bytes());
}

/// Appends an error that need not be UTF-8.
pub fn error_bytes(reply: &mut Vec<u8>, text: &[u8]) {
    line(reply, b'-', text);
}

fn line(reply: &mut Vec<u8>, kind: u8, text: &[u8]) {
    reply.push(kind);
    reply.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    reply.extend_from_slice(b"\r\n");
}

/// Appends an integer.
pub fn integer(reply: &mut Vec<u8>, number: i64) {
    header(reply, b':', number);
}

/// Appends a count as an integer.
pub fn count(reply: &mut Vec<u8>, count: usize) {
    integer(reply, count as i64);
}

/// Appends 1 or 0.
pub fn boolean(reply: &mut Vec<u8>, yes: bool) {
    integer(reply, i64::from(yes));
}

/// Appends a bulk string.
#[inline]
pub fn bulk(reply: &mut Vec<u8>, bytes: &[u8]) {
    reply.reserve(bytes.len() + 16);
    header(reply, b'$', bytes.len() as i64);
    reply.extend_from_slice(bytes);
    reply.extend_from_slice(b"\r\n");
}

/// Appends a bulk string, or nil.
pub fn optional_bulk(reply: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => bulk(reply, bytes),
        None => null(reply),
    }
}

/// Appends nil.
pub fn null(reply: &mut Vec<u8>) {
    reply.extend_from_slice(NULL);
}

/// Appends nil where an array was expected.
pub fn null_array(reply: &mut Vec<u8>) {
    header(reply, b'*', -1);
}

/// Appends a floating-point number.
pub fn double(reply: &mut Vec<u8>, text: &str) {
    line(reply, b',', text.as_bytes());
}

/// Appends a floating-point number with just enough digits to identify it.
pub fn shortest_double(reply: &mut Vec<u8>, number: f64) {
    double(reply, &scripting::print_double(number));
}

/// Appends a floating-point number without a fraction.
pub(crate) fn whole_double(reply: &mut Vec<u8>, number: i64) {
    header(reply, b',', number);
}

/// Appends the header of an array of pairs, which are arrays of two in RESP3 and not nested in
/// RESP2. The caller appends two strings or numbers for each.
pub fn pairs(reply: &mut Vec<u8>, pairs: usize) {
    header(reply, b'&', pairs as i64);
}

/// Appends the header of an array of arrays of two, which is a map in RESP3.
pub(crate) fn keyed(reply: &mut Vec<u8>, pairs: usize) {
    header(reply, b'^', pairs as i64);
}

/// Appends the header of a message to a subscriber, which is an array in RESP2.
pub fn push(reply: &mut Vec<u8>, length: usize) {
    header(reply, b'>', length as i64);
}

/// Appends the header of an array; the caller appends its `length` elements.
pub fn array(reply: &mut Vec<u8>, length: usize) {
    header(reply, b'*', length as i64);
}

/// Appends a request for another server.
pub(crate) fn request(out: &mut Vec<u8>, words: &[&[u8]]) {
    array(out, words.len());
    words.iter().for_each(|word| bulk(out, word));
}

/// Appends the header of a map; the caller appends a key and a value for each of its `pairs`.
pub fn map(reply: &mut Vec<u8>, pairs: usize) {
    header(reply, b'%', pairs as i64);
}

/// Appends the header of a set; the caller appends its `length` elements.
pub fn set(reply: &mut Vec<u8>, length: usize) {
    header(reply, b'~', length as i64);
}

/// Appends an array of human-readable lines, as the `HELP` subcommands return.
pub fn lines(reply: &mut Vec<u8>, lines: &[&str]) {
    array(reply, lines.len());
    lines.iter().for_each(|line| status(reply, line));
}

#[inline]
fn header(reply: &mut Vec<u8>, kind: u8, number: i64) {
    match u8::try_from(number) {
        Ok(digit @ 0..10) => reply.extend_from_slice(&[kind, b'0' + digit, b'\r', b'\n']),
        Ok(both @ 10..100) => {
            reply.extend_from_slice(&[kind, b'0' + both / 10, b'0' + both % 10, b'\r', b'\n']);
        }
        _ => long_header(reply, kind, number),
    }
}

#[inline(never)]
fn long_header(reply: &mut Vec<u8>, kind: u8, number: i64) {
    let mut digits = [0; MAX_DECIMAL_LENGTH];
    reply.push(kind);
    reply.extend_from_slice(decimal(number, &mut digits));
    reply.extend_from_slice(b"\r\n");
}

/// Maximum length of an `i64` in decimal.
pub const MAX_DECIMAL_LENGTH: usize = 20;

/// Writes a number in decimal to the end of `buffer`, and returns that part.
pub fn decimal(number: i64, buffer: &mut [u8; MAX_DECIMAL_LENGTH]) -> &[u8] {
    let mut left = number.unsigned_abs();
    let mut at = MAX_DECIMAL_LENGTH;
    loop {
        at -= 1;
        buffer[at] = b'0' + (left % 10) as u8;
        left /= 10;
        if left == 0 {
            break;
        }
    }
    if number < 0 {
        at -= 1;
        buffer[at] = b'-';
    }
    &buffer[at..]
}

/// Parses a number exactly as [`decimal`] writes it: no plus sign, spaces or leading zeros.
pub fn parse_decimal(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        [] => return None,
        [b'0'] if !negative => return Some(0),
        [b'0', ..] => return None,
        _ if digits.len() >= MAX_DECIMAL_LENGTH => return None, // fewer digits fit into 64 bits
        _ => {}
    }
    let size = digits.iter().try_fold(0, |number: u64, digit| {
        digit.is_ascii_digit().then(|| number * 10 + u64::from(digit - b'0'))
    })?;
    if negative { 0i64.checked_sub_unsigned(size) } else { size.try_into().ok() }
}

/// Appends the error for a wrong number of arguments.
pub fn wrong_arity(reply: &mut Vec<u8>, name: &str) {
    error_bytes(reply, Error::wrong_arity(name).text());
}

/// Appends the error for an unknown command.
pub fn unknown_command(reply: &mut Vec<u8>, mut request: Arguments) {
    /// Maximum number of bytes that are quoted of the name, and of all arguments together.
    const QUOTED: usize = 128;
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(quotable(request.shift(), QUOTED));
    text.extend_from_slice(b"', with args beginning with: ");
    let begin = text.len();
    while text.len() - begin < QUOTED {
        let Some(argument) = request.next() else { break };
        let room = QUOTED - (text.len() - begin);
        text.push(b'\'');
        text.extend_from_slice(quotable(argument, room));
        text.extend_from_slice(b"' ");
    }
    error_bytes(reply, &text);
}

/// Appends the error for an unknown subcommand of `container`, which is in upper case.
pub fn unknown_subcommand(reply: &mut Vec<u8>, container: &str, name: &[u8]) {
    error_bytes(reply, Error::unknown_subcommand(container, name).text());
}
