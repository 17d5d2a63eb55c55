//! Versions of Redis's protocol, RESP, and violations of it.

use std::fmt;

use store::reply;

/// The Redis version that the server reports. Clients use it to decide which commands they may
/// send.
pub const REDIS_VERSION: &str = "7.4.7";

/// Version of RESP that a connection uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The version of a new connection.
    Resp2,
    /// The version after `HELLO 3`.
    Resp3,
}

impl Protocol {
    /// Appends the header of a map with this number of pairs.
    pub fn put_map(self, pairs: usize, out: &mut Vec<u8>) {
        match self {
            Protocol::Resp2 => reply::array(out, 2 * pairs),
            Protocol::Resp3 => out.extend_from_slice(format!("%{pairs}\r\n").as_bytes()),
        }
    }

    /// Appends nil.
    pub fn put_null(self, out: &mut Vec<u8>) {
        match self {
            Protocol::Resp2 => reply::null(out),
            Protocol::Resp3 => out.extend_from_slice(b"_\r\n"),
        }
    }

    /// Appends nil where an array was expected.
    pub fn put_null_array(self, out: &mut Vec<u8>) {
        match self {
            Protocol::Resp2 => out.extend_from_slice(b"*-1\r\n"),
            Protocol::Resp3 => out.extend_from_slice(b"_\r\n"),
        }
    }

    /// Appends a text for people, in RESP3 as a verbatim string.
    pub fn put_text(self, text: &str, out: &mut Vec<u8>) {
        match self {
            Protocol::Resp2 => reply::bulk(out, text.as_bytes()),
            Protocol::Resp3 => {
                let length = text.len() + 4;
                out.extend_from_slice(format!("={length}\r\ntxt:{text}\r\n").as_bytes());
            }
        }
    }
}

/// A protocol violation, after which the client's remaining input cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// `*N` with an invalid number.
    InvalidCount,
    /// `*` with a line that is too long.
    CountTooLong,
    /// `$len` with an invalid length, or one above the limit.
    InvalidLength,
    /// `$` with a line that is too long.
    LengthTooLong,
    /// An array contains something other than a bulk string, which begins with this byte.
    ExpectedDollar(u8),
    /// An inline request that is too long.
    LineTooLong,
    /// An inline request with a quote that is not closed, or that is closed within a word.
    UnbalancedQuotes,
    /// The arguments together exceed the limit.
    RequestTooLong,
    /// More arguments than a client may send before it has logged in.
    UnauthenticatedCount,
    /// A longer argument than a client may send before it has logged in.
    UnauthenticatedLength,
    /// The client speaks this protocol instead of Redis's.
    Foreign(&'static str),
}

impl ProtocolError {
    fn description(self) -> &'static str {
        match self {
            ProtocolError::InvalidCount => "invalid multibulk length",
            ProtocolError::CountTooLong => "too big mbulk count string",
            ProtocolError::InvalidLength => "invalid bulk length",
            ProtocolError::LengthTooLong => "too big bulk count string",
            ProtocolError::ExpectedDollar(_) => "expected '$', got '",
            ProtocolError::LineTooLong => "too big inline request",
            ProtocolError::UnbalancedQuotes => "unbalanced quotes in request",
            ProtocolError::RequestTooLong => "too big request",
            ProtocolError::UnauthenticatedCount => "unauthenticated multibulk length",
            ProtocolError::UnauthenticatedLength => "unauthenticated bulk length",
            ProtocolError::Foreign(_) => "not the protocol of Redis but ",
        }
    }

    /// Returns the text of the error reply, without its `-` and line end. May contain any byte.
    pub fn text(self) -> Vec<u8> {
        let mut text = format!("ERR Protocol error: {}", self.description()).into_bytes();
        match self {
            ProtocolError::ExpectedDollar(byte) => text.extend_from_slice(&[byte, b'\'']),
            ProtocolError::Foreign(protocol) => text.extend_from_slice(protocol.as_bytes()),
            _ => {}
        }
        text
    }
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.description())?;
        match self {
            ProtocolError::ExpectedDollar(byte) => write!(f, "{}'", byte.escape_ascii()),
            ProtocolError::Foreign(protocol) => f.write_str(protocol),
            _ => Ok(()),
        }
    }
}

impl std::error::Error for ProtocolError {}

/// Maximum size of the glob patterns for command or parameter names in one request, in bytes. Each
/// pattern is tried at every position of every name.
pub const MAX_PATTERN_BYTES: usize = 4096;
pub const PATTERNS_TOO_LONG: &str = "ERR the patterns exceed 4096 bytes";
