//! Reads the commands of an append-only file. Must never hand on a part of a transaction.

use std::io::{self, BufRead, Read};
use std::ops::Range;

use redis_server::parser::{MAX_LINE, Parser, Progress};
use store::arguments::{self, Arguments};
use store::reply::parse_decimal;
use store::scope::DATABASES;

use super::parsing::{Item, Reading, shown_key};
use super::trailing_zeros::Trimmed;
use super::unsupported::Loss;
use crate::quoting::shown;

/// Maximum size of a command, in bytes: what Redis holds of a client's requests.
const LONGEST: usize = 1 << 30;

/// Size of the random text that ends a master's copy, and that `redis-cli --rdb -` hands on.
const END_OF_COPY: usize = 40;

/// Returns whether these first bytes are those of commands.
pub fn begins(head: &[u8]) -> bool {
    matches!(head, [b'*', b'0'..=b'9', ..]) || head.starts_with(b"#TS:")
}

/// A command with the place where it begins.
struct Command {
    offset: u64,
    database: u64,
    encoded: Vec<u8>,
}

struct Commands<'a> {
    input: Trimmed<'a>,
    /// The place of the next byte.
    offset: u64,
    parser: Parser,
}

/// What comes next in a file.
enum Next {
    Command,
    End,
    Torn,
    Invalid(String),
}

/// Reads commands up to the end of the input. Only the last of several files may end within one.
pub fn read(input: &mut dyn BufRead, is_last: bool, reading: &mut Reading) -> anyhow::Result<()> {
    let input = Trimmed::new(input);
    let mut commands = Commands { input, offset: reading.offset, parser: Parser::new(LONGEST) };
    let mut command = Command { offset: 0, database: 0, encoded: Vec::new() };
    let mut transaction: Option<(u64, Vec<Command>)> = None;
    let torn = loop {
        let next = commands.next(&mut command).map_err(|error| reading.unreadable(&error))?;
        reading.offset = command.offset;
        match (next, &transaction) {
            (Next::Command, _) => reading.summary.is_only_base = false,
            (Next::Invalid(cause), _) => {
                return Err(reading.fault(format_args!(
                    "the file is damaged: {cause}; redis-check-aof --fix truncates it here, and \
                     loses all later commands"
                )));
            }
            (Next::End | Next::Torn, Some((begin, _))) => {
                reading.offset = *begin;
                break "transaction";
            }
            (Next::End, None) if commands.input.zeros == 0 => return Ok(()),
            (Next::End | Next::Torn, None) => break "command",
        }
        let mut words = Arguments::again(&command.encoded);
        let name = words.shift();
        if name.eq_ignore_ascii_case(b"select") {
            let number = parse_decimal(words.shift()).and_then(|number| number.try_into().ok());
            command.database =
                number.ok_or_else(|| reading.fault("SELECT has no valid database number"))?;
        } else if name.eq_ignore_ascii_case(b"multi") {
            if transaction.replace((command.offset, Vec::new())).is_some() {
                return Err(reading.fault("the file is damaged: nested MULTI"));
            }
        } else if name.eq_ignore_ascii_case(b"exec") {
            let cause = "the file is damaged: EXEC without MULTI";
            let (_, queued) = transaction.take().ok_or_else(|| reading.fault(cause))?;
            queued.iter().try_for_each(|command| put(command, reading))?;
        } else if let Some((_, queued)) = &mut transaction {
            queued.push(Command { encoded: std::mem::take(&mut command.encoded), ..command });
        } else {
            put(&command, reading)?;
        }
    };
    let size = commands.offset + commands.input.zeros as u64 - reading.offset;
    let what = format!("the last {size} bytes, an incomplete {torn}");
    if !is_last {
        return Err(
            reading.fault(format_args!("{what}: the file is truncated, but is not the last file"))
        );
    }
    reading.lose(Loss::TornEnd, || what)
}

fn put(command: &Command, reading: &mut Reading) -> anyhow::Result<()> {
    reading.offset = command.offset;
    let (request, database) = (Arguments::again(&command.encoded), command.database);
    let mut words = request.clone();
    let (name, key) = (words.shift(), words.shift());
    let what = || format!("the command {} for {}", shown(name), shown_key(key, database));
    if let Some(loss) = Loss::of_request(database, name) {
        return reading.lose(loss, what);
    }
    // What is left for a database that does not exist is about all of them.
    let database = database as u8 % DATABASES;
    let Some(option) = name.eq_ignore_ascii_case(b"xadd").then(|| producer(words)).flatten() else {
        return reading.put(database, Item::Request(request));
    };
    reading.lose(Loss::Producers, || format!("the IDMP producer ID in {}", what()))?;
    let mut words = Vec::from_iter(request);
    words.drain(option);
    reading.put(database, Item::Request(Arguments::again(&arguments::encode(words))))
}

/// Returns the places in an `XADD` of the words that name a producer, given those behind its key.
pub fn producer(mut options: Arguments) -> Option<Range<usize>> {
    let all = 2 + options.len();
    loop {
        let at = all - options.len();
        match &options.next().filter(|word| word.len() <= 10)?.to_ascii_uppercase()[..] {
            b"IDMP" => return Some(at..all.min(at + 3)),
            b"IDMPAUTO" => return Some(at..all.min(at + 2)),
            b"NOMKSTREAM" | b"KEEPREF" | b"DELREF" | b"ACKED" => {}
            b"MAXLEN" | b"MINID" | b"LIMIT" => _ = options.find(|it| !matches!(*it, b"~" | b"=")),
            _ => return None,
        }
    }
}

impl Commands<'_> {
    fn next(&mut self, command: &mut Command) -> io::Result<Next> {
        command.encoded.clear();
        loop {
            command.offset = self.offset;
            match self.input.fill_buf()?.first() {
                None => return Ok(Next::End),
                Some(b'*') => return self.command(&mut command.encoded),
                Some(_) => {}
            }
            let mut line = Vec::new();
            self.offset +=
                self.input.by_ref().take(MAX_LINE as u64).read_until(b'\n', &mut line)? as u64;
            match &line[..] {
                [b'#', .., b'\n'] => {}
                [b'#', ..] if line.len() < MAX_LINE => return Ok(Next::Torn),
                mark if mark.len() == END_OF_COPY && mark.iter().all(u8::is_ascii_hexdigit) => {}
                _ => return Ok(Next::Invalid("expected the start of a command".into())),
            }
        }
    }

    fn command(&mut self, encoded: &mut Vec<u8>) -> io::Result<Next> {
        loop {
            let mut bytes = self.input.fill_buf()?;
            let length = bytes.len();
            let progress = self.parser.read(&mut bytes, encoded);
            let used = length - bytes.len();
            self.input.consume(used);
            self.offset += used as u64;
            match progress {
                Ok(Progress::Request) => return Ok(Next::Command),
                Ok(Progress::Partial) if length == 0 => return Ok(Next::Torn),
                Ok(Progress::Partial) => {}
                Err(error) => return Ok(Next::Invalid(error.to_string())),
            }
        }
    }
}
