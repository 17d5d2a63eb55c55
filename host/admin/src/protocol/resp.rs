//! Values of the Redis protocol, version 2. Must never allocate memory for a length that the other
//! end only claims.

use std::fmt;
use std::io::{self, BufRead, Read};

use config::Unavailable;

/// The error of a server that accepts no more connections.
pub(crate) const FULL: &str = "ERR max number of clients reached";
/// Part of the error by which a node says that it is no member.
const OUTSIDER: &str = "this node is no member of the cluster";
/// Maximum size of a string in a reply, in bytes, checked before memory is allocated.
const MAX_BULK: usize = 512 << 20;
/// Maximum size of a line of the protocol (a status, an error, a number), in bytes.
const MAX_LINE: u64 = 64 << 10;
/// Maximum nesting of arrays in a reply.
const MAX_DEPTH: usize = 8;

/// A reply of the Redis protocol, version 2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A status such as `OK`.
    Status(String),
    /// An error, including its code such as `ERR`.
    Error(String),
    /// A number.
    Integer(i64),
    /// A string of bytes.
    Bulk(Vec<u8>),
    /// No value.
    Nil,
    /// Several replies.
    Array(Vec<Reply>),
}

impl Reply {
    /// Returns whether the reply says that this node cannot serve the command, but others may,
    /// since it is no member of the cluster. The command was not applied and never will be.
    pub fn is_of_outsider(&self) -> bool {
        self.is_unavailable() && matches!(self, Reply::Error(text) if text.contains(OUTSIDER))
    }

    /// Returns whether the reply says that the cluster cannot serve the command at the moment, with
    /// either of the error codes for `client.unavailable`. The command was not applied and never
    /// will be.
    pub fn is_unavailable(&self) -> bool {
        let Reply::Error(text) = self else { return false };
        Unavailable::NAMES.iter().any(|(_, named)| text.split(' ').next() == Some(named.word()))
    }

    /// Returns whether the server accepts no more clients. Redis has no error code for that.
    pub fn is_full(&self) -> bool {
        matches!(self, Reply::Error(text) if text == FULL)
    }

    /// Appends the reply as it is sent. Line breaks in a status or an error become spaces.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Reply::Status(text) => put_line('+', text.replace(['\r', '\n'], " "), out),
            Reply::Error(text) => put_line('-', text.replace(['\r', '\n'], " "), out),
            Reply::Integer(number) => put_line(':', number, out),
            Reply::Bulk(bytes) => put_bulk(bytes, out),
            Reply::Nil => put_line('$', -1, out),
            Reply::Array(replies) => {
                put_line('*', replies.len(), out);
                replies.iter().for_each(|reply| reply.encode(out));
            }
        }
    }

    pub(crate) fn text(text: impl fmt::Display) -> Reply {
        Reply::Bulk(text.to_string().into_bytes())
    }

    pub(crate) fn unsigned(number: u64) -> Reply {
        Reply::Integer(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

/// Reason why a command has no reply.
#[derive(Debug)]
pub enum CallError {
    /// The command has no effect: nothing of it was sent, or it was queued for an `EXEC` that can
    /// no longer follow.
    NotSent(io::Error),
    /// The command was sent, at least in part, but the connection broke or no reply came in time:
    /// it may or may not have an effect. The connection cannot be used any more.
    Unknown(io::Error),
}

/// Reads one value.
pub fn read(stream: &mut impl BufRead) -> io::Result<Reply> {
    nested(stream, MAX_DEPTH)
}

fn nested(stream: &mut impl BufRead, depth: usize) -> io::Result<Reply> {
    let line = line(stream)?;
    let (kind, rest) = line.split_at_checked(1).ok_or_else(|| invalid("an empty line"))?;
    match kind {
        "+" => Ok(Reply::Status(rest.to_owned())),
        "-" => Ok(Reply::Error(rest.to_owned())),
        ":" => Ok(Reply::Integer(number(rest)?)),
        "$" => bulk(stream, number(rest)?),
        "*" => array(stream, number(rest)?, depth),
        _ => Err(invalid("a reply of an unknown type")),
    }
}

fn bulk(stream: &mut impl BufRead, length: i64) -> io::Result<Reply> {
    if length == -1 {
        return Ok(Reply::Nil);
    }
    let length = usize::try_from(length).map_err(|_| invalid("a negative length"))?;
    if length > MAX_BULK {
        return Err(invalid("a string above 512 MiB"));
    }
    let mut bytes = Vec::new();
    stream.by_ref().take(length as u64).read_to_end(&mut bytes)?;
    let mut end = [0; 2];
    stream.read_exact(&mut end)?;
    if bytes.len() != length || &end != b"\r\n" {
        return Err(invalid("a string without a line end"));
    }
    Ok(Reply::Bulk(bytes))
}

fn array(stream: &mut impl BufRead, length: i64, depth: usize) -> io::Result<Reply> {
    if length == -1 {
        return Ok(Reply::Nil);
    }
    if length < 0 || depth == 0 {
        return Err(invalid("an array of negative length, or nested too deeply"));
    }
    let mut replies = Vec::new();
    for _ in 0..length {
        replies.push(nested(stream, depth - 1)?);
    }
    Ok(Reply::Array(replies))
}

/// Reads a line, without its end.
pub fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut line = Vec::new();
    stream.by_ref().take(MAX_LINE).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(closed());
    }
    let line = line.strip_suffix(b"\r\n").ok_or_else(|| invalid("an incomplete line"))?;
    Ok(String::from_utf8_lossy(line).into_owned())
}

/// Encodes a command.
pub fn request<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_line('*', words.len(), &mut bytes);
    words.iter().for_each(|word| put_bulk(word.as_ref(), &mut bytes));
    bytes
}

fn put_line(kind: char, text: impl fmt::Display, out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{kind}{text}\r\n").as_bytes());
}

fn put_bulk(bytes: &[u8], out: &mut Vec<u8>) {
    put_line('$', bytes.len(), out);
    out.reserve(bytes.len() + 2);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn number(text: &str) -> io::Result<i64> {
    text.parse().map_err(|_| invalid("an invalid number"))
}

/// Returns the error for a violation of the protocol.
pub fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the server sent {what}"))
}

/// Returns the error for a connection that has ended.
pub fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection")
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::NotSent(error) => write!(f, "{}; not sent", reason(error)),
            CallError::Unknown(error) => {
                write!(f, "{}; it may or may not have been applied", reason(error))
            }
        }
    }
}

impl std::error::Error for CallError {}

/// Describes an error of a socket. The system's text for a timeout would be "Resource temporarily
/// unavailable".
pub fn reason(error: &io::Error) -> String {
    match error.kind() {
        // It says what has not answered.
        io::ErrorKind::TimedOut if error.get_ref().is_some() => error.to_string(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => "no answer in time".into(),
        io::ErrorKind::ConnectionRefused => "connection refused".into(),
        _ => error.to_string(),
    }
}
