//! Replies, and how they are read from RESP2. The bytes come from outside: none of them may cause a
//! panic.

use std::fmt;

use super::Bytes;

/// The reply to a command.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Reply {
    /// `OK`
    Ok,
    /// No value.
    Nil,
    /// A number.
    Integer(i64),
    /// A value.
    Value(Bytes),
    /// Values in the order of the requested keys, as `MGET` returns them.
    Values(Vec<Option<Bytes>>),
    /// The command was refused and changed nothing, such as `INCR` of something that is not a
    /// number.
    Error,
}

impl Reply {
    /// Reads the first reply from RESP2 bytes. Returns it with the bytes after it, or `None` if it
    /// is incomplete or no reply to any of the commands here.
    pub fn parse(resp2: &[u8]) -> Option<(Reply, &[u8])> {
        let (line, rest) = line(resp2)?;
        let (kind, text) = line.split_first()?;
        match kind {
            b'+' if text == b"OK" => Some((Reply::Ok, rest)),
            b'-' => Some((Reply::Error, rest)),
            b':' => Some((Reply::Integer(number(text)?), rest)),
            b'$' => {
                let (value, rest) = bulk(resp2)?;
                Some((value.map_or(Reply::Nil, Reply::Value), rest))
            }
            b'*' if text == b"-1" => Some((Reply::Nil, rest)),
            b'*' => {
                let mut values = Vec::new();
                let mut rest = rest;
                // The announced length may be wrong, so no memory is reserved for it.
                for _ in 0..usize::try_from(number(text)?).ok()? {
                    let (value, after) = bulk(rest)?;
                    values.push(value);
                    rest = after;
                }
                Some((Reply::Values(values), rest))
            }
            _ => None,
        }
    }
}

/// The bytes before the first CRLF, and those after it.
fn line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    Some((&bytes[..end], &bytes[end + 2..]))
}

fn number(text: &[u8]) -> Option<i64> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// A bulk string, which may be null.
fn bulk(bytes: &[u8]) -> Option<(Option<Bytes>, &[u8])> {
    let (header, rest) = line(bytes)?;
    let length = number(header.strip_prefix(b"$")?)?;
    if length == -1 {
        return Some((None, rest));
    }
    let length = usize::try_from(length).ok()?;
    let value = rest.get(..length)?;
    let after = rest.get(length..)?.strip_prefix(b"\r\n")?;
    Some((Some(value.to_vec()), after))
}

/// As `redis-cli` would show it, in one line.
impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Ok => f.write_str("OK"),
            Reply::Nil => f.write_str("nil"),
            Reply::Integer(number) => write!(f, "{number}"),
            Reply::Value(value) => write!(f, "\"{}\"", value.escape_ascii()),
            Reply::Values(values) => {
                let shown = values.iter().map(|value| match value {
                    Some(value) => format!("\"{}\"", value.escape_ascii()),
                    None => String::from("nil"),
                });
                write!(f, "[{}]", shown.collect::<Vec<_>>().join(" "))
            }
            Reply::Error => f.write_str("an error"),
        }
    }
}
