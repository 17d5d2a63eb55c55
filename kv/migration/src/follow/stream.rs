//! Parses a master's replication stream into requests and positions. The offset counts every byte,
//! and no position lies within a transaction.

use anyhow::bail;
use console::exit::{self, Failure};
use redis_server::parser::{Parser, Progress};
use store::arguments::Arguments;
use store::scope::DATABASES;

use super::position::Position;
use crate::files::{self, AllowedDrops, UnsupportedData};
use crate::link::Feeder;
use crate::quoting::quote_word;

/// Maximum size of a command, in bytes: Redis's own limit.
const MAX_COMMAND: usize = 1 << 30;
/// Capacity of the command buffer that is kept for the next command, in bytes.
const RETAINED_BUFFER_BYTES: usize = 1 << 20;

/// The parser of one replication stream.
pub struct StreamParser<'a> {
    /// The position after the last byte read, which may be within a command.
    position: Position,
    is_in_transaction: bool,
    parser: Parser,
    /// The command that is being read.
    request: Vec<u8>,
    drops: &'a AllowedDrops,
    /// Whether `XCLAIM` keeps a deleted entry pending, as before Redis 7. Later versions drop the
    /// entry.
    pub keeps_deleted: bool,
    /// The number of commands that were fed so far.
    pub writes: u64,
    /// The number of commands that `--drop` has skipped.
    pub dropped: u64,
}

impl StreamParser<'_> {
    pub fn new(position: Position, drops: &AllowedDrops) -> StreamParser<'_> {
        let (parser, request) = (Parser::new(MAX_COMMAND), Vec::new());
        StreamParser {
            position,
            is_in_transaction: false,
            parser,
            request,
            drops,
            keeps_deleted: false,
            writes: 0,
            dropped: 0,
        }
    }

    /// Sets the replication ID of all later positions.
    pub fn set_replication_id(&mut self, id: String) {
        self.position.id = id;
    }

    /// Returns the position, if all that was read up to it is committed.
    pub fn committed_position(&self, feeder: &Feeder) -> Option<&Position> {
        (Position::read(feeder.committed())?.offset == self.position.offset)
            .then_some(&self.position)
    }

    /// Reads the next bytes, which may begin and end anywhere.
    pub fn read(&mut self, mut bytes: &[u8], feeder: &mut Feeder) -> anyhow::Result<()> {
        while !bytes.is_empty() {
            let before = bytes.len();
            let progress = self.parser.read(&mut bytes, &mut self.request);
            self.position.offset += (before - bytes.len()) as u64;
            match progress {
                Ok(Progress::Request) => self.on_request(feeder)?,
                Ok(Progress::Partial) => {}
                Err(error) => bail!(self.unreadable(error)),
            }
        }
        Ok(())
    }

    fn on_request(&mut self, feeder: &mut Feeder) -> anyhow::Result<()> {
        let mut words = Vec::from_iter(Arguments::decode_unchecked(&self.request));
        let (name, argument) = (words[0], words.get(1).copied().unwrap_or_default());
        let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        if self.keeps_deleted && is("xclaim") {
            words.push(b"KEEPDELETED");
        }
        if is("select") {
            let number = str::from_utf8(argument).ok().and_then(|text| text.parse().ok());
            self.position.database = number.ok_or_else(|| self.unreadable("a wrong SELECT"))?;
        } else if is("multi") || is("exec") {
            self.is_in_transaction = is("multi");
        } else if !is("ping") && !is("replconf") {
            let database = self.position.database;
            let mut loss = UnsupportedData::of_request(database, name);
            let mut options = Arguments::decode_unchecked(&self.request);
            if is("xadd")
                && let Some(places) = options.nth(1).and_then(|_| files::producer_words(options))
            {
                words.drain(places);
                loss =
                    loss.or(Some(UnsupportedData::Producers).filter(|it| !self.drops.allow(*it)));
            }
            match loss {
                None => {
                    // Any remaining command in a nonexistent database applies to all databases, so
                    // any valid number will do.
                    feeder.push(database.min(u64::from(DATABASES - 1)) as u8, &words)?;
                    self.writes += 1;
                }
                Some(loss) if self.drops.allow(loss) => self.dropped += 1,
                Some(loss) => {
                    feeder.flush()?;
                    let [name, key] = [name, argument].map(quote_word);
                    let text = format!(
                        "the old server has executed {name} {key} in database {database}: {}",
                        loss.advice()
                    );
                    bail!(Failure::new(exit::DATA, text));
                }
            }
        }
        if !self.is_in_transaction {
            feeder.mark(&self.position)?;
        }
        self.request.clear();
        self.request.shrink_to(RETAINED_BUFFER_BYTES);
        Ok(())
    }

    fn unreadable(&self, why: impl std::fmt::Display) -> Failure {
        let text = format!(
            "the old server's replication stream cannot be read at offset {}: {why}; to start \
             over, run raft cli raft.link end discard, and then raft follow --replace",
            self.position.offset
        );
        Failure::new(exit::DATA, text)
    }
}
