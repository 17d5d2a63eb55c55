//! Encodes the requests of a load, without an allocation for each. All requests of a load are equal
//! except for the digits of the key and, in a session, the number of the command.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use client::{Client, Reply, render};
use console::exit::{self, Failure};
use rand::RngExt;
use servers::group::apply::sessions::WINDOW;
use states::random::SplitMix64;

use crate::options::Load;

/// Number of digits in a key. It is the same for ten keys as for ten million, so that only their
/// number makes a difference.
const DIGITS: usize = 12;

/// Maximum number of keys that `DIGITS` can tell apart.
pub const MAX_KEYS: u64 = 10_u64.pow(DIGITS as u32);

/// The command that a load sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// `SET key value`.
    Set,
    /// `INCR key`.
    Incr,
    /// `GET key`.
    Get,
    /// `RAFT.DO session number SET key value`, with a session for each connection.
    Do,
}

impl Operation {
    /// All operations.
    pub const ALL: [Operation; 4] =
        [Operation::Set, Operation::Incr, Operation::Get, Operation::Do];

    /// Returns the operation's name on the command line.
    pub fn argument_name(self) -> &'static str {
        match self {
            Operation::Set => "set",
            Operation::Incr => "incr",
            Operation::Get => "get",
            Operation::Do => "do",
        }
    }

    /// Returns whether the command writes values whose size can be chosen.
    pub fn has_value(self) -> bool {
        matches!(self, Operation::Set | Operation::Do)
    }

    /// Returns the command's name.
    pub fn name(self) -> &'static str {
        match self {
            Operation::Set => "SET",
            Operation::Incr => "INCR",
            Operation::Get => "GET",
            Operation::Do => "RAFT.DO SET",
        }
    }
}

/// Generates the requests of one load. Keys are chosen uniformly, from a seed.
#[derive(Clone, Debug)]
pub struct Requests {
    template: Vec<u8>,
    /// Offset of the key's digits in `template`.
    digits: usize,
    keys: u64,
    random: SplitMix64,
    /// Whether each connection has a session. The words that [`Session::write`] adds come before
    /// the template.
    pub in_sessions: bool,
}

impl Requests {
    /// Creates the requests of a load.
    pub fn new(load: &Load) -> Requests {
        let (key, value) = (key(0), value(load.size));
        let words = match load.operation {
            Operation::Set | Operation::Do => vec!["SET", &key, &value],
            Operation::Get => vec!["GET", &key],
            // `SET` must not write to these keys, as its values are not numbers.
            Operation::Incr => vec!["INCR", "num:000000000000"],
        };
        let mut template = client::request(&words);
        let in_sessions = load.operation == Operation::Do;
        if in_sessions {
            template.drain(.."*3\r\n".len());
        }
        let digits = template.windows(DIGITS).position(|bytes| bytes == [b'0'; DIGITS]);
        let digits = digits.expect("every request has a key");
        Requests {
            template,
            digits,
            keys: load.keys,
            random: SplitMix64::new(load.seed),
            in_sessions,
        }
    }

    /// Returns the size of a request in bytes, without the words of a session.
    pub fn length(&self) -> usize {
        self.template.len()
    }

    /// Appends the next request to `out`.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        let digits = out.len() + self.digits;
        out.extend_from_slice(&self.template);
        let mut rest = self.random.random_range(0..self.keys);
        for digit in out[digits..digits + DIGITS].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
    }
}

/// Returns the key with this number.
pub fn key(number: u64) -> String {
    format!("key:{number:0DIGITS$}")
}

/// Returns a value of this size in bytes.
pub fn value(size: usize) -> String {
    "abcdefghijklmnopqrstuvwxyz".chars().cycle().take(size).collect()
}

/// A session, and the number of its next command.
#[derive(Debug)]
pub struct Session {
    id: String,
    next: u64,
}

impl Session {
    /// Opens a session over a connection of its own, which is closed again.
    pub fn open(address: SocketAddr, timeout: Duration) -> io::Result<Session> {
        let mut client = Client::connect(&address.to_string(), timeout)?;
        match client.call(&["RAFT.SESSION", "OPEN"]) {
            Ok(Reply::Integer(id)) => Ok(Session { id: id.to_string(), next: 1 }),
            Ok(reply) => {
                let reply = render::reply(&reply);
                Err(io::Error::other(format!("cannot open a session: {reply}")))
            }
            Err(error) => Err(io::Error::other(error.to_string())),
        }
    }

    /// Appends the beginning of a `RAFT.DO` request to `out`, up to the command in it.
    pub fn write(&mut self, out: &mut Vec<u8>) {
        let Session { id, next } = self;
        let (length, digits) = (id.len(), next.ilog10() + 1);
        let words = format_args!("${length}\r\n{id}\r\n${digits}\r\n{next}\r\n");
        write!(out, "*6\r\n$7\r\nRAFT.DO\r\n{words}").expect("memory takes everything");
        self.next += 1;
    }
}

/// Fails if the load has more requests in flight than a session accepts.
pub fn check_window(load: &Load) -> Result<(), Failure> {
    let pipeline = load.pipeline;
    if load.operation != Operation::Do || pipeline as u64 <= WINDOW {
        return Ok(());
    }
    let text = format!(
        "--pipeline {pipeline}: a session allows at most {WINDOW} commands in flight; use fewer, \
         or more --clients, each of which has its own session"
    );
    Err(Failure::new(exit::USAGE, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_drawn_and_no_other() {
        for (operation, name, prefix) in
            [(Operation::Get, "GET", "key:"), (Operation::Incr, "INCR", "num:")]
        {
            let mut requests = Requests::new(&Load { operation, keys: 3, ..Load::default() });
            let mut seen = std::collections::BTreeSet::new();
            for _ in 0..100 {
                let mut out = b"before".to_vec();
                requests.write(&mut out);
                seen.insert(out);
            }
            let expected = [0, 1, 2].map(|number| {
                let key = format!("{prefix}{number:012}");
                [b"before".to_vec(), client::request(&[name, &key])].concat()
            });
            assert_eq!(seen.into_iter().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_session_numbers_its_commands_from_1() {
        let load = Load { operation: Operation::Do, keys: 1, size: 5, ..Load::default() };
        let mut requests = Requests::new(&load);
        let mut session = Session { id: "7168".to_owned(), next: 1 };
        for number in 1..=1_234 {
            let mut out = Vec::new();
            session.write(&mut out);
            requests.write(&mut out);
            let number = number.to_string();
            let words = ["RAFT.DO", "7168", &number, "SET", "key:000000000000", "abcde"];
            assert_eq!(out, client::request(&words));
        }
    }
}
