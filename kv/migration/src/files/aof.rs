//! Reads the commands of an append-only file. Must never pass on an incomplete transaction.

use std::io::{self, BufRead, Read};
use std::ops::Range;

use redis_server::parser::{MAX_LINE, Parser, Progress};
use store::arguments::{self, Arguments};
use store::reply::parse_decimal;
use store::scope::DATABASES;

use super::parsing::{Item, ReadContext, describe_key};
use super::trailing_zeros::WithoutTrailingZeros;
use super::unsupported::UnsupportedData;
use crate::quoting::quote_word;

/// Maximum size of a command, in bytes. This is Redis's limit on a client's query buffer.
const MAX_COMMAND_BYTES: usize = 1 << 30;

/// Length of the random marker that ends a master's full copy, and that `redis-cli --rdb -` passes
/// on.
const EOF_MARKER_BYTES: usize = 40;

/// Returns whether these first bytes look like an append-only file.
pub fn has_signature(head: &[u8]) -> bool {
    matches!(head, [b'*', b'0'..=b'9', ..]) || head.starts_with(b"#TS:")
}

/// A command with its offset in the file.
struct Command {
    offset: u64,
    database: u64,
    encoded: Vec<u8>,
}

struct CommandReader<'a> {
    input: WithoutTrailingZeros<'a>,
    /// The offset of the next byte.
    offset: u64,
    parser: Parser,
}

/// What comes next in a file.
enum NextItem {
    Command,
    End,
    Torn,
    Invalid(String),
}

/// Reads commands up to the end of the input. Only the last of several files may end in the middle
/// of a command.
pub fn read(
    input: &mut dyn BufRead,
    is_last: bool,
    context: &mut ReadContext,
) -> anyhow::Result<()> {
    let input = WithoutTrailingZeros::new(input);
    let mut commands =
        CommandReader { input, offset: context.offset, parser: Parser::new(MAX_COMMAND_BYTES) };
    let mut command = Command { offset: 0, database: 0, encoded: Vec::new() };
    let mut transaction: Option<(u64, Vec<Command>)> = None;
    let torn = loop {
        let next = commands.next(&mut command).map_err(|error| context.unreadable(&error))?;
        context.offset = command.offset;
        match (next, &transaction) {
            (NextItem::Command, _) => context.summary.is_only_base = false,
            (NextItem::Invalid(cause), _) => {
                return Err(context.data_error(format_args!(
                    "the file is damaged: {cause}; redis-check-aof --fix truncates it here, and \
                     loses all later commands"
                )));
            }
            (NextItem::End | NextItem::Torn, Some((begin, _))) => {
                context.offset = *begin;
                break "transaction";
            }
            (NextItem::End, None) if commands.input.zeros == 0 => return Ok(()),
            (NextItem::End | NextItem::Torn, None) => break "command",
        }
        let mut words = Arguments::decode_unchecked(&command.encoded);
        let name = words.shift();
        if name.eq_ignore_ascii_case(b"select") {
            let number = parse_decimal(words.shift()).and_then(|number| number.try_into().ok());
            command.database =
                number.ok_or_else(|| context.data_error("SELECT has no valid database number"))?;
        } else if name.eq_ignore_ascii_case(b"multi") {
            if transaction.replace((command.offset, Vec::new())).is_some() {
                return Err(context.data_error("the file is damaged: nested MULTI"));
            }
        } else if name.eq_ignore_ascii_case(b"exec") {
            let cause = "the file is damaged: EXEC without MULTI";
            let (_, queued) = transaction.take().ok_or_else(|| context.data_error(cause))?;
            queued.iter().try_for_each(|command| emit_command(command, context))?;
        } else if let Some((_, queued)) = &mut transaction {
            queued.push(Command { encoded: std::mem::take(&mut command.encoded), ..command });
        } else {
            emit_command(&command, context)?;
        }
    };
    let size = commands.offset + commands.input.zeros as u64 - context.offset;
    let what = format!("the last {size} bytes, an incomplete {torn}");
    if !is_last {
        return Err(context
            .data_error(format_args!("{what}: the file is truncated, but is not the last file")));
    }
    context.skip_or_fail(UnsupportedData::TornEnd, || what)
}

fn emit_command(command: &Command, context: &mut ReadContext) -> anyhow::Result<()> {
    context.offset = command.offset;
    let (request, database) = (Arguments::decode_unchecked(&command.encoded), command.database);
    let mut words = request.clone();
    let (name, key) = (words.shift(), words.shift());
    let what = || format!("the command {} for {}", quote_word(name), describe_key(key, database));
    if let Some(loss) = UnsupportedData::of_request(database, name) {
        return context.skip_or_fail(loss, what);
    }
    // Any remaining command in a nonexistent database applies to all databases, so any valid number
    // will do.
    let database = database as u8 % DATABASES;
    let Some(option) = name.eq_ignore_ascii_case(b"xadd").then(|| producer_words(words)).flatten()
    else {
        return context.put(database, Item::Request(request));
    };
    context.skip_or_fail(UnsupportedData::Producers, || {
        format!("the IDMP producer ID in {}", what())
    })?;
    let mut words = Vec::from_iter(request);
    words.drain(option);
    context.put(database, Item::Request(Arguments::decode_unchecked(&arguments::encode(words))))
}

/// Returns the range of the words in an `XADD` that name an IDMP producer, given the words after
/// its key.
pub fn producer_words(mut options: Arguments) -> Option<Range<usize>> {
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

impl CommandReader<'_> {
    fn next(&mut self, command: &mut Command) -> io::Result<NextItem> {
        command.encoded.clear();
        loop {
            command.offset = self.offset;
            match self.input.fill_buf()?.first() {
                None => return Ok(NextItem::End),
                Some(b'*') => return self.command(&mut command.encoded),
                Some(_) => {}
            }
            let mut line = Vec::new();
            self.offset +=
                self.input.by_ref().take(MAX_LINE as u64).read_until(b'\n', &mut line)? as u64;
            match &line[..] {
                [b'#', .., b'\n'] => {}
                [b'#', ..] if line.len() < MAX_LINE => return Ok(NextItem::Torn),
                mark if mark.len() == EOF_MARKER_BYTES
                    && mark.iter().all(u8::is_ascii_hexdigit) => {}
                _ => return Ok(NextItem::Invalid("expected the start of a command".into())),
            }
        }
    }

    fn command(&mut self, encoded: &mut Vec<u8>) -> io::Result<NextItem> {
        loop {
            let mut bytes = self.input.fill_buf()?;
            let length = bytes.len();
            let progress = self.parser.read(&mut bytes, encoded);
            let used = length - bytes.len();
            self.input.consume(used);
            self.offset += used as u64;
            match progress {
                Ok(Progress::Request) => return Ok(NextItem::Command),
                Ok(Progress::Partial) if length == 0 => return Ok(NextItem::Torn),
                Ok(Progress::Partial) => {}
                Err(error) => return Ok(NextItem::Invalid(error.to_string())),
            }
        }
    }
}
