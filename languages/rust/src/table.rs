//! The lines of `languages/machine.txt`, which says what the machine replies to each command.

use bytes::Bytes;

use crate::proto::command::Operation;
use crate::proto::{Append, Command, CompareAndSet, Delete, Error, Increment, Reply, Set, reply};

/// A line of the table.
#[derive(Clone, Copy, Debug)]
pub struct Line {
    /// How often the request is sent. `#` in it is the number of the time.
    pub times: usize,
    /// The request in words.
    pub words: &'static str,
    /// What the machine replies, in words.
    pub expected: &'static str,
}

/// What a line asks for.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// The digest of the machine.
    Digest,
    /// The value of a key.
    Get(Bytes),
    /// The reply to a command.
    Execute(Command),
}

/// Returns all lines.
pub fn lines() -> impl Iterator<Item = Line> {
    let table = include_str!("../machine.txt");
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| {
        let (request, expected) = line.split_once(" => ").expect("a line has a reply");
        let repeated = request.split_once(" times ");
        let (times, words) = repeated.map_or((1, request), |(times, rest)| (digits(times), rest));
        Line { times: times as usize, words, expected }
    })
}

/// Returns what these words ask for.
///
/// # Panics
/// If the table never says that.
pub fn request(words: &str) -> Request {
    let words: Vec<&str> = words.split(' ').collect();
    let (client, number, words) = match words[0].split_once(':') {
        Some((client, number)) => (digits(client), digits(number), &words[1..]),
        None => (0, 0, &words[..]),
    };
    let key = words.get(1).map(|key| word(key)).unwrap_or_default();
    let operation = match words[0] {
        "digest" => return Request::Digest,
        "get" => return Request::Get(key),
        "set" => Operation::Set(Set { key, value: word(words[2]) }),
        "delete" => Operation::Delete(Delete { key }),
        "increment" => {
            Operation::Increment(Increment { key, by: words[2].parse().expect("a number") })
        }
        "append" => Operation::Append(Append { key, value: word(words[2]) }),
        "cas" => {
            let expected = (words[2] != "-").then(|| word(words[2]));
            Operation::CompareAndSet(CompareAndSet { key, expected, value: word(words[3]) })
        }
        other => unreachable!("the table has no {other}"),
    };
    Request::Execute(Command { client, number, operation: Some(operation) })
}

fn digits(text: &str) -> u64 {
    text.parse().expect("a number of the table")
}

/// Returns a word's bytes: `\xNN` is a byte, `x{9}` repeats, `''` is empty.
fn word(text: &str) -> Bytes {
    let mut bytes = Vec::new();
    let mut rest = if text == "''" { "" } else { text };
    while let Some(first) = rest.chars().next() {
        if let Some(byte) = rest.strip_prefix("\\x") {
            bytes.push(u8::from_str_radix(&byte[..2], 16).expect("two digits"));
            rest = &byte[2..];
        } else if let Some((count, after)) =
            rest.strip_prefix('{').and_then(|it| it.split_once('}'))
        {
            let last = *bytes.last().expect("a character before it");
            bytes.resize(bytes.len() + digits(count) as usize - 1, last);
            rest = after;
        } else {
            bytes.push(first as u8);
            rest = &rest[1..];
        }
    }
    bytes.into()
}

/// Returns a reply as the table writes it.
pub fn text(reply: Reply) -> String {
    match reply.result {
        None => "a reply without a result".to_owned(),
        Some(reply::Result::Done(_)) => "done".to_owned(),
        Some(reply::Result::Number(number)) => format!("number {number}"),
        Some(reply::Result::Value(value)) => format!("value {}", shown(&value)),
        Some(reply::Result::Absent(_)) => "absent".to_owned(),
        Some(reply::Result::Error(error)) => {
            let name = Error::try_from(error).map_or("of an unknown kind", |it| it.as_str_name());
            format!("error {}", name.trim_start_matches("ERROR_"))
        }
    }
}

fn shown(bytes: &[u8]) -> String {
    let show = |byte: &u8| match byte {
        b'!'..=b'~' => char::from(*byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    if bytes.is_empty() { "''".to_owned() } else { bytes.iter().map(show).collect() }
}
